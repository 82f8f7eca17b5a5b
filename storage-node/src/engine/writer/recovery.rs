//! Recovery after a failure. The writer accepts no writes and reopens the file after a pause. If
//! there are signs of damage, it checks the file page by page. It replaces a damaged file by an
//! empty one, by the same rules as a start: see [`service_kit::disk::damage`] and
//! [`custody`](super::super::custody).

use std::time::{Duration, Instant};

use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::time::Mono;
use service_kit::disk::damage::{Diagnosis, Failures, Symptom};

use super::super::custody::Custody;
use super::super::error::{EngineError, StoreError};
use super::super::redb_engine::RedbEngine;
use super::super::space::Level;
use super::WriteJob;
use super::admission::Flush;
use super::commits::Loop;
use super::renewal::{RenewStep, SuspectedDamage};
use crate::limits::{
    CONSENT_TICK, DAMAGE_CALM, DAMAGES_MAX, RECORDS_DAMAGES_MAX, REOPEN_BACKOFF_MAX,
    REOPEN_BACKOFF_MIN, REOPEN_CALM, SPACE_CHECK_INTERVAL,
};

/// The history of earlier failures.
#[derive(Debug)]
pub(super) struct Recovery {
    backoff: Option<Duration>,
    healthy_since: Mono,
    signs: Option<Signs>,
    /// The failed attempts to reopen the file.
    failures: Failures,
    /// The number of signs that prove damage, and the time for which they must recur.
    signs_max: u32,
    damage_time: Duration,
    /// True if the file must be checked after it is reopened.
    check: bool,
    /// True if the file must be replaced, whatever its state.
    is_outdated: bool,
}

/// Signs of damage that no check has confirmed.
#[derive(Debug, Clone, Copy)]
struct Signs {
    count: u32,
    first: Instant,
    last: Instant,
    /// The time since which they prove damage.
    proved: Option<Instant>,
}

impl Recovery {
    pub(super) fn new(custody: Option<&Custody>) -> Self {
        let damage_time = custody.map(|custody| custody.damage_time);
        Self {
            backoff: None,
            healthy_since: Mono::default(),
            signs: None,
            failures: damage_time.map_or_else(Failures::of_spare_file, Failures::lasting),
            signs_max: if custody.is_some() { RECORDS_DAMAGES_MAX } else { DAMAGES_MAX },
            damage_time: damage_time.unwrap_or_default(),
            check: false,
            is_outdated: false,
        }
    }

    /// Counts a sign of damage. If they are many and have lasted, it returns the time since which that
    /// is so.
    pub(super) fn damaged(&mut self, now: Instant) -> Option<Instant> {
        self.check = true;
        self.signs.take_if(|signs| now - signs.last > DAMAGE_CALM);
        let signs =
            self.signs.get_or_insert(Signs { count: 0, first: now, last: now, proved: None });
        signs.count += 1;
        signs.last = now;
        if signs.count >= self.signs_max && now - signs.first >= self.damage_time {
            signs.proved.get_or_insert(now);
        }
        signs.proved
    }

    /// Begins a recovery. Its pauses are short again if the store has worked for a while.
    fn begin(&mut self, now: Mono) {
        if now.since(self.healthy_since) > REOPEN_CALM {
            self.backoff = None;
        }
    }

    /// The pause before the next attempt.
    fn pause(&mut self) -> Duration {
        let pause = self.backoff.unwrap_or(REOPEN_BACKOFF_MIN);
        self.backoff = Some((pause * 2).min(REOPEN_BACKOFF_MAX));
        pause
    }
}

impl Loop {
    /// Handles a failed commit: no write is acknowledged until the file is reopened.
    pub(super) fn fail(&mut self, error: EngineError, jobs: Vec<Box<dyn WriteJob>>) {
        tracing::error!(%error, jobs = jobs.len(), "a commit failed; the store is read-only");
        self.shared.metrics.failures.inc();
        if matches!(error, EngineError::Full(_)) {
            // First free some space: writing the new epoch needs it too.
            self.shared.space.ran_out(self.clock.mono());
        }
        self.break_off(error);
        jobs.into_iter().for_each(|job| job.finish(Err(StoreError::CommitFailed)));
    }

    /// Asks if damage is suspected. If so, stops all writes and returns true.
    pub(super) fn is_in_doubt(&mut self) -> bool {
        let in_file = self.engine.file().is_some_and(RedbEngine::take_damage);
        let error =
            match self.replacement.doubts().or(in_file.then_some(SuspectedDamage::Structure)) {
                None => return false,
                Some(SuspectedDamage::Structure) => {
                    EngineError::Damaged("a read found a damaged page".to_owned())
                }
                Some(SuspectedDamage::Records) => {
                    EngineError::Io("too many records are unreadable".to_owned())
                }
                Some(SuspectedDamage::Outdated) => {
                    self.recovery.is_outdated = true;
                    self.break_off(EngineError::Closed);
                    return true;
                }
                Some(SuspectedDamage::Vanished) => {
                    // This does not count as a sign of damage. If the check finds nothing, the file is
                    // good.
                    self.recovery.check = true;
                    EngineError::Io("records are missing".to_owned())
                }
            };
        tracing::error!(%error, "the store is read-only until its file is checked");
        self.break_off(error);
        true
    }

    fn break_off(&mut self, error: EngineError) {
        self.shared.set_state(StoreStatus::ReadOnly);
        // Unsynced writes may be lost. Replicas may have writes that this node lost with the failed
        // commit. So the epoch ends before any job is answered.
        (self.on_failure)();
        (self.unsynced, self.unsynced_since) = (0, None);
        self.flush = Flush::default();
        self.broken = Some(error);
    }

    /// Reopens the file, or replaces it. False if the writer must end.
    pub(super) fn recover(&mut self, error: &EngineError) -> bool {
        if self.recovery.is_outdated {
            return self.quarantine("it comes from an old snapshot");
        }
        if matches!(error, EngineError::Damaged(_))
            && let Some(since) = self.recovery.damaged(Instant::now())
            && self.place.probe().is_ok()
            && self.await_consent(since)
        {
            return self.quarantine(&error.to_string());
        }
        self.recovery.begin(self.clock.mono());
        let mut full = matches!(error, EngineError::Full(_));
        // The pages of a failed commit are free in the file, so one more attempt needs no space.
        let mut needs_space = self.is_intact();
        loop {
            if full {
                self.read_on();
            }
            let pause = self.recovery.pause();
            if !self.refuse_for(pause) {
                return false;
            }
            // Without space the first write to the file would fail.
            if std::mem::replace(&mut needs_space, true) && !self.await_space() {
                return false;
            }
            self.shared.set_state(StoreStatus::Reopening);
            self.shared.metrics.reopens.inc();
            match self.open_again() {
                Ok(()) if self.shared.space.check_now() == Level::Exhausted => full = true,
                Ok(()) => {
                    tracing::warn!("the store was opened anew and takes writes again");
                    self.serve_again();
                    return true;
                }
                // The process stops, and has ended the check.
                Err(EngineError::Closed) if !self.refuse_for(Duration::ZERO) => return false,
                Err(error) => {
                    let Some(reason) = self.reason_to_retry(&error) else {
                        return self.quarantine(&error.to_string());
                    };
                    tracing::error!(%error, reason, "failed to reopen the store");
                    full = matches!(error, EngineError::Full(_));
                    *self.shared.reopen_failure.lock() = (!full).then_some(reason);
                    if full {
                        self.shared.space.ran_out(self.clock.mono());
                    }
                    self.shared.set_state(StoreStatus::ReadOnly);
                }
            }
        }
    }

    fn is_intact(&self) -> bool {
        self.engine.file().is_none_or(RedbEngine::is_intact)
    }

    /// Serves reads until the disk has room for a commit. False if the writer must end.
    fn await_space(&mut self) -> bool {
        while self.shared.space.check(self.clock.mono()) == Level::Exhausted {
            if !self.refuse_for(SPACE_CHECK_INTERVAL) {
                return false;
            }
            // A write of the compactor may have been in progress, and have failed since.
            if self.engine.file().is_some_and(RedbEngine::take_doubt) && !self.is_intact() {
                self.read_on();
            }
        }
        true
    }

    /// Reopens the file for reads only, since the disk may stay full for long.
    fn read_on(&mut self) {
        self.shared.set_state(StoreStatus::Reopening);
        self.dismiss_case();
        match self.engine.reopen_for_reads() {
            Ok(()) => self.commit_hook.reopened(self.engine.as_ref()),
            // A copy-on-write file system may have no room even to open the file.
            Err(error) => tracing::error!(%error, "the store cannot be read until it has space"),
        }
        self.shared.set_state(StoreStatus::ReadOnly);
    }

    /// Opens the file, and checks it if damage is suspected. Opening writes and syncs, so an open
    /// file has proved that it accepts writes.
    fn open_again(&mut self) -> Result<(), EngineError> {
        self.engine.reopen()?;
        let verified = if self.recovery.check { self.engine.verify() } else { Ok(()) };
        let confirmed = verified.and_then(|()| self.replacement.confirm(self.engine.as_ref()));
        if confirmed.as_ref().is_err_and(|error| error.symptom().is_some()) {
            // Its reads could miss keys, and a stop would write the log into it.
            self.engine.abandon();
        }
        confirmed?;
        self.dismiss_case();
        self.recovery.failures.clear();
        *self.shared.reopen_failure.lock() = None;
        Ok(())
    }

    /// Judges a failed attempt to reopen the file. `None` if the file is to be replaced.
    fn reason_to_retry(&mut self, error: &EngineError) -> Option<String> {
        let symptom = match error {
            // This process has written the file.
            EngineError::Format(_) => Some(Symptom::WrongContent),
            error => error.symptom(),
        };
        let probed = self.place.probe();
        let diagnosis = if let Some(symptom) = symptom {
            self.place.drop_cached_pages();
            let diagnosis = self.recovery.failures.add(symptom, error, probed, Instant::now());
            if self.may_set_aside(&diagnosis, Instant::now()) {
                return None;
            }
            diagnosis
        } else {
            self.recovery.failures.clear();
            self.dismiss_case();
            probed.map_or_else(Diagnosis::VolumeFails, |()| Diagnosis::Undecided)
        };
        Some(match diagnosis {
            Diagnosis::VolumeFails(why) => format!("the volume fails, retrying: {why}"),
            Diagnosis::Damaged | Diagnosis::Undecided => {
                self.refusal().unwrap_or_else(|| format!("retrying to open the files: {error}"))
            }
        })
    }

    fn may_set_aside(&self, diagnosis: &Diagnosis, since: Instant) -> bool {
        match &self.custody {
            Some(custody) => custody.may_set_aside(diagnosis, since),
            None => matches!(diagnosis, Diagnosis::Damaged),
        }
    }

    fn refusal(&self) -> Option<String> {
        self.custody.as_ref()?.refusal()
    }

    fn dismiss_case(&self) {
        self.custody.iter().for_each(|custody| custody.dismiss());
    }

    /// Asks once for consent to replace a file whose checks pass. Without it, the file goes on serving.
    fn await_consent(&self, since: Instant) -> bool {
        while !self.may_set_aside(&Diagnosis::Damaged, since) {
            if self.refusal().is_some() || !self.refuse_for(CONSENT_TICK) {
                self.dismiss_case();
                return false;
            }
        }
        true
    }

    fn serve_again(&mut self) {
        self.commit_hook.reopened(self.engine.as_ref());
        let now = self.clock.mono();
        self.recovery.healthy_since = now;
        self.recovery.check = false;
        let level = self.shared.space.check(now);
        let room = level == Level::Ample;
        self.shared.set_state(if room { StoreStatus::Healthy } else { StoreStatus::Full });
    }

    /// Replaces the damaged file by an empty one. False if the writer must end.
    fn quarantine(&mut self, why: &str) -> bool {
        tracing::error!(why, "the store's file cannot be used and is replaced by an empty one");
        self.dismiss_case();
        self.shared.metrics.quarantines.inc();
        self.shared.set_state(StoreStatus::Quarantined);
        self.replacement.forget();
        self.engine.abandon();
        self.engine.discard();
        let (mut told, mut done) = (false, 0);
        while let Err(error) = self.renew(why, &mut done) {
            if !std::mem::replace(&mut told, true) {
                tracing::error!(%error, "the damaged file could not be replaced; trying again");
            }
            if matches!(error, EngineError::Full(_)) {
                self.shared.space.ran_out(self.clock.mono());
            }
            self.engine.close();
            if !self.refuse_for(REOPEN_BACKOFF_MAX) {
                return false;
            }
        }
        self.recovery = Recovery::new(self.custody.as_deref());
        *self.shared.reopen_failure.lock() = None;
        self.serve_again();
        self.first = self.replacement.first_jobs();
        tracing::warn!("the store is empty and accepts writes; it will be rebuilt from its peers");
        true
    }

    /// Performs the steps of the replacement after the first `done` ones.
    fn renew(&mut self, why: &str, done: &mut usize) -> Result<(), EngineError> {
        let (engine, place) = (self.engine.as_ref(), self.place.as_ref());
        let replacement = self.replacement.as_mut();
        for (number, step) in RenewStep::ALL.into_iter().enumerate().skip(*done) {
            step.perform(engine, place, replacement, why).inspect_err(|error| {
                // The next attempt opens the new file again. If that is damaged already, it begins
                // with the first step.
                let create = RenewStep::ALL.len() - 2;
                let damaged = matches!(error, EngineError::Damaged(_));
                *done = if damaged { 0 } else { number.min(create) };
            })?;
        }
        Ok(())
    }
}
