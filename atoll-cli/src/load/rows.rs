//! The rows of the CSV parser, with what it does not report: their lines, their original bytes, and
//! mistakes in their quotes.

use std::io::{self, BufRead, Read};

use bytes::BytesMut;
use csv::{ByteRecord, Reader, ReaderBuilder};
use dynamo_core::limits::VALUE_BYTES_MAX;

use super::args::Quoting;
use super::line::{LineError, invalid};

/// Bytes that may be read for one row. Doubled quotes make it longer than its value.
const ROW_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;

/// Reads one row at a time. Empty lines are passed over.
pub(super) struct Rows<R> {
    reader: Reader<Recorder<R>>,
    has_quoting: bool,
    pub(super) separator: u8,
    /// The current row.
    pub(super) cells: ByteRecord,
    /// The current row as it is written, without its line end.
    pub(super) text: BytesMut,
    /// Bytes of the rows so far.
    used: u64,
    line_ends: u64,
    last_byte: u8,
}

impl<R: Read> Rows<R> {
    /// The rows of `input`, whose first line has the number `line`.
    pub(super) fn new(input: R, separator: u8, quoting: Option<Quoting>, line: u64) -> Self {
        let has_quoting = quoting != Some(Quoting::None);
        let mut builder = ReaderBuilder::new();
        builder.delimiter(separator).quoting(has_quoting).has_headers(false).flexible(true);
        Self {
            reader: builder.from_reader(Recorder { input, unused: BytesMut::new() }),
            has_quoting,
            separator,
            cells: ByteRecord::new(),
            text: BytesMut::new(),
            used: 0,
            line_ends: line - 1,
            last_byte: b'\n',
        }
    }

    /// Reads a row, and returns the number of its first line.
    pub(super) fn advance(&mut self) -> io::Result<Option<u64>> {
        if !self.reader.read_byte_record(&mut self.cells)? {
            return Ok(None);
        }
        let end = self.reader.position().byte();
        let length = usize::try_from(end - self.used).expect("a row is in memory");
        self.used = end;
        let mut text = self.reader.get_mut().unused.split_to(length);
        let empty_lines = text.split_to(text.iter().take_while(|b| is_line_end(b)).count());
        self.count_line_ends(&empty_lines);
        let number = self.line_ends + 1;
        self.count_line_ends(&text);
        text.truncate(text.len() - text.iter().rev().take_while(|b| is_line_end(b)).count());
        self.text = text;
        Ok(Some(number))
    }

    /// The last line of the current row.
    pub(super) fn last_line(&self) -> u64 {
        self.line_ends + u64::from(!is_line_end(&self.last_byte))
    }

    /// The lines of the current row that are not empty.
    pub(super) fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.text[..].split(is_line_end).filter(|line| !line.is_empty())
    }

    /// True if writing the cells again gives the row. The parser accepts any quotes, and would drop
    /// some, or make one cell of many rows.
    pub(super) fn is_well_quoted(&self) -> bool {
        let mut rest = &self.text[..];
        let is_same = |cell: &[u8]| {
            let mut length = cell.len();
            if rest.starts_with(b"\"") {
                let parts: Vec<_> = cell.split(|byte| *byte == b'"').collect();
                let quoted = [b"\"", &parts.join(&b"\"\""[..])[..], b"\""].concat();
                if !rest.starts_with(&quoted) {
                    return false;
                }
                length = quoted.len();
            }
            rest = rest.get(length + 1..).unwrap_or_default();
            true
        };
        !self.has_quoting || self.cells.iter().all(is_same)
    }

    /// Each cell of the current row, which is well quoted, and whether it is in quotes.
    pub(super) fn quoted_cells(&self) -> impl Iterator<Item = (&[u8], bool)> {
        let mut start = 0;
        self.cells.iter().map(move |cell| {
            let is_quoted = self.has_quoting && self.text.get(start) == Some(&b'"');
            // An unquoted cell has a separator only where Markdown has escaped it.
            let (escaped, quotes) = if is_quoted { (b'"', 2) } else { (self.separator, 0) };
            let escapes = cell.split(|byte| *byte == escaped).count() - 1;
            start += cell.len() + escapes + quotes + 1;
            (cell, is_quoted)
        })
    }

    /// Makes each `\|` of the current row a `|` within a cell, as in Markdown.
    pub(super) fn unescape_bars(&mut self) {
        let (mut cells, mut joined) = (ByteRecord::new(), Vec::new());
        for (cell, place) in self.cells.iter().zip(1..) {
            joined.extend_from_slice(cell);
            if place < self.cells.len() && joined.pop_if(|last| *last == b'\\').is_some() {
                joined.push(b'|');
            } else {
                cells.push_field(&joined);
                joined.clear();
            }
        }
        self.cells = cells;
    }

    fn count_line_ends(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.line_ends += u64::from(is_line_end(byte) && [self.last_byte, *byte] != *b"\r\n");
            self.last_byte = *byte;
        }
    }
}

/// Keeps the bytes that the parser has read until their row is taken, and so bounds a row.
struct Recorder<R> {
    input: R,
    unused: BytesMut,
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unused.len() > ROW_BYTES_MAX {
            return Err(invalid(format!(
                "a row is {}, or {}",
                LineError::TooLong,
                LineError::Quote
            )));
        }
        let count = self.input.read(buffer)?;
        self.unused.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

/// Discards `count` lines, whatever quotes they contain.
pub(super) fn skip_lines(input: &mut impl BufRead, mut count: u64) -> io::Result<()> {
    while count > 0 && !input.fill_buf()?.is_empty() {
        let bytes = input.fill_buf()?;
        let end = bytes.iter().position(is_line_end);
        let is_return = end.is_some_and(|end| bytes[end] == b'\r');
        let used = end.map_or(bytes.len(), |end| end + 1);
        input.consume(used);
        if is_return && input.fill_buf()?.starts_with(b"\n") {
            input.consume(1);
        }
        count -= u64::from(end.is_some());
    }
    Ok(())
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}
