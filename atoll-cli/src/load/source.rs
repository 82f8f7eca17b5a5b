//! Reads the objects of a file, on a thread of its own.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use dynamo_core::limits::VALUE_BYTES_MAX;
use encoding_rs::Encoding;
use indicatif::ProgressBar;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::args::TableOptions;
use super::exported;
use super::form::{Expected, Opened, recognize};
use super::line::{Line, LineError, Next, Warning, key};
use super::object::{JSON, KeyHash, Object};
use crate::cmd::object::unreadable;

/// Bytes of the lines that are read and not yet acknowledged. The longest line fits. Their requests
/// take about four times as much again.
const IN_FLIGHT_BYTES_MAX: usize = EXPORTED_BYTES_MAX + VALUE_BYTES_MAX;

/// Bytes of one line of an export. Of a value of control characters JSON makes six times as many.
const EXPORTED_BYTES_MAX: usize = 7 * VALUE_BYTES_MAX;

/// The meaning of a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Meaning {
    /// The line is the value. Its key is in this field.
    Value { key_field: String, table: TableOptions },
    /// The line describes a version, as [`exported`] writes it.
    Exported,
}

/// An object, and the number of its line.
pub(super) struct Entry {
    pub(super) number: u64,
    pub(super) hash: KeyHash,
    pub(super) object: Object,
    /// Its share of [`IN_FLIGHT_BYTES_MAX`].
    _room: OwnedSemaphorePermit,
}

/// An item of the file. The last one is `End`, `Broken` or `Unopened`.
pub(super) enum Item {
    Entry(Entry),
    /// A line before the first one that is wanted, and its key: an earlier run has stored it.
    Earlier(u64, KeyHash),
    /// A warning about the whole file.
    Note(String),
    /// A warning about a line.
    Warning(u64, Warning),
    Blank(u64),
    /// A repeated header.
    Header(u64),
    Ruler(u64),
    Bad(u64, LineError),
    /// The file has so many lines.
    End(u64),
    /// Nothing can be read after so many lines.
    Broken(u64, String),
    Unopened(String),
}

/// A file, and the part of it that is wanted.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) file: PathBuf,
    pub(super) bucket: String,
    pub(super) meaning: Meaning,
    pub(super) encoding: Option<&'static Encoding>,
    pub(super) start_line: u64,
    /// True if the bucket is known to keep siblings, until a line has caused a warning about that.
    pub(super) keeps_siblings: bool,
}

impl Source {
    /// Reads the file. Ends early if the receiver is gone. `progress` gets the bytes that are read.
    pub(super) fn read(
        mut self,
        sender: &mpsc::Sender<Item>,
        runtime: &Handle,
        progress: &ProgressBar,
    ) {
        // If the receiver is gone, it has stopped for a reason of its own.
        let send = |item| sender.blocking_send(item).is_ok();
        let last = match self.open(progress) {
            Ok(opened) => self.pass_on(opened, runtime, send),
            Err(error) => Item::Unopened(unreadable(&self.file, &error).message),
        };
        send(last);
    }

    fn open(&self, progress: &ProgressBar) -> io::Result<Opened> {
        let input: Box<dyn Read> = if self.file == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(std::fs::File::open(&self.file)?)
        };
        let (bytes_max, column, table) = match &self.meaning {
            Meaning::Value { key_field, table } => {
                (VALUE_BYTES_MAX, Some(key_field.as_str()), *table)
            }
            Meaning::Exported => (EXPORTED_BYTES_MAX, None, TableOptions::default()),
        };
        let expected = Expected { bytes_max, encoding: self.encoding, column, table };
        recognize(progress.wrap_read(input), expected)
    }

    /// Sends the item of each wanted line while `send` returns true. Gives the last item.
    fn pass_on(&mut self, opened: Opened, runtime: &Handle, send: impl Fn(Item) -> bool) -> Item {
        let Opened { mut records, encoding, spelling, notes } = opened;
        if let Meaning::Value { key_field, .. } = &mut self.meaning
            && let Some(spelling) = spelling
        {
            *key_field = spelling;
        }
        for note in notes {
            send(Item::Note(note));
        }
        let room = Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX));
        loop {
            let before = records.number();
            let (number, item) = match records.next_record() {
                Ok(Next::Line(Line { number, bytes })) if number >= self.start_line => {
                    let share = u32::try_from(bytes.len()).expect("a line is bounded");
                    let room = runtime.block_on(Arc::clone(&room).acquire_many_owned(share));
                    let _room = room.expect("nobody closes it");
                    if let Some(text) = self.warn_once(&bytes) {
                        send(Item::Note(text));
                    }
                    let item = match self.object(bytes) {
                        Ok(object) => {
                            Item::Entry(Entry { number, hash: object.key_hash(), object, _room })
                        }
                        Err(LineError::Encoding(_)) => {
                            Item::Bad(number, LineError::Encoding(encoding))
                        }
                        Err(error) => Item::Bad(number, error),
                    };
                    (number, item)
                }
                Ok(Next::Line(Line { number, bytes })) => {
                    if let Ok(object) = self.object(bytes)
                        && !object.has_expired(SystemTime::now())
                    {
                        send(Item::Earlier(number, object.key_hash()));
                    }
                    continue;
                }
                Ok(Next::Blank(number)) => (number, Item::Blank(number)),
                Ok(Next::Header(number)) => (number, Item::Header(number)),
                Ok(Next::Ruler(number)) => (number, Item::Ruler(number)),
                Ok(Next::Bad(number, error)) => (number, Item::Bad(number, error)),
                Ok(Next::End) => return Item::End(records.number()),
                Err(error) => {
                    let (file, place) = (self.file.display(), records.place(before));
                    return Item::Broken(before, format!("{file} {place}: {error}"));
                }
            };
            if number < self.start_line {
                continue;
            }
            let warnings = if matches!(item, Item::Bad(..)) { &[] } else { records.warnings() };
            let warnings = warnings.iter().map(|warning| Item::Warning(number, *warning));
            if !warnings.chain([item]).all(&send) {
                return Item::End(records.number());
            }
        }
    }

    /// The object that a line stands for.
    fn object(&self, line: Bytes) -> Result<Object, LineError> {
        let Meaning::Value { key_field, .. } = &self.meaning else {
            return exported::read(&self.bucket, &line);
        };
        Ok(Object {
            key: key(&line, key_field)?.into(),
            value: line,
            content_type: Some(JSON.to_owned()),
            meta: Default::default(),
            expires_at: None,
            never_expires: false,
            is_sliding: false,
            is_change: false,
        })
    }

    /// The warning for the first line from a last-write-wins bucket, if this bucket is none.
    fn warn_once(&mut self, line: &[u8]) -> Option<String> {
        let is_lww = self.meaning == Meaning::Exported && exported::has_lww_mark(line);
        let bucket = &self.bucket;
        (is_lww && std::mem::take(&mut self.keeps_siblings)).then(|| {
            format!(
                "the export is of a last-write-wins bucket, but {bucket} keeps concurrent versions; to \
                 change that: atoll bucket set {bucket} --reconciliation lww (for sessions, --delete-wins)"
            )
        })
    }
}
