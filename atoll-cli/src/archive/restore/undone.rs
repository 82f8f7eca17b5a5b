//! What an undo prints: a line for each object, and a summary.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::Bucket;
use dynamo_core::repair::survey::restore::rollback::Step;
use dynamo_core::repair::survey::restore::undo::{Reason, Undo, Verdict, Witness};
use dynamo_core::time::WallMs;
use dynamo_core::versions::crdt::stored::{is_crdt, joined};
use dynamo_core::versions::record::{Content, Record};
use serde::Serialize;
use serde_json::{Value, json};
use service_kit::rng::OsEntropy;

use super::Job;
use crate::archive::seconds;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Output, complain};
use crate::text::Key;

/// The code of a reason in JSON, and its text.
fn words(reason: Reason) -> (&'static str, &'static str) {
    match reason {
        Reason::Changed => ("changed", "it was changed after the span"),
        Reason::EarlierWrites => {
            ("too_far_apart", "the backups are too far apart to tell its state before the span")
        }
        Reason::LaterWrites => (
            "maybe_changed",
            "it was changed after the span, and the backups are too far apart to tell if also in it",
        ),
        Reason::WrongClock => {
            ("wrong_clock", "its saved write is later than the backup: a clock was wrong")
        }
        Reason::Session => ("session", "nothing is revived in a session bucket"),
        Reason::Expired => ("expired", "its earlier value has expired"),
        Reason::Raced => ("raced", "it was changed while it was being restored"),
        Reason::Unreadable => ("unreadable", "no replica can read it"),
    }
}

/// The verdict on one object, and the time before which it was read.
pub(super) struct Judged(Verdict, WallMs);

impl Judged {
    pub(super) fn new(undo: &Undo, saved: &Record, later: &[Witness], is_unreadable: bool) -> Self {
        let now = later.last().map(|it| it.complete_until).unwrap_or_default();
        match is_unreadable {
            true => Self(Verdict::leave(Reason::Unreadable), now),
            false => Self(undo.verdict(saved, later, now, OsEntropy.next_u64()), now),
        }
    }

    pub(super) fn step(&self) -> Step {
        self.0.step.clone()
    }

    pub(super) fn leave(&mut self, reason: Reason) {
        self.0.left = Some(reason);
    }

    /// `None` if there is nothing to undo.
    fn action(&self) -> Option<&'static str> {
        match (&self.0.step, self.0.left) {
            (Step::Restore(_), None) => Some("restore"),
            (Step::Delete(_), None) => Some("delete"),
            (Step::Restore(_) | Step::Delete(_), Some(_)) => Some("restore-part"),
            (_, left) => left.map(|_| "leave"),
        }
    }

    /// Only a dry run prints the objects that get their whole earlier state.
    pub(super) fn print(&self, output: Output, key: &Key, is_dry: bool) -> io::Result<()> {
        let Some(action) = self.action().filter(|_| is_dry || self.0.left.is_some()) else {
            return Ok(());
        };
        let mut text = format!("{action} {key}");
        text.extend(self.0.left.map(|reason| format!(": {}", words(reason).1)));
        for (word, paths) in [("missing", &self.0.missing), ("not reset", &self.0.changed)] {
            let names: Vec<_> = names(paths).iter().map(|path| path.join(".")).collect();
            text.extend((!names.is_empty()).then(|| format!("; {word}: {}", names.join(", "))));
        }
        output.line(text)
    }

    fn document(&self, key: &Key) -> Option<Value> {
        Some(key.added_to(json!({
            "action": self.action()?,
            "reason": self.0.left.map(|reason| words(reason).0),
            "missing": names(&self.0.missing),
            "not_reset": names(&self.0.changed),
            "writes": self.0.writes,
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
        line["now"] = json!(later.last().map(|it| value(&it.record, self.1)));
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
        match (&judged.0.step, judged.0.left) {
            (Step::Restore(_), None) => self.restored += 1,
            (Step::Delete(_), None) => self.deleted += 1,
            (Step::Restore(_) | Step::Delete(_), Some(_)) => self.partly_restored += 1,
            (_, Some(_)) => self.left += 1,
            (Step::Identical, None) => self.identical += 1,
            (Step::Absent | Step::Expired, None) => {}
        }
        if judged.0.left.is_some() && self.remaining.len() < NAMED_MAX {
            self.remaining.extend(judged.document(key));
        }
        self.lacks_earlier_states |= judged.0.left == Some(Reason::EarlierWrites);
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
            complain("no selected object was written in this span; check the times and their zone");
        }
        if self.lacks_earlier_states {
            job.output.note(format!(
                "some objects may have been written between the earlier backup and the span. To undo \
                 those writes too, use the time of that backup as FROM: {}",
                seconds(&job.source.summary.ended_at)
            ));
        }
        Ok(match is_whole {
            true if partly_restored + left > 0 && !job.options.dry_run => exit::CONFLICT,
            true => exit::OK,
            false => exit::FAILURE,
        })
    }
}
