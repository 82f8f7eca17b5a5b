//! The rows of a CSV or TSV file, each as a JSON object of strings.
//!
//! The header is the first row that names the key's column. It also tells the separator. No type is
//! guessed: `007` and `1,5` stay the texts that they are.

use std::collections::HashSet;
use std::io::{self, Read};

use bytes::BytesMut;
use csv::{ByteRecord, Reader, ReaderBuilder};
use dynamo_core::limits::VALUE_BYTES_MAX;
use serde::Serializer;

use super::line::{BYTE_ORDER_MARK, Line, LineError, Next, Records, names_text};

/// Separators that are recognised.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Bytes that may be read for one row. Doubled quotes make it longer than its value.
const ROW_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;

/// The place and the shape of a table's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    separator: u8,
    /// Rows above the header.
    titles: usize,
}

impl Layout {
    /// Finds the header in the first bytes of a file.
    ///
    /// # Errors
    /// The reason why they are no table with the column `key`.
    pub(super) fn find(head: &[u8], key: &str, separator: Option<u8>) -> Result<Self, String> {
        let separators = separator.as_ref().map_or(&SEPARATORS[..], std::slice::from_ref);
        let rows = |separator| reader(head, separator).into_byte_records().map_while(Result::ok);
        let width = |row: &ByteRecord| names(row).iter().filter(|name| !name.is_empty()).count();
        let headers = separators.iter().flat_map(|&separator| {
            let mut widest = 0;
            rows(separator).enumerate().filter_map(move |(titles, row)| {
                let is_widest = width(&row) > widest;
                widest = widest.max(width(&row));
                (is_widest && names(&row).iter().any(|name| name == key))
                    .then_some((widest, Self { separator, titles }))
            })
        });
        // With a wrong separator, a lone cell may look like the header of one column.
        let best = headers.min_by_key(|(width, layout)| (*width == 1, layout.titles, !*width));
        if let Some((_, layout)) = best {
            return Ok(layout);
        }
        // The likely header is the first row of the usual length. Titles and broken rows have others.
        let first = separators.iter().flat_map(|&separator| {
            let first: Vec<_> = rows(separator).take(10).collect();
            let alike = |row: &ByteRecord| first.iter().filter(|it| it.len() == row.len()).count();
            first.iter().map(|row| (alike(row), row.clone())).collect::<Vec<_>>()
        });
        let likely = first.min_by_key(|(alike, row)| (width(row) < 2, !*alike, !row.len()));
        let header = likely.map(|(_, row)| row).unwrap_or_default();
        if std::str::from_utf8(header.as_slice()).is_err() {
            return Err(LineError::Encoding.to_string());
        }
        let (count, names) = (width(&header), names_text(&names(&header)));
        Err(match count {
            0 | 1 => format!(
                "this is neither JSON nor a table (CSV, TSV) with a column {key:?}; it begins with \
                 {names}; --separator names an unusual separator"
            ),
            _ => format!(
                "this is a table (CSV, TSV), but its header has no column {key:?}; its columns: {names}"
            ),
        })
    }
}

/// The rows below a header. Each has the number of the line that it begins on.
pub(super) struct Table<R> {
    rows: Rows<R>,
    header: Vec<String>,
    /// True if blanks follow the separators of the header. Then they are no part of any cell.
    is_padded: bool,
    /// The line of the header, if lines above it are left out.
    pub(super) header_line: Option<u64>,
}

impl<R: Read> Table<R> {
    /// Reads up to the end of the header.
    ///
    /// # Errors
    /// Errors of reading, and `InvalidData` for a header that cannot name fields.
    pub(super) fn open(input: R, layout: Layout) -> io::Result<Self> {
        let mut rows = Rows {
            reader: reader(Recorder { input, unused: BytesMut::new() }, layout.separator),
            cells: ByteRecord::new(),
            used: 0,
            line_ends: 0,
            last_byte: b'\n',
        };
        let mut number = 0;
        for _ in 0..=layout.titles {
            number = rows.advance()?.map_or(number, |(number, _)| number);
        }
        let refused = |reason| io::Error::new(io::ErrorKind::InvalidData, reason);
        if std::str::from_utf8(rows.cells.as_slice()).is_err() {
            return Err(refused(LineError::Encoding.to_string()));
        }
        let mut header = names(&rows.cells);
        while header.pop_if(|name| name.is_empty()).is_some() {}
        for (index, name) in header.iter_mut().enumerate().filter(|(_, name)| name.is_empty()) {
            *name = format!("column {}", index + 1);
        }
        let mut seen = HashSet::new();
        if let Some(name) = header.iter().find(|name| !seen.insert(*name)) {
            return Err(refused(format!(
                "the header in line {number} has the column {name:?} twice"
            )));
        }
        let mut later = rows.cells.iter().take(header.len()).skip(1);
        let is_padded = header.len() > 1 && later.all(|cell| cell.starts_with(b" "));
        Ok(Self { rows, header, is_padded, header_line: (layout.titles > 0).then_some(number) })
    }

    /// The present row as JSON.
    fn object(&self) -> Result<Vec<u8>, LineError> {
        let cells = self.rows.cells.iter().map(|cell| {
            let text = std::str::from_utf8(cell).map_err(|_| LineError::Encoding)?;
            if self.is_padded && text.starts_with(' ') && text.trim_start().starts_with('"') {
                return Err(LineError::Row("a blank stands before a quote: remove it".to_owned()));
            }
            Ok(if self.is_padded { text.trim() } else { text })
        });
        let cells = cells.collect::<Result<Vec<_>, _>>()?;
        let (count, wanted) = (cells.len(), self.header.len());
        if count < wanted || cells[wanted..].iter().any(|cell| !cell.trim().is_empty()) {
            let cause =
                if count < wanted { "" } else { ": a cell with the separator needs quotes" };
            return Err(LineError::Row(format!(
                "has {count} cells, the header has {wanted}{cause}"
            )));
        }
        let mut json = Vec::new();
        let written =
            serde_json::Serializer::new(&mut json).collect_map(self.header.iter().zip(cells));
        written.map_err(|error| LineError::Json(error.to_string()))?;
        if json.len() > VALUE_BYTES_MAX { Err(LineError::TooLong) } else { Ok(json) }
    }

    /// True if the present row repeats the header. That of one column may be a key.
    fn is_header(&self) -> bool {
        let header = self.header.iter().map(String::as_bytes);
        self.header.len() > 1 && self.rows.cells.iter().map(name).eq(header)
    }
}

impl<R: Read> Records for Table<R> {
    fn next_record(&mut self) -> io::Result<Next> {
        let Some((number, is_well_quoted)) = self.rows.advance()? else { return Ok(Next::End) };
        if !is_well_quoted {
            let reason = "a quote is not closed, or one within a cell is not doubled";
            return Ok(Next::Bad(number, LineError::Row(reason.to_owned())));
        }
        if self.rows.cells.as_slice().trim_ascii().is_empty() {
            return Ok(Next::Blank(number));
        }
        if self.is_header() {
            return Ok(Next::Header(number));
        }
        Ok(match self.object() {
            Ok(json) => Next::Line(Line { number, bytes: json.into() }),
            Err(error) => Next::Bad(number, error),
        })
    }

    fn number(&self) -> u64 {
        self.rows.line_ends + u64::from(!is_line_end(&self.rows.last_byte))
    }
}

/// The parser's rows, with what it does not tell: their lines, whatever ends these, and mistakes in
/// their quotes.
struct Rows<R> {
    reader: Reader<Recorder<R>>,
    /// The present row.
    cells: ByteRecord,
    /// Bytes of the rows so far.
    used: u64,
    line_ends: u64,
    last_byte: u8,
}

impl<R: Read> Rows<R> {
    /// Reads a row. Gives its line, and whether its quotes are in order.
    fn advance(&mut self) -> io::Result<Option<(u64, bool)>> {
        if !self.reader.read_byte_record(&mut self.cells)? {
            return Ok(None);
        }
        let end = self.reader.position().byte();
        let length = usize::try_from(end - self.used).expect("a row is in memory");
        self.used = end;
        let bytes = self.reader.get_mut().unused.split_to(length);
        let (empty_lines, row) =
            bytes.split_at(bytes.iter().take_while(|b| is_line_end(b)).count());
        self.count_line_ends(empty_lines);
        let number = self.line_ends + 1;
        self.count_line_ends(row);
        Ok(Some((number, is_well_quoted(row, &self.cells))))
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
            let reason = format!("a row is {}, or a quote is not closed", LineError::TooLong);
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let count = self.input.read(buffer)?;
        self.unused.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

fn reader<R: Read>(input: R, separator: u8) -> Reader<R> {
    ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(input)
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// True if `row` is `cells` written again. The parser takes any quotes, and would drop some, or make
/// one cell of many rows.
fn is_well_quoted(mut row: &[u8], cells: &ByteRecord) -> bool {
    cells.iter().all(|cell| {
        let mut length = cell.len();
        if row.starts_with(b"\"") {
            let parts: Vec<_> = cell.split(|byte| *byte == b'"').collect();
            let quoted = [b"\"", &parts.join(&b"\"\""[..])[..], b"\""].concat();
            if !row.starts_with(&quoted) {
                return false;
            }
            length = quoted.len();
        }
        row = row.get(length + 1..).unwrap_or_default();
        true
    })
}

/// The name in a cell of a header.
fn name(cell: &[u8]) -> &[u8] {
    let Some(rest) = cell.strip_prefix(BYTE_ORDER_MARK) else { return cell.trim_ascii() };
    // Behind a mark the parser takes quotes for text.
    rest.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(rest)
}

fn names(row: &ByteRecord) -> Vec<String> {
    row.iter().map(|cell| String::from_utf8_lossy(name(cell)).into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::line::tests::transcript;

    fn open(text: &str) -> Result<Table<&[u8]>, String> {
        let layout = Layout::find(text.as_bytes(), "id", None)?;
        Table::open(text.as_bytes(), layout).map_err(|error| error.to_string())
    }

    #[test]
    fn a_row_has_the_number_of_its_first_line() {
        for end in ["\n", "\r\n", "\r"] {
            let text = "Title\n\nid,v\n1,\"a\nb\"\n\n,\nid,v\n2,\n".replace('\n', end);
            let mut table = open(&text).unwrap();
            assert_eq!(table.header_line, Some(3));
            let first = format!(r#"4 {{"id":"1","v":"a{}b"}}"#, end.escape_default());
            assert_eq!(
                transcript(&mut table),
                [&first, "7 blank", "8 header", r#"9 {"id":"2","v":""}"#]
            );
        }
    }

    #[test]
    fn odd_headers_name_fields() {
        let rows = [
            ("id\n007", r#"2 {"id":"007"}"#),
            ("id, v\n1, a b", r#"2 {"id":"1","v":"a b"}"#),
            ("id,v\n1, a ", r#"2 {"id":"1","v":" a "}"#),
            (",id,,\n0,1,,", r#"2 {"column 1":"0","id":"1"}"#),
            ("id;a,b,c\n1;2,5", r#"2 {"id":"1","a,b,c":"2,5"}"#),
            ("id\nv;id\n5\";1", r#"3 {"v":"5\"","id":"1"}"#),
        ];
        for (text, expected) in rows {
            assert_eq!(transcript(&mut open(text).unwrap()), [expected], "{text}");
        }
    }

    #[test]
    fn doubtful_rows_are_refused() {
        let rows = [
            ("id,v\n1,a,b", "2 has 3 cells, the header has 2"),
            ("id,v\nTotal", "2 has 1 cells, the header has 2"),
            ("id,v\n1,\"a\n2,b\n", "2 a quote is not closed"),
            ("id,v\n1,\"a\n2,\"b\"\n", "2 a quote is not closed"),
            ("id\tv\n1\t\"Big\" Ben", "2 a quote is not closed"),
            ("id, v\n1, \"a\"", "2 a blank stands before a quote"),
        ];
        for (text, expected) in rows {
            let found = transcript(&mut open(text).unwrap());
            assert!(found.len() == 1 && found[0].starts_with(expected), "{text}: {found:?}");
        }
    }

    #[test]
    fn a_table_without_a_usable_header_is_refused() {
        let rows = [
            ("ID;name\n1;a", r#"no column "id"; its columns: ["ID", "name"]"#),
            ("ID,v\n1,a\n2,b,c", r#"its columns: ["ID", "v"]"#),
            ("a,b\nid,c\n1,2", "no column"),
            ("id,v,v\n", r#"the column "v" twice"#),
            ("id:v\n", "--separator"),
        ];
        for (text, reason) in rows {
            let error = open(text).err().unwrap();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn a_row_without_end_is_refused() {
        let endless = io::Cursor::new("id\n\"").chain(io::repeat(b'x'));
        let mut table = Table::open(endless, Layout { separator: b',', titles: 0 }).unwrap();
        assert!(table.next_record().unwrap_err().to_string().contains("longer than"));
    }
}
