//! Output of the commands: results on stdout, everything else on stderr.
//!
//! A closed pipe (`atoll ring | head`) ends the output without an error.
//!
//! Invariant: control characters of users' data are escaped, except in values that go to a file or
//! a pipe.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Write};

use comfy_table::presets::NOTHING;
use comfy_table::{ContentArrangement, Table};
use serde::Serialize;
use serde_json::{Value, json};

use crate::exit::{self, Exit};
use crate::text::printable;

/// The failure of a command: its message and the exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) message: String,
    pub(crate) exit: Exit,
    /// Further details for JSON output.
    pub(crate) details: Option<Value>,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { message: message.into(), exit, details: None }
    }
}

impl From<atoll_client::Error> for Failure {
    fn from(error: atoll_client::Error) -> Self {
        let details = json!({
            "outcome": error.outcome(),
            "retryable": error.retryable(),
            "problem": error.problem(),
        });
        Self { message: error.to_string(), exit: exit::of(&error), details: Some(details) }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::new(exit::FAILURE, error.to_string())
    }
}

/// The result of a command.
pub(crate) type Done = Result<Exit, Failure>;

/// The output of a command, as text or as JSON.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    json: bool,
}

impl Output {
    pub(crate) fn new(json: bool) -> Self {
        Self { json }
    }

    /// True if the output is JSON for programs.
    pub(crate) fn is_json(self) -> bool {
        self.json
    }

    /// Prints one JSON document and a newline.
    pub(crate) fn document(self, document: &impl Serialize) -> io::Result<()> {
        self.line(serde_json::to_string_pretty(document)?)
    }

    /// Prints one line.
    pub(crate) fn line(self, text: impl Display) -> io::Result<()> {
        self.bytes(printable(format!("{text}\n").as_bytes()).as_bytes())
    }

    /// Prints a value: exactly, unless it goes to a terminal.
    pub(crate) fn value(self, value: &[u8]) -> io::Result<()> {
        if !io::stdout().is_terminal() {
            return self.bytes(value);
        }
        let shown = printable(value);
        self.bytes(shown.as_bytes())?;
        if shown.as_bytes() != value {
            self.note("\nshown with escapes; a file or a pipe gets the exact bytes");
        }
        Ok(())
    }

    /// Prints bytes as they are.
    pub(crate) fn bytes(self, bytes: &[u8]) -> io::Result<()> {
        let mut stdout = io::stdout().lock();
        is_read(stdout.write_all(bytes).and_then(|()| stdout.flush())).map(drop)
    }

    /// Prints a table.
    pub(crate) fn table(self, table: &Table) -> io::Result<()> {
        self.line(trimmed(table))
    }

    /// Prints a message that is not part of the result, on stderr. Omitted in JSON output.
    pub(crate) fn note(self, text: impl Display) {
        if !self.json {
            complain(text);
        }
    }

    /// Prints the reason why a command failed.
    pub(crate) fn failure(self, failure: &Failure) {
        if self.json {
            let document = json!({
                "error": failure.message,
                "exit_code": failure.exit.0,
                "details": failure.details,
            });
            complain(document);
        } else {
            complain(format!("atoll: {}", failure.message));
        }
    }

    /// A progress bar on stderr for long work. Hidden if stderr is not a terminal or the output is
    /// JSON.
    pub(crate) fn progress(self, length: Option<u64>, style: &str) -> indicatif::ProgressBar {
        if self.json || !io::stderr().is_terminal() {
            return indicatif::ProgressBar::hidden();
        }
        let bar = match length {
            Some(length) => indicatif::ProgressBar::new(length),
            None => indicatif::ProgressBar::new_spinner(),
        };
        let style = indicatif::ProgressStyle::with_template(style)
            .unwrap_or_else(|_| indicatif::ProgressStyle::default_bar());
        bar.with_style(style)
    }
}

/// Results that come one after the other, to stdout or a file. Small ones are written together.
pub(crate) struct Flow<W: Write = io::Stdout> {
    sink: BufWriter<W>,
    is_terminal: bool,
}

impl Flow {
    /// Writes to stdout.
    pub(crate) fn stdout() -> Self {
        Self::new(io::stdout(), io::stdout().is_terminal())
    }
}

impl<W: Write> Flow<W> {
    /// Writes to `sink`. A terminal gets control characters escaped.
    pub(crate) fn new(sink: W, is_terminal: bool) -> Self {
        Self { sink: BufWriter::new(sink), is_terminal }
    }

    /// Adds `bytes`. False if the reader has closed the pipe, so that the command can end.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<bool> {
        if self.is_terminal {
            return is_read(self.sink.write_all(printable(bytes).as_bytes()));
        }
        is_read(self.sink.write_all(bytes))
    }

    /// Writes everything out. False as in [`Flow::write`].
    pub(crate) fn flush(&mut self) -> io::Result<bool> {
        is_read(self.sink.flush())
    }
}

/// False instead of an error if the reader has closed the pipe.
fn is_read(written: io::Result<()>) -> io::Result<bool> {
    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

/// Prints one line on stderr. Ignores errors, because there is no other place to report them.
pub(crate) fn complain(text: impl Display) {
    drop(writeln!(io::stderr().lock(), "{}", printable(text.to_string().as_bytes())));
}

/// A table with this header. Its plain columns without lines suit people and `awk`.
pub(crate) fn table<T: Into<comfy_table::Row>>(header: T) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(header);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
}

/// The text of a table without trailing blanks.
pub(crate) fn trimmed(table: &Table) -> String {
    table.to_string().lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// Text of a JSON value for a table: strings without quotes, `-` for null.
pub(crate) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
