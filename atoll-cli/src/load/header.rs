//! Finds the header of a table, and with it the separator, and names the columns.
//!
//! The header is the first row that has the key's column and is wider than all rows above it, or
//! else follows an empty line. If another row could be the header as well, the user has to choose.
//! A row that has the column exactly once in another letter case counts too, unless it looks like
//! data or a preamble, or stands below a header with the exact name.

use std::collections::HashSet;

use csv::ByteRecord;
use encoding_rs::Encoding;

use super::args::TableOptions;
use super::line::{BYTE_ORDER_MARK, LineError, names_text};
use super::rows::Rows;

/// Separators that are recognised.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Lines below a supposed header in which the true one is looked for. Preambles are short.
const PREAMBLE_LINES_MAX: u64 = 20;

/// Rows with the key's name that are kept for each separator. This bounds the memory.
const CANDIDATES_MAX: usize = 100;

/// Rows from which an error message picks the likely header.
const SAMPLE_ROWS: usize = 10;

/// A row at the beginning of a file that may be the header.
#[derive(Debug, Clone, Default)]
pub(super) struct Candidate {
    pub(super) separator: u8,
    /// Its line, counted from the beginning of the searched bytes.
    pub(super) line: u64,
    /// True if there are rows above it.
    pub(super) follows_text: bool,
    /// The key's column as this header spells it, if that differs from the option.
    pub(super) spelling: Option<String>,
    cells: ByteRecord,
    /// Cells that are not empty.
    width: usize,
    is_widest: bool,
    follows_gap: bool,
    /// True if it has the shape of the last row above it, and may belong to the same table.
    continues_table: bool,
    has_open_quote: bool,
    /// True if a cell differs only in its digits from the cell below, as `A1001` and `A1002` do.
    resembles_next: bool,
}

impl Candidate {
    fn position(&self, key: &str) -> Option<usize> {
        self.cells.iter().position(|cell| name(cell) == key.as_bytes())
    }

    /// The names that equal `key` in any letter case.
    fn spellings(&self, key: &str) -> Vec<String> {
        let key = key.to_lowercase();
        let names = self.cells.iter().filter_map(|cell| str::from_utf8(name(cell)).ok());
        names.filter(|name| name.to_lowercase() == key).map(str::to_owned).collect()
    }

    /// False for a label with its value, for a further row of a table, and for numbers that are
    /// hardly names. There, a cell such as the country code `ID` is data.
    fn looks_like_names(&self, key: &str) -> bool {
        !(self.is_labeled()
            || self.continues_table
            || self.has_values(key)
            || (self.follows_text && has_number(&self.cells)))
    }

    /// True for a number or date before the column `key`, and for a decimal fraction anywhere.
    /// Years and dates after that column are common names.
    fn has_values(&self, key: &str) -> bool {
        let is_fraction =
            |text: &[u8]| is_number(text) && text.split(|byte| b".,".contains(byte)).count() == 2;
        let names = || self.cells.iter().map(name);
        names().take_while(|text| !is_same_name(text, key.as_bytes())).any(is_number)
            || names().any(is_fraction)
    }

    /// A warning if this header may be a row of data.
    pub(super) fn doubt(&self, key: &str) -> Option<String> {
        let reason = match &self.spelling {
            Some(spelling) => format!("it has {spelling:?} instead of {key:?}"),
            None if self.has_values(key) || is_number(key.as_bytes()) => {
                "it has numbers".to_owned()
            }
            None if self.resembles_next => "it resembles the next row".to_owned(),
            None => return None,
        };
        let line = self.line;
        Some(format!(
            "line {line} is used as the header, although {reason}; if it is data, add a header \
             line, or else confirm it with --header-line {line}"
        ))
    }

    /// Fails if one of the `rows` with the column `key` may be the header instead.
    fn check_is_only_header(&self, rows: &[Self], key: &str) -> Result<(), String> {
        match rows.iter().find(|later| self.may_precede(later, key)) {
            None => Ok(()),
            Some(Self { line, .. }) => Err(format!(
                "lines {} and {line} both have {key:?}, and either may be the header: choose one \
                 with --header-line",
                self.line
            )),
        }
    }

    /// True if this may be a line of a preamble that mentions the key, and `later` the header.
    fn may_precede(&self, later: &Self, key: &str) -> bool {
        let is_near = (self.line + 1..=self.line + PREAMBLE_LINES_MAX).contains(&later.line);
        // An unnamed first column, such as the index of pandas, counts as a column.
        let is_wider = later.separator == self.separator
            && named_width(&later.cells) > named_width(&self.cells);
        let has_names = !has_number(&later.cells);
        let differs = later.position(key) != self.position(key) || has_number(&self.cells);
        is_near
            && later.width > 1
            && !is_same_header(&self.cells, &later.cells)
            && if self.is_labeled() {
                has_names || is_wider || later.follows_gap
            } else {
                has_names && (is_wider || (later.follows_gap && differs))
            }
    }

    /// True for pairs of a label and a value, such as `Sorted by:,id`.
    fn is_labeled(&self) -> bool {
        let filled = self.cells.iter().filter(|cell| !name(cell).is_empty());
        filled.map(is_label).collect::<Vec<_>>().chunks(2).all(|pair| pair == [true, false])
    }
}

/// Finds the header in the first bytes of a file. With `--header-line` they begin at that line.
/// The error is the reason why they are no table with the column `key`.
pub(super) fn find(
    head: &[u8],
    key: &str,
    options: TableOptions,
    encoding: &'static Encoding,
) -> Result<Candidate, String> {
    let separators = options.separator.as_ref().map_or(&SEPARATORS[..], std::slice::from_ref);
    let is_given = options.header_line.is_some();
    let rows = |separator: &u8| {
        candidates(head, *separator, options).take(if is_given { 1 } else { usize::MAX })
    };
    let rows_with = |key: &str| -> Vec<Candidate> {
        let has_key = |row: &Candidate| {
            row.position(key).is_some()
                || (is_given && columns(&row.cells).0.iter().any(|it| it == key))
        };
        separators.iter().flat_map(|it| rows(it).filter(has_key).take(CANDIDATES_MAX)).collect()
    };
    let may_be_header = |row: &Candidate| is_given || row.is_widest || row.follows_gap;
    // With a wrong separator, a lone cell may look like the header of one column.
    let rank = |row: &Candidate| (row.width == 1, !row.is_widest, row.line, !row.width);
    let found = rows_with(key);
    let exact = found.iter().filter(|row| may_be_header(row)).min_by_key(|row| rank(row));
    let is_above = |row: &Candidate| {
        exact.is_none_or(|exact| row.width > 1 && row.line < exact.line && rank(row) < rank(exact))
    };
    let others = separators.iter().flat_map(rows).filter(|row| may_be_header(row) && is_above(row));
    let others = others.filter(|row| is_given || row.looks_like_names(key));
    if let Some(other) = others.filter(|row| !row.spellings(key).is_empty()).min_by_key(rank)
        && let [spelling] = other.spellings(key).as_slice()
    {
        other.check_is_only_header(&found, key)?;
        other.check_is_only_header(&rows_with(spelling), spelling)?;
        return Ok(Candidate { spelling: Some(spelling.clone()), ..other });
    }
    if let Some(exact) = exact {
        exact.check_is_only_header(&found, key)?;
        let mut below = candidates(head, exact.separator, options);
        let next = below.find(|row| row.line > exact.line && row.width > 0);
        let resembles_next = next.is_some_and(|next| has_same_pattern(&exact.cells, &next.cells));
        return Ok(Candidate { resembles_next, ..exact.clone() });
    }
    let samples: Vec<Vec<_>> =
        separators.iter().map(|separator| rows(separator).take(SAMPLE_ROWS).collect()).collect();
    let mention = found.iter().map(|row| row.line).min();
    Err(why_not(&samples, key, mention, options.header_line, encoding))
}

fn candidates(
    head: &[u8],
    separator: u8,
    options: TableOptions,
) -> impl Iterator<Item = Candidate> {
    let mut rows = Rows::new(head, separator, options.quoting, 1);
    let (mut widest, mut last_filled) = (0, 0);
    // The number of cells in the last row that is not empty, unless it has labels.
    let mut cells_above: Option<usize> = None;
    std::iter::from_fn(move || {
        let line = rows.advance().ok()??;
        let width = rows.cells.iter().filter(|cell| !name(cell).is_empty()).count();
        let row = Candidate {
            separator,
            line,
            follows_text: last_filled > 0,
            spelling: None,
            // A clone would be as large as the longest row so far.
            cells: rows.cells.iter().collect(),
            width,
            is_widest: width > widest,
            follows_gap: line > last_filled + 1,
            continues_table: (2..=widest).contains(&width) && cells_above == Some(rows.cells.len()),
            has_open_quote: rows.last_line() > line && !rows.is_well_quoted(),
            resembles_next: false,
        };
        widest = widest.max(width);
        if width > 0 {
            last_filled = rows.last_line();
            cells_above = (!row.is_labeled()).then_some(row.cells.len());
        }
        Some(row)
    })
}

/// Explains why no header was found. `samples` has the first rows as each separator splits them,
/// and `mention` is the first line with a cell `key`.
fn why_not(
    samples: &[Vec<Candidate>],
    key: &str,
    mention: Option<u64>,
    header_line: Option<u64>,
    encoding: &'static Encoding,
) -> String {
    // The likely header is the first row of the usual length. Titles and broken rows have others.
    let alike = |rows: &[Candidate], row: &Candidate| {
        rows.iter().filter(|other| other.cells.len() == row.cells.len()).count()
    };
    let rated = samples.iter().flat_map(|rows| rows.iter().map(|row| (alike(rows, row), row)));
    let likely = rated.min_by_key(|(alike, row)| (row.width < 2, !*alike, !row.cells.len()));
    let header = likely.map(|(_, row)| row.clone()).unwrap_or_default();
    if str::from_utf8(header.cells.as_slice()).is_err() {
        return LineError::Encoding(encoding).to_string();
    }
    let names: Vec<_> =
        header.cells.iter().map(|cell| String::from_utf8_lossy(name(cell))).collect();
    let mut options: Vec<_> =
        header.spellings(key).iter().map(|name| format!("--key '{name}'")).collect();
    options.dedup();
    let similar =
        if options.is_empty() { String::new() } else { format!("; use {}", options.join(" or ")) };
    let names = names_text(&names);
    let is_spaced_ruler = |row: &Candidate| {
        let text = row.cells.as_slice();
        text.iter().all(|byte| b"- ".contains(byte)) && text.windows(4).any(|it| it == b"- --")
    };
    let open_quotes = samples.iter().map(|rows| rows.iter().find(|row| row.has_open_quote));
    let open_quote = open_quotes.collect::<Option<Vec<_>>>().map(|rows| rows[0].line);
    match (header_line, mention, open_quote) {
        (Some(line), ..) => format!("line {line} has no column {key:?}; it has {names}{similar}"),
        (_, Some(line), _) => format!(
            "line {line} has {key:?}, but the lines above it look like rows of a table with the \
             columns {names}; if line {line} is the header, use --header-line {line}"
        ),
        (.., Some(line)) if header.width < 2 => format!(
            "a quote in line {line} is not closed; if the header is below it, specify its line \
             with --header-line"
        ),
        _ if samples[0].iter().any(|row| row.cells.len() == 1 && is_spaced_ruler(row)) => {
            "only spaces separate the columns of this table; export it with a separator, as in \
             `sqlcmd -s,`"
                .to_owned()
        }
        _ if header.width < 2 => format!(
            "this is neither JSON nor a table (CSV, TSV) with a column {key:?}; it begins with \
             {names}{similar}; --separator sets a custom separator"
        ),
        _ if similar.is_empty() || header.has_values(key) => format!(
            "this is a table (CSV, TSV), but its header has no column {key:?}; its columns: \
             {names}; if that is data, add a header line that names the columns; \
             --header-line selects the header"
        ),
        _ => format!(
            "this is a table (CSV, TSV), but its header has no column {key:?}; its columns: \
             {names}{similar}"
        ),
    }
}

/// A distinct field name for each cell of a header, and the names that were made for duplicates.
pub(super) fn columns(header: &ByteRecord) -> (Vec<String>, Vec<String>) {
    let written: Vec<_> = header.iter().map(|cell| String::from_utf8_lossy(name(cell))).collect();
    let reserved: HashSet<&str> = written.iter().map(AsRef::as_ref).collect();
    let (mut seen, mut names, mut renamed) = (HashSet::new(), Vec::new(), Vec::new());
    for (name, place) in written.iter().zip(1..) {
        if !name.is_empty() && seen.insert(name) {
            names.push(name.to_string());
            continue;
        }
        let mut made = match name.as_ref() {
            "" => format!("column {place}"),
            _ => format!("{name} (column {place})"),
        };
        while reserved.contains(made.as_str()) {
            made.push('_');
        }
        if !name.is_empty() {
            renamed.push(made.clone());
        }
        names.push(made);
    }
    (names, renamed)
}

/// The number of cells up to the last one that has a name.
pub(super) fn named_width(row: &ByteRecord) -> usize {
    row.len() - row.iter().rev().take_while(|cell| name(cell).is_empty()).count()
}

/// True if both rows have the same names in the same order, in upper or lower case.
pub(super) fn is_same_header(one: &ByteRecord, other: &ByteRecord) -> bool {
    one.iter().zip(other).all(|(one, other)| is_same_name(name(one), name(other)))
        && named_width(one) == named_width(other)
}

/// True if two names differ at most in their letter case.
pub(super) fn is_same_name(one: &[u8], other: &[u8]) -> bool {
    if one.is_ascii() || other.is_ascii() {
        return one.eq_ignore_ascii_case(other);
    }
    match (str::from_utf8(one), str::from_utf8(other)) {
        (Ok(one), Ok(other)) => one.to_lowercase() == other.to_lowercase(),
        _ => one == other,
    }
}

/// The names in a row, in lower case.
pub(super) fn name_set(row: &ByteRecord) -> HashSet<Vec<u8>> {
    row.iter().map(name).filter(|it| !it.is_empty()).map(<[u8]>::to_ascii_lowercase).collect()
}

/// True if most names of the shorter row, and at least two, are also in the other one.
pub(super) fn is_similar(one: &ByteRecord, other: &ByteRecord) -> bool {
    let (one, other) = (name_set(one), name_set(other));
    let shared = one.intersection(&other).count();
    shared > 1 && 2 * shared > one.len().min(other.len())
}

/// True if the line `text` resembles `header` when it is split at another separator than `own`.
pub(super) fn has_other_separator(header: &ByteRecord, text: &[u8], own: u8) -> bool {
    SEPARATORS.iter().filter(|it| **it != own && text.contains(it)).any(|separator| {
        let mut rows = Rows::new(text, *separator, None, 1);
        rows.advance().is_ok() && is_similar(header, &rows.cells)
    })
}

/// True if two different rows have a column whose cells have digits in the same places, and are
/// otherwise equal.
fn has_same_pattern(one: &ByteRecord, other: &ByteRecord) -> bool {
    let shape = |cell: &[u8]| -> Vec<u8> {
        name(cell).iter().map(|byte| if byte.is_ascii_digit() { b'0' } else { *byte }).collect()
    };
    let mut shapes = one.iter().map(shape).zip(other.iter().map(shape));
    !is_same_header(one, other) && shapes.any(|(one, other)| one == other && one.contains(&b'0'))
}

/// True for a number, a date or a time.
fn is_number(text: &[u8]) -> bool {
    text.first().is_some_and(u8::is_ascii_digit)
        && text.iter().all(|byte| b"0123456789.,:/- ".contains(byte))
}

/// True if a cell begins with a digit, which is common in data and rare in headers.
pub(super) fn has_number(row: &ByteRecord) -> bool {
    row.iter().any(|cell| name(cell).first().is_some_and(u8::is_ascii_digit))
}

/// True if a cell ends with a colon, which is common in preambles.
pub(super) fn is_label(cell: &[u8]) -> bool {
    name(cell).ends_with(b":")
}

/// The name in a cell of a header.
pub(super) fn name(cell: &[u8]) -> &[u8] {
    let Some(rest) = cell.strip_prefix(BYTE_ORDER_MARK) else { return cell.trim_ascii() };
    // After a byte-order mark the parser treats quotes as text.
    rest.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(rest)
}
