//! Accepted file formats: JSON or a table, in UTF-8, with a byte-order mark or in a named encoding,
//! optionally compressed with gzip. For any other file, the error names its format.

use std::io::{self, BufRead, Cursor, Read};

use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;

use super::args::TableOptions;
use super::decode::{Text, decode};
use super::header::{self, Candidate};
use super::json::{Elements, Lines};
use super::line::{Records, invalid};
use super::rows::{Rows, skip_lines};
use super::table::Table;

/// Number of first bytes that identify a form.
const MARK_BYTES: usize = 8;

/// Bytes in which the beginning of JSON, or the header of a table, is looked for.
const HEAD_BYTES: usize = 256 * 1024;

/// Maximum layers of gzip. More are a mistake, or an attempt to fill the memory.
const PACKED_MAX: usize = 2;

/// First bytes of file formats that are refused, and the names of these formats.
const FOREIGN: [(&[u8], &str); 10] = [
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet: unpack it, or save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "a spreadsheet or a document: save it as CSV"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd: decompress it"),
    (b"\xfd7zX", "compressed with xz: decompress it"),
    (b"BZh", "compressed with bzip2: decompress it"),
    (b"PAR1\x15", "a Parquet file"),
    (b"SQLite f", "an SQLite database"),
    (b"%PDF-", "a PDF document"),
    (b"\xff\xfe\0\0", "in UTF-32: convert it to UTF-8"),
    (b"\0\0\xfe\xff", "in UTF-32: convert it to UTF-8"),
];

/// The same for text that is no table with the key's column.
const FOREIGN_TEXT: [(&[u8], &str); 3] = [(b"<", "XML or HTML"), (b"---", "YAML"), (b"-- ", "SQL")];

/// The refusal of text with NUL bytes.
const BINARY: &str =
    "this is binary data, or UTF-16 that needs --encoding utf-16le or --encoding utf-16be";

/// What a command takes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Expected<'a> {
    /// Bytes of a record.
    pub(super) bytes_max: usize,
    /// The encoding of a file without a byte-order mark, unless it is UTF-8.
    pub(super) encoding: Option<&'static Encoding>,
    /// The column that a table must have. `None` if tables are not taken.
    pub(super) column: Option<&'a str>,
    /// With a separator or a header line, the file is never read as JSON.
    pub(super) table: TableOptions,
}

/// A file whose form is known.
pub(super) struct Opened {
    pub(super) records: Box<dyn Records>,
    pub(super) encoding: &'static Encoding,
    /// The key's column, if the header has it in another letter case.
    pub(super) spelling: Option<String>,
    /// Warnings about the file as a whole.
    pub(super) notes: Vec<String>,
}

/// Recognises the form of `input` and decodes it.
///
/// # Errors
/// Errors of reading, and `InvalidData` with the name of an unsupported format.
pub(super) fn recognize(input: impl Read + 'static, expected: Expected<'_>) -> io::Result<Opened> {
    let (mut text, encoding) = unpack(Box::new(input), expected.encoding, PACKED_MAX)?;
    let options = expected.table;
    let skipped = options.header_line.map_or(0, |line| line - 1);
    skip_lines(&mut text, skipped)?;
    // JSON is known by its first character, so that a slow pipe is not waited for.
    let mut head = Vec::new();
    while head.trim_ascii().is_empty() && head.len() < HEAD_BYTES && !text.fill_buf()?.is_empty() {
        head.extend_from_slice(text.buffer());
        text.consume(text.buffer().len());
    }
    let mut header = None;
    let may_be_json = options.separator.is_none() && options.header_line.is_none();
    let first = head.trim_ascii_start().first().copied();
    // A title such as `[Report]` is no array, and JSON has no NUL bytes.
    let is_other =
        matches!(head.trim_ascii_start(), [b'[', b'a'..=b'z' | b'A'..=b'Z', ..] | [_, 0, ..]);
    let is_json = may_be_json && !is_other && matches!(first, Some(b'{' | b'['));
    if (first.is_some() || options.header_line.is_some()) && !is_json {
        text.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut head)?;
        match find_header(&head, expected, encoding) {
            Ok(found) => header = Some(found),
            // Its first lines are bad ones, and are reported as such.
            Err(_) if may_be_json && head.windows(3).any(|bytes| bytes == b"\n{\"") => {}
            Err(reason) => return Err(invalid(reason)),
        }
    }
    let has_preamble = header.as_ref().is_some_and(|header| header.follows_text);
    let mut text = Cursor::new(head).chain(text);
    let mut notes = Vec::new();
    if options.header_line.is_none()
        && let (Some(header), Some(key)) = (&header, expected.column)
    {
        notes.extend(header.doubt(key));
    }
    let spelling = header.as_ref().and_then(|header| header.spelling.clone());
    let records: Box<dyn Records> =
        match (header.zip(spelling.as_deref().or(expected.column)), first) {
            (Some((Candidate { separator, line, .. }, key)), _) => {
                if has_preamble {
                    notes.push(format!(
                        "the header is in line {line}, and the lines above it are skipped; \
                     --header-line overrides this"
                    ));
                }
                skip_lines(&mut text, line - 1)?;
                let rows = Rows::new(text, separator, options.quoting, skipped + line);
                Box::new(Table::open(rows, key, options, encoding, &mut notes)?)
            }
            (None, Some(b'[')) => Box::new(Elements::new(text, expected.bytes_max)?),
            (None, _) => Box::new(Lines::new(text, expected.bytes_max)),
        };
    Ok(Opened { records, encoding, spelling, notes })
}

/// The header of the table that begins with `head`, or else what the file is.
fn find_header(
    head: &[u8],
    expected: Expected<'_>,
    encoding: &'static Encoding,
) -> Result<Candidate, String> {
    if head.get(257..262) == Some(b"ustar") && head.contains(&0) {
        return Err("this is a tar archive: unpack it".to_owned());
    }
    let found = match expected.column {
        Some(column) => header::find(head, column, expected.table, encoding),
        None => {
            Err("this is not JSON, so it is not an export; `atoll load` accepts CSV and TSV"
                .to_owned())
        }
    };
    found.map_err(|reason| {
        let start = head.trim_ascii_start();
        match FOREIGN_TEXT.iter().find(|(first, _)| start.starts_with(first)) {
            // A preamble may begin like one of these formats.
            _ if reason.contains("--header-line") && !head.contains(&0) => reason,
            Some((_, what)) => format!("this is {what}, not JSON, CSV or TSV"),
            None if start.starts_with(b"```") => "this is Markdown: remove its fences".to_owned(),
            None if head.contains(&0) => BINARY.to_owned(),
            None => reason,
        }
    })
}

/// The text of a file, and its original encoding.
fn unpack(
    mut input: Box<dyn Read>,
    named: Option<&'static Encoding>,
    packed_max: usize,
) -> io::Result<(Text, &'static Encoding)> {
    let mut mark = Vec::with_capacity(MARK_BYTES);
    input.as_mut().take(MARK_BYTES as u64).read_to_end(&mut mark)?;
    if let Some((_, what)) = FOREIGN.iter().find(|(first, _)| mark.starts_with(first)) {
        return Err(invalid(format!("this is {what}")));
    }
    if mark.starts_with(b"\x1f\x8b") {
        let too_often = || invalid("this is compressed more than once");
        let left = packed_max.checked_sub(1).ok_or_else(too_often)?;
        return unpack(Box::new(MultiGzDecoder::new(Cursor::new(mark).chain(input))), named, left);
    }
    let (encoding, bom_bytes) = Encoding::for_bom(&mark).unwrap_or((named.unwrap_or(UTF_8), 0));
    mark.drain(..bom_bytes);
    Ok((decode(Cursor::new(mark).chain(input), encoding), encoding))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;
    use crate::load::line::tests::transcript;

    const TABLE: TableOptions = TableOptions {
        separator: None,
        header_line: None,
        quoting: None,
        pad_rows: false,
        all_rows: false,
    };
    const LOAD: Expected<'_> =
        Expected { bytes_max: 999, encoding: None, column: Some("id"), table: TABLE };

    fn packed(text: &[u8]) -> Vec<u8> {
        let mut packer = GzEncoder::new(Vec::new(), Compression::default());
        packer.write_all(text).unwrap();
        packer.finish().unwrap()
    }

    fn utf16(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    /// The records that are not blank, without their numbers.
    fn read(bytes: Vec<u8>, expected: Expected<'_>) -> Vec<String> {
        let mut opened = recognize(Cursor::new(bytes), expected).unwrap();
        let records = transcript(opened.records.as_mut());
        let texts = records.iter().map(|record| record.split_once(' ').unwrap().1.to_owned());
        texts.filter(|text| text != "blank" && !text.starts_with("header")).collect()
    }

    #[test]
    fn every_form_of_a_file_has_the_same_records() {
        let records = [r#"{"id":"007","city":"Köln, \"Dom\""}"#, r#"{"id":"8","city":""}"#];
        let texts = [
            records.join("\n"),
            format!("\n [{}]\n\n", records.join(",\n")),
            "id,city\n007,\"Köln, \"\"Dom\"\"\"\n8,".to_owned(),
            "sep=;\r\nid;city\r\n007;\"Köln, \"\"Dom\"\"\"\r\n8;\r\n;\r\n\r\n".to_owned(),
            "Cities\t\r\t\rid\tcity\r007\tKöln, \"Dom\"\r\r8\t\r".to_owned(),
            "\"id\"|\"city\"\n\"007\"|\"Köln, \"\"Dom\"\"\"\n\u{feff}\"id\"|\"city\"\n8|\"\""
                .to_owned(),
        ];
        let windows = Expected { encoding: Some(encoding_rs::WINDOWS_1252), ..LOAD };
        let wide = Expected { encoding: Some(encoding_rs::UTF_16LE), ..LOAD };
        for text in texts {
            let marked = format!("\u{feff}{text}");
            let twice = packed(&packed(marked.as_bytes()));
            for bytes in [text.clone().into(), utf16(&marked), twice] {
                assert_eq!(read(bytes, LOAD), records, "{text}");
            }
            assert_eq!(read(utf16(&text), wide), records, "{text}");
            assert_eq!(read(marked.into(), windows), records, "the mark knows better: {text}");
            let (bytes, _, has_gaps) = encoding_rs::WINDOWS_1252.encode(&text);
            if !has_gaps {
                assert_eq!(read(packed(&bytes), windows), records, "{text}");
            }
        }
    }

    #[test]
    fn the_first_line_does_not_decide_alone() {
        assert_eq!(read("log\n{\"id\":1}".into(), LOAD), ["log", "{\"id\":1}"]);
        let forced = Expected { table: TableOptions { separator: Some(b':'), ..TABLE }, ..LOAD };
        assert_eq!(read("[x]:id\n1:2".into(), forced), [r#"{"[x]":"1","id":"2"}"#]);
    }

    #[test]
    fn unsupported_formats_are_named() {
        let tar = [&b"a.csv"[..], &[0; 252], b"ustar"].concat();
        let import = Expected { column: None, ..LOAD };
        let rows = [
            (b"PK\x03\x04...".to_vec(), LOAD, "spreadsheet"),
            (packed(&packed(&packed(b"{}"))), LOAD, "more than once"),
            (packed(&tar), LOAD, "tar archive"),
            (b"<?xml version=\"1.0\"?>".to_vec(), LOAD, "XML"),
            (b"\x89PNG\r\n\x1a\n\0".to_vec(), LOAD, "binary"),
            (utf16("id,city\n1,Bonn"), LOAD, "--encoding utf-16le"),
            (utf16("{\"id\":\"Köln\"}"), LOAD, "--encoding utf-16le"),
            (utf16("[{}]"), import, "--encoding utf-16le"),
            (b"\0{\0}".to_vec(), import, "utf-16be"),
            (b"id;Stra\xdfe\n1;a".to_vec(), LOAD, "--encoding"),
            (b"key,value\na,b".to_vec(), import, "atoll load"),
        ];
        for (bytes, expected, name) in rows {
            let Err(error) = recognize(Cursor::new(bytes), expected) else { panic!("{name}") };
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}
