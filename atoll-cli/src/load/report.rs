//! The results of all lines, and the report about them.
//!
//! Invariant: resuming from the reported line never skips a missing line.

use std::collections::BTreeMap;
use std::path::Path;

use atoll_client::{Error, Outcome, PutResult};
use serde_json::json;

use super::args::Options;
use super::keys::{KeyCounts, KeyLog};
use super::line::Warning;
use super::source::Entry;
use crate::exit::{self, Exit};
use crate::human::counted;
use crate::output::{Done, Failure, Output, complain};

/// Maximum failures that are reported with their line. The others are only counted.
const FAILURES_SHOWN_MAX: usize = 100;

/// Maximum failures that are printed for people: more seldom help.
const FAILURES_PRINTED_MAX: usize = 10;

/// Maximum lines that a warning lists. The others are only counted.
const WARNING_LINES_MAX: usize = 5;

/// The reason why no more lines were read.
#[derive(Debug)]
pub(super) enum Ending {
    /// The file has no more.
    Whole,
    /// A line has failed.
    Stopped,
    /// The person at the terminal has asked for it.
    Interrupted,
    /// The rest of the file cannot be read, for this reason.
    Broken(String),
}

/// The reason why a line has failed. It decides what the report advises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The same line may succeed later.
    Passing,
    /// This line is wrong, or its key's present value is in the way.
    Line,
    /// This line is not in UTF-8, although those before it may be.
    Encoding,
    /// Other lines would fail alike: the API key or an option is refused.
    Command,
}

impl Cause {
    fn of(error: &Error) -> Self {
        match (error, error.problem().map(|problem| problem.status)) {
            _ if error.retryable() => Self::Passing,
            (Error::Name(_), _) | (_, Some(409 | 412..=414 | 422)) => Self::Line,
            _ => Self::Command,
        }
    }
}

/// The results of all lines.
#[derive(Debug, Default)]
pub(super) struct Counts {
    keep_going: bool,
    start_line: u64,
    /// The last line that was taken from the file.
    pub(super) last_line: u64,
    pub(super) stored: u64,
    bytes: u64,
    pub(super) blank: u64,
    /// Rows that repeat the header.
    pub(super) headers: u64,
    pub(super) rulers: u64,
    pub(super) expired: u64,
    /// Lines whose keys a session bucket has, or has deleted.
    pub(super) skipped: u64,
    pub(super) keys: KeyLog,
    /// What happens to lines with the same key. `None` if they need no warning.
    effect_of_repeats: Option<&'static str>,
    /// True if a response had the number of a key's versions.
    knows_versions: bool,
    /// The failures that come first in the file.
    failures: BTreeMap<u64, (String, Exit, Cause)>,
    failed: u64,
    /// Failed lines that may have been stored all the same.
    unknown: u64,
    pub(super) warnings: Vec<String>,
    /// The first lines with each warning, and the number of further lines.
    line_warnings: BTreeMap<Warning, (Vec<u64>, u64)>,
}

impl Counts {
    pub(super) fn new(options: &Options, effect_of_repeats: Option<&'static str>) -> Self {
        let Options { keep_going, start_line, .. } = *options;
        Self { keep_going, start_line, effect_of_repeats, ..Self::default() }
    }

    pub(super) fn add_warning(&mut self, number: u64, warning: Warning) {
        let (lines, more) = self.line_warnings.entry(warning).or_default();
        if lines.len() < WARNING_LINES_MAX {
            lines.push(number);
        } else {
            *more += 1;
        }
    }

    /// True if line `number` shall not be stored, because one before it has failed.
    pub(super) fn stops_before(&self, number: u64) -> bool {
        !self.keep_going && self.failures.first_key_value().is_some_and(|(at, _)| *at < number)
    }

    pub(super) fn add_failure(&mut self, number: u64, message: String, exit: Exit, cause: Cause) {
        self.failed += 1;
        self.failures.insert(number, (message, exit, cause));
        if self.failures.len() > FAILURES_SHOWN_MAX {
            self.failures.pop_last();
        }
    }

    /// Counts a line that was not sent, because the versions to replace could not be read.
    pub(super) fn add_unread(&mut self, entry: &Entry, error: &Error) {
        self.add_error(entry, error, Outcome::NotApplied);
    }

    /// Counts the line of a state whose key has another value.
    pub(super) fn add_taken(&mut self, entry: &Entry) {
        let key = String::from_utf8_lossy(&entry.object.key);
        let message = format!("key {key:?} has another value; --replace overwrites it");
        self.add_failure(entry.number, message, exit::CONFLICT, Cause::Line);
    }

    pub(super) fn add_put(&mut self, entry: &Entry, result: &Result<PutResult, Error>) {
        let done = match result {
            Ok(done) => done,
            Err(error) => return self.add_error(entry, error, error.outcome()),
        };
        self.stored += 1;
        self.bytes += entry.object.value.len() as u64;
        self.knows_versions |= done.siblings.is_some();
        self.keys.add(entry.hash, entry.number, done.siblings.is_some_and(|count| count > 1));
    }

    fn add_error(&mut self, entry: &Entry, error: &Error, outcome: Outcome) {
        let key = String::from_utf8_lossy(&entry.object.key);
        let message = format!("key {key:?}: {error} (outcome {outcome})");
        self.unknown += u64::from(outcome == Outcome::Unknown);
        self.add_failure(entry.number, message, exit::of(error), Cause::of(error));
    }

    /// Counts the keys, if possible, and makes the warnings that need the whole file.
    fn sum_up(&mut self) -> (Option<KeyCounts>, Vec<String>) {
        let mut warnings = Vec::new();
        for (warning, (lines, more)) in &self.line_warnings {
            let noun = if lines.len() == 1 { "line" } else { "lines" };
            let lines = lines.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
            let more = if *more > 0 { format!(" and {more} more") } else { String::new() };
            warnings.push(format!("{noun} {lines}{more}: {warning}"));
        }
        if self.skipped > 0 {
            warnings.push(format!(
                "skipped {} that the session bucket has, or has deleted; --replace overwrites them, \
                 and undoes logouts",
                counted(self.skipped, "key")
            ));
        }
        let keys = std::mem::take(&mut self.keys).count(self.start_line);
        match (&keys, self.effect_of_repeats) {
            (Ok(KeyCounts { repeated, first_repeat: Some((line, earlier)), .. }), Some(effect)) => {
                let more = match repeated - 1 {
                    0 => String::new(),
                    more => format!(", and keys repeat in {}", counted(more, "more line")),
                };
                warnings.push(format!("line {line} has the key of line {earlier}{more}; {effect}"));
            }
            (Ok(_), _) => {}
            (Err(error), _) => warnings.push(format!(
                "repeated keys and concurrent versions were not counted, because a temporary file \
                 failed: {error}; set TMPDIR to a directory with free space"
            )),
        }
        // The versions of an exported object are meant to become siblings.
        if let Ok(KeyCounts { concurrent: count @ 1.., .. }) = keys
            && self.effect_of_repeats.is_some()
        {
            warnings.push(format!(
                "gets of at least {} now return siblings (concurrent versions); to keep only the \
                 values of this file, run the command again with --replace",
                counted(count, "key")
            ));
        }
        (keys.ok(), warnings)
    }

    /// Prints the counts, the warnings and the failures.
    pub(super) fn report(&mut self, file: &Path, ending: &Ending, output: Output) -> Done {
        let (keys, warnings) = self.sum_up();
        for warning in warnings {
            output.note(format!("warning: {warning}"));
            self.warnings.push(warning);
        }
        if output.is_json() {
            self.print_json(keys.as_ref(), ending, output)?;
        } else {
            self.print(&keys.unwrap_or_default(), file, output)?;
        }
        self.failure(ending).map_or(Ok(exit::OK), Err)
    }

    /// The line with which another run goes on. `None` if every line was tried.
    fn next_line(&self, ending: &Ending) -> Option<u64> {
        match (self.failures.first_key_value(), ending) {
            (Some((first, _)), _) if !self.keep_going => Some(*first),
            (_, Ending::Whole) => None,
            _ => Some(self.start_line.max(self.last_line + 1)),
        }
    }

    /// The failure of the command, unless the whole file is stored.
    fn failure(&self, ending: &Ending) -> Option<Failure> {
        let mut parts = Vec::new();
        match ending {
            Ending::Whole | Ending::Stopped => {}
            Ending::Interrupted => parts.push("interrupted".to_owned()),
            Ending::Broken(reason) => parts.push(reason.clone()),
        }
        let lines = counted(self.failed, "line");
        match (self.failed, self.unknown) {
            (0, _) => {}
            (1, 0) => parts.push(format!("{lines} was not stored")),
            (_, 0) => parts.push(format!("{lines} were not stored")),
            (_, unknown) => parts.push(format!("{lines} failed, {unknown} of which may be stored")),
        }
        parts.extend(self.next_line(ending).map(|line| self.advice(line, ending)));
        let exit = self.failures.values().next().map_or(exit::FAILURE, |(_, exit, _)| *exit);
        (!parts.is_empty()).then(|| Failure::new(exit, parts.join("; ")))
    }

    /// Says how to go on with `line`, if that can help.
    fn advice(&self, line: u64, ending: &Ending) -> String {
        let cause = self.failures.get(&line).map(|(.., cause)| *cause);
        let go_on = match self.stored {
            0 if cause != Some(Cause::Encoding) => "run it again".to_owned(),
            _ => format!("go on with --start-line {line}"),
        };
        match (cause, ending) {
            (Some(Cause::Passing), _) => format!("stopped: {go_on}, or use --keep-going"),
            (Some(Cause::Line), _) => {
                format!(
                    "stopped: fix line {line} and {go_on}, or skip such lines with --keep-going"
                )
            }
            (Some(Cause::Encoding), _) => format!(
                "stopped: {go_on} and --encoding windows-1252 (or the true encoding; remove any \
                 byte-order mark first), or skip such lines with --keep-going"
            ),
            (Some(Cause::Command), _) => format!("stopped at line {line}"),
            // The reason has better advice.
            (None, Ending::Broken(reason)) if reason.contains("--start-line") => {
                "stopped".to_owned()
            }
            (None, Ending::Broken(_)) => format!("stopped: fix the file and {go_on}"),
            (None, _) => format!("stopped: {go_on}"),
        }
    }

    fn print_json(
        &self,
        keys: Option<&KeyCounts>,
        ending: &Ending,
        output: Output,
    ) -> std::io::Result<()> {
        let failures: Vec<_> = self
            .failures
            .iter()
            .map(|(line, (message, ..))| json!({ "line": line, "error": message }))
            .collect();
        output.document(&json!({
            "stored": self.stored,
            "bytes": self.bytes,
            "blank": self.blank,
            "repeated_headers": self.headers,
            "rulers": self.rulers,
            "repeated_keys": keys.map(|keys| keys.repeated),
            "expired": self.expired,
            "skipped": self.skipped,
            "concurrent": keys.filter(|_| self.knows_versions).map(|keys| keys.concurrent),
            "failed": self.failed,
            "unknown": self.unknown,
            "failures": failures,
            "warnings": self.warnings,
            "last_line": self.last_line,
            "next_line": self.next_line(ending),
        }))
    }

    fn print(&self, keys: &KeyCounts, file: &Path, output: Output) -> std::io::Result<()> {
        for (number, (message, ..)) in self.failures.iter().take(FAILURES_PRINTED_MAX) {
            complain(format!("{}:{number}: {message}", file.display()));
        }
        let hidden = self.failed.saturating_sub(FAILURES_PRINTED_MAX as u64);
        if hidden > 0 {
            complain(format!("and {}", counted(hidden, "more failure")));
        }
        let concurrent = keys.concurrent;
        let repeated = self.effect_of_repeats.map_or(0, |_| keys.repeated);
        let have = if concurrent == 1 { "has" } else { "have" };
        let (objects, bytes) = (counted(self.stored, "object"), counted(self.bytes, "byte"));
        let mut line = format!("stored {objects}, {bytes}");
        for (count, words) in [
            (self.failed, format!("{} failed", self.failed)),
            (self.blank, counted(self.blank, "blank line")),
            (self.headers, counted(self.headers, "repeated header")),
            (self.rulers, counted(self.rulers, "ruler")),
            (repeated, counted(repeated, "repeated key")),
            (self.expired, format!("{} had expired", self.expired)),
            (concurrent, format!("{concurrent} now {have} concurrent versions")),
        ] {
            if count > 0 {
                line.push_str(&format!(", {words}"));
            }
        }
        output.line(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::tests::refusal;

    #[test]
    fn the_line_to_go_on_with_is_the_first_that_failed_however_late_its_answer() {
        let mut counts = Counts { last_line: 900, stored: 6, ..Counts::default() };
        for number in (200..500).chain([7]) {
            counts.add_failure(number, String::new(), exit::UNAVAILABLE, Cause::Passing);
        }
        assert!(counts.stops_before(8) && !counts.stops_before(6));
        let failure = counts.failure(&Ending::Stopped).unwrap();
        let expected =
            "301 lines were not stored; stopped: go on with --start-line 7, or use --keep-going";
        assert_eq!((failure.message.as_str(), failure.exit), (expected, exit::UNAVAILABLE));
    }

    #[test]
    fn the_advice_fits_the_cause() {
        let rows = [
            (403, 0, " at line 7"),
            (403, 6, " at line 7"),
            (503, 0, ": run it again, or use --keep-going"),
            (413, 0, ": fix line 7 and run it again, or skip"),
            (413, 6, ": fix line 7 and go on with --start-line 7, or skip"),
        ];
        for (status, stored, advice) in rows {
            let mut counts = Counts { stored, ..Counts::default() };
            counts.add_failure(7, String::new(), exit::FAILURE, Cause::of(&refusal(status)));
            let message = counts.failure(&Ending::Stopped).unwrap().message;
            let expected = format!("1 line was not stored; stopped{advice}");
            assert!(message.starts_with(&expected), "{message}");
        }
    }

    #[test]
    fn the_advice_names_all_options_that_are_needed() {
        let mut counts = Counts { last_line: 2, stored: 1, ..Counts::default() };
        let reason = "use --all-rows --start-line 3";
        let message = counts.failure(&Ending::Broken(reason.to_owned())).unwrap().message;
        assert_eq!(message, format!("{reason}; stopped"));
        counts.add_failure(3, String::new(), exit::FAILURE, Cause::Encoding);
        let message = counts.failure(&Ending::Stopped).unwrap().message;
        assert!(message.contains("--start-line 3 and --encoding windows-1252"), "{message}");
    }

    #[test]
    fn a_warning_lists_its_first_lines_and_counts_the_others() {
        let mut counts = Counts::default();
        (2..10).for_each(|number| counts.add_warning(number, Warning::TotalStored));
        let expected = format!("lines 2, 3, 4, 5, 6 and 3 more: {}", Warning::TotalStored);
        assert_eq!(counts.sum_up().1, [expected]);
    }

    #[test]
    fn new_siblings_are_a_warning_unless_an_export_has_them() {
        for (effect_of_repeats, has_siblings, warnings) in
            [(Some("kept"), true, 1), (Some("kept"), false, 0), (None, true, 0)]
        {
            let mut counts = Counts { effect_of_repeats, ..Counts::default() };
            counts.keys.add(Default::default(), 1, has_siblings);
            let found = counts.sum_up().1;
            assert_eq!(found.len(), warnings, "{found:?}");
            assert!(found.iter().all(|it| it.contains("1 key") && it.contains("--replace")));
        }
    }

    #[test]
    fn only_a_whole_file_is_a_success() {
        let counts = Counts { last_line: 9, stored: 9, ..Counts::default() };
        assert!(counts.failure(&Ending::Whole).is_none());
        for (ending, reason) in [
            (Ending::Interrupted, "interrupted; stopped:"),
            (Ending::Broken("cut".to_owned()), "cut; stopped: fix the file and"),
        ] {
            let message = counts.failure(&ending).unwrap().message;
            assert_eq!(message, format!("{reason} go on with --start-line 10"));
        }
    }
}
