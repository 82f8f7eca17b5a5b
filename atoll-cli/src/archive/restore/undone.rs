//! What an undo prints: a line for each object, and a summary.

use std::cell::LazyCell;
use std::io;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::Bucket;
use dynamo_core::repair::survey::restore::rollback::Step;
use dynamo_core::repair::survey::restore::undo::{Reason, Undo, Verdict, Witness};
use dynamo_core::time::WallMs;
use dynamo_core::versions::crdt::stored::{is_crdt, joined};
use dynamo_core::versions::crdt::visible::expiries;
use dynamo_core::versions::record::{Content, Record};
use serde::Serialize;
use serde_json::{Value, json};
use service_kit::rng::OsEntropy;
use service_kit::time::rfc3339_since_epoch;

use super::Job;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Output, complain};
use crate::text::Key;

/// The code of a reason in JSON, and its text.
fn words(reason: Reason) -> (&'static str, &'static str) {
    match reason {
        Reason::Changed => ("changed", "it was changed after the span"),
        Reason::EarlierWrites => (
            "too_far_apart",
            "the backups are too far apart to tell if it was also written before the span",
        ),
        Reason::LaterWrites => (
            "maybe_changed",
            "it was changed after the span, and the backups are too far apart to tell if also in it",
        ),
        Reason::WrongClock => {
            ("wrong_clock", "its saved write is later than the backup: a clock was wrong")
        }
        Reason::Session => ("session", "nothing is revived in a session bucket"),
        Reason::Forgotten => {
            ("forgotten", "its tombstone is gone, so it may have been deleted after the span")
        }
        Reason::Expired => ("expired", "its earlier value has expired"),
        Reason::EarlierExpiry => ("earlier_expiry", "it expires earlier than before the span"),
        Reason::Raced => ("raced", "it was changed while it was being restored"),
        Reason::Unreadable => ("unreadable", "no replica can read it"),
    }
}

/// The verdict on one object.
pub(super) struct Judged {
    verdict: Verdict,
    /// The bad fields that are no longer there. The application may have used them.
    gone: Vec<Vec<Bytes>>,
    now: WallMs,
}

impl Judged {
    pub(super) fn new(undo: &Undo, saved: &Record, later: &[Witness], is_unreadable: bool) -> Self {
        let now = later.last().map(|it| it.complete_until).unwrap_or_default();
        let mut verdict = match is_unreadable {
            true => Verdict::leave(Reason::Unreadable),
            false => undo.verdict(saved, later, now, OsEntropy.next_u64()),
        };
        let before = LazyCell::new(|| value(saved, undo.from));
        let is_new = |path: &mut Vec<Bytes>| {
            path.iter()
                .try_fold(&*before, |map, name| map.get(&*String::from_utf8_lossy(name)))
                .is_none()
        };
        let gone = verdict.missing.extract_if(.., is_new).collect();
        Self { verdict, gone, now }
    }

    pub(super) fn step(&self) -> Step {
        self.verdict.step.clone()
    }

    pub(super) fn leave(&mut self, reason: Reason) {
        self.verdict.left = Some(reason);
    }

    /// `None` if there is nothing to undo.
    fn action(&self) -> Option<&'static str> {
        match (&self.verdict.step, self.verdict.left) {
            (Step::Restore(_), None) => Some("restore"),
            (Step::Delete(_), None) => Some("delete"),
            (Step::Restore(_) | Step::Delete(_), Some(_)) => Some("restore-part"),
            (_, left) => left.map(|_| "leave"),
        }
    }

    /// Only a dry run prints the objects that get their whole earlier state.
    pub(super) fn print(&self, output: Output, key: &Key, is_dry: bool) -> io::Result<()> {
        let Some(action) = self.action().filter(|_| is_dry || self.verdict.left.is_some()) else {
            return Ok(());
        };
        let mut text = format!("{action} {key}");
        text.extend(self.verdict.left.map(|reason| format!(": {}", words(reason).1)));
        let Verdict { missing, changed, .. } = &self.verdict;
        for (word, paths) in [
            ("missing", missing),
            ("not reset", changed),
            ("added in the span, and gone since", &self.gone),
        ] {
            let names: Vec<_> = names(paths).iter().map(|path| path.join(".")).collect();
            text.extend((!names.is_empty()).then(|| format!("; {word}: {}", names.join(", "))));
        }
        output.line(text)
    }

    fn document(&self, key: &Key) -> Option<Value> {
        Some(key.added_to(json!({
            "action": self.action()?,
            "reason": self.verdict.left.map(|reason| words(reason).0),
            "missing": names(&self.verdict.missing),
            "gone": names(&self.gone),
            "not_reset": names(&self.verdict.changed),
            "writes": self.verdict.writes,
            "brings_back": self.verdict.brings_back,
        })))
    }

    pub(super) fn print_values(
        &self,
        output: Output,
        key: &Key,
        undo: &Undo,
        saved: &Record,
        later: &[Witness],
    ) -> io::Result<()> {
        let Some(mut line) = self.document(key) else { return Ok(()) };
        line["before"] = value(saved, undo.from);
        line["after"] = json!(undo.after(later).map(|record| value(record, undo.to)));
        line["now"] = json!(later.last().map(|it| value(&it.record, self.now)));
        let expiry = |record| {
            expiries(record).min().map(|at| rfc3339_since_epoch(Duration::from_millis(at.0)))
        };
        line["expires_before"] = json!(expiry(saved));
        line["expires_now"] = json!(later.last().and_then(|it| expiry(&it.record)));
        output.line(line)
    }
}

fn names(paths: &[Vec<Bytes>]) -> Vec<Vec<String>> {
    let text = |name: &Bytes| String::from_utf8_lossy(name).into_owned();
    paths.iter().map(|path| path.iter().map(text).collect()).collect()
}

/// What a reader at `now` is shown: JSON, text, `{"base64": …}`, `{"siblings": […]}`, or null.
fn value(record: &Record, now: WallMs) -> Value {
    let mut values = Vec::new();
    for version in record.visible(now) {
        let bytes = match &version.content {
            _ if is_crdt(version) => joined(record).map(|it| it.to_json()).unwrap_or_default(),
            Content::Value(value) => value.bytes.clone(),
            Content::Tombstone => continue,
        };
        let value =
            serde_json::from_slice(&bytes).unwrap_or_else(|_| match str::from_utf8(&bytes) {
                Ok(text) => json!(text),
                Err(_) => json!({ "base64": STANDARD.encode(&bytes) }),
            });
        if !values.contains(&value) {
            values.push(value);
        }
    }
    if values.len() > 1 { json!({ "siblings": values }) } else { values.pop().unwrap_or_default() }
}

/// Objects that a JSON result names. Text is printed as it is found, and has all.
const NAMED_MAX: usize = 1_000;

#[derive(Debug, Default, Serialize)]
pub(super) struct Undone {
    restored: u64,
    deleted: u64,
    partly_restored: u64,
    left: u64,
    /// Objects with writes in the span, of which nothing is left to undo.
    identical: u64,
    /// The first of those that are left, or only partly restored.
    remaining: Vec<Value>,
    #[serde(skip)]
    lacks_earlier_states: bool,
}

impl Undone {
    pub(super) fn count(&mut self, key: &Key, judged: &Judged) {
        match (&judged.verdict.step, judged.verdict.left) {
            (Step::Restore(_), None) => self.restored += 1,
            (Step::Delete(_), None) => self.deleted += 1,
            (Step::Restore(_) | Step::Delete(_), Some(_)) => self.partly_restored += 1,
            (_, Some(_)) => self.left += 1,
            (Step::Identical, None) => self.identical += 1,
            (Step::Absent | Step::Expired, None) => {}
        }
        if judged.verdict.left.is_some() && self.remaining.len() < NAMED_MAX {
            self.remaining.extend(judged.document(key));
        }
        self.lacks_earlier_states |= judged.verdict.left == Some(Reason::EarlierWrites);
    }

    pub(super) fn forecast(&self) -> String {
        let Self { deleted, partly_restored, left, .. } = self;
        let restored = counted(self.restored, "object");
        format!(
            "restore {restored}, delete {deleted}, restore {partly_restored} in part, and leave {left}"
        )
    }

    pub(super) fn report(&self, job: &Job<'_>, bucket: &Bucket) -> Done {
        let Self { restored, deleted, partly_restored, left, identical, .. } = *self;
        let text = format!(
            "{bucket}: {restored} restored, {deleted} deleted, {partly_restored} partly restored, \
             {left} left, {identical} identical"
        );
        let is_whole = if job.options.dry_run && job.output.is_json() {
            // Standard output has only the lines of the objects, for jq.
            complain(format!("dry run, nothing was changed. {text}"));
            job.warn_of_damage()
        } else {
            job.report(json!(self), &text)?
        };
        if restored + deleted + partly_restored + left + identical == 0 {
            let keys = if job.options.keys.is_some() { "the keys, " } else { "" };
            complain(format!(
                "nothing to undo was written in this span, or it has expired since; check {keys}the \
                 times and their zone"
            ));
        }
        if self.lacks_earlier_states {
            job.output.note(format!(
                "some objects may also have good writes between the earlier backup and the span. With \
                 {} as FROM, those would be reverted too: repeat the dry run, and select the keys again",
                job.source.summary.ended_at
            ));
        }
        Ok(match is_whole {
            true if partly_restored + left > 0 && !job.options.dry_run => exit::CONFLICT,
            true => exit::OK,
            false => exit::FAILURE,
        })
    }
}
