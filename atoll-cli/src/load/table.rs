//! The rows of a CSV or TSV file, each as a JSON object of strings.
//!
//! Types are not inferred: `007` and `1,5` remain strings. An ambiguous row is either rejected, or
//! produces a warning with the option that selects the other interpretation.
//!
//! A row is a second header, which stops the load, if all of these hold:
//! 1. It shares at least two names with the first header, and more than half of the shorter one's.
//! 2. It uses another delimiter, or has the key's column and no cell that starts with a digit.
//! 3. If it is a complete row, it is a reordering of the header, or follows keys without letters.
//!
//! Rows that look like a total or a title are stored with a warning.

#[cfg(test)]
mod tests;

use std::io::{self, Read};

use csv::ByteRecord;
use dynamo_core::limits::VALUE_BYTES_MAX;
use encoding_rs::Encoding;
use serde::Serializer;

use super::args::{Quoting, TableOptions};
use super::header::{
    columns, has_number, has_other_separator, is_label, is_same_header, is_same_name, is_similar,
    name, name_set, named_width,
};
use super::line::{Line, LineError, Next, Records, Warning, invalid, names_text};
use super::rows::Rows;

/// Characters of the lines that database shells and Markdown draw around a table.
const RULER_BYTES: &[u8] = b"-=_`+:| ";

/// Keys that spreadsheets give to a row of sums.
const TOTALS: [&str; 5] = ["total", "total:", "totals", "subtotal", "grand total"];

/// The kind of line below a header. It tells which program has written the table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ruler {
    Absent,
    Markdown,
    /// The aligned format of psql, with so many characters in a line.
    Psql(usize),
    Other,
}

/// The rows below a header. Each has the number of the line that it begins on.
pub(super) struct Table<R> {
    rows: Rows<R>,
    options: TableOptions,
    encoding: &'static Encoding,
    header: ByteRecord,
    /// The field name for each cell of the header.
    columns: Vec<String>,
    /// Columns up to the last named one. Every row has them.
    width: usize,
    key_column: usize,
    /// True if blanks align the cells, and so are no part of unquoted ones.
    is_padded: bool,
    /// True for an unquoted header with tabs or `|`: its writer may not know quoting.
    may_be_unquoted: bool,
    /// The ruler that follows the header. `None` before the first row.
    ruler: Option<Ruler>,
    /// True if the last row goes on in the next line.
    is_continued: bool,
    /// The last line that was not empty.
    last_filled: u64,
    /// True if the last stored row had an empty cell.
    was_sparse: bool,
    /// Whether a stored key had letters. `None` before the first key.
    had_letters: Option<bool>,
    warnings: Vec<Warning>,
}

impl<R: Read> Table<R> {
    /// Reads the header, which is the first of `rows` and has the column `key`. Adds what the user
    /// should know about it to `notes`.
    pub(super) fn open(
        mut rows: Rows<R>,
        key: &str,
        options: TableOptions,
        encoding: &'static Encoding,
        notes: &mut Vec<String>,
    ) -> io::Result<Self> {
        let line = rows.advance()?.expect("the header was found in these bytes");
        let refused = |error| invalid(format!("the header in line {line}: {error}"));
        let header = rows.cells.clone();
        if header.iter().any(|cell| str::from_utf8(cell).is_err()) {
            return Err(refused(LineError::Encoding(encoding)));
        }
        let (columns, renamed) = columns(&header);
        if !renamed.is_empty() {
            let renamed = names_text(&renamed);
            notes.push(format!("the header repeats names; the later columns are called {renamed}"));
        }
        let key_column = columns.iter().position(|name| name == key);
        let key_column = key_column.ok_or_else(|| refused(LineError::Quote))?;
        let width = named_width(&header).max(key_column + 1);
        let mut table = Self {
            is_padded: width > 1
                && header.iter().take(width).skip(1).all(|it| it.starts_with(b" ")),
            may_be_unquoted: b"\t|".contains(&rows.separator) && !rows.text.contains(&b'"'),
            last_filled: rows.last_line(),
            rows,
            options,
            encoding,
            header,
            columns,
            width,
            key_column,
            ruler: None,
            is_continued: false,
            was_sparse: false,
            had_letters: None,
            warnings: Vec::new(),
        };
        if table.rows.last_line() > line {
            table.check_quotes().map_err(refused)?;
            notes.extend(table.warnings.drain(..).map(|warning| format!("line {line}: {warning}")));
        }
        Ok(table)
    }

    /// Checks that the quotes of the current row are quoting, and not characters of its text.
    fn check_quotes(&mut self) -> Result<(), LineError> {
        if !self.rows.is_well_quoted() {
            return Err(LineError::Quote);
        }
        if self.options.quoting.is_some() || !self.rows.text.contains(&b'"') {
            return Ok(());
        }
        let separator = self.rows.separator;
        let least =
            if self.options.pad_rows { self.width.min(self.key_column + 2) } else { self.width };
        let is_row = |line: &[u8]| {
            let cells: Vec<_> = line.split(|byte| *byte == separator).collect();
            (least..=self.header.len() + 1).contains(&cells.len())
                && cells.iter().skip(self.header.len()).all(|cell| cell.is_empty())
                && !cells[self.key_column].is_empty()
        };
        // Two stray quotes enclose the rows between them. Text often has commas, but seldom tabs.
        let lines: Vec<bool> = self.rows.lines().map(is_row).collect();
        let rows = lines.iter().filter(|is_row| **is_row).count();
        if separator == b'\t' && rows > 1 && rows == lines.len() {
            return Err(LineError::EnclosedRows);
        }
        if (separator == b'\t' && lines[1..].contains(&true))
            || (rows > 1 && 2 * rows >= lines.len())
        {
            self.warnings.push(Warning::EnclosedRows);
        }
        let is_needlessly_quoted =
            |cell: &[u8]| matches!(cell, [b'"', text @ .., b'"'] if !text.contains(&b'"'));
        let cells = || self.rows.lines().flat_map(|line| line.split(|byte| *byte == separator));
        // Programs that draw rulers never quote.
        if (self.may_be_unquoted && cells().any(is_needlessly_quoted))
            || (self.has_ruler() && cells().any(|cell| cell.starts_with(b"\"")))
        {
            self.warnings.push(Warning::QuotesRemoved);
        }
        Ok(())
    }

    fn has_ruler(&self) -> bool {
        self.ruler.is_some_and(|ruler| ruler != Ruler::Absent)
    }

    /// True if the current line is a part of a row. Where a cell goes on in the next line, psql
    /// writes `+` or `.` in place of the blank that ends the cell.
    fn is_fragment(&mut self) -> bool {
        let Some(Ruler::Psql(width)) = self.ruler else { return false };
        let text = String::from_utf8_lossy(&self.rows.text);
        let has_mark = |text: &str| text.ends_with(['+', '.']);
        let goes_on = self.rows.cells.len() == self.header.len()
            && (text.rsplit('|').skip(1).any(has_mark)
                || (has_mark(&text) && display_width(&text) == width));
        std::mem::replace(&mut self.is_continued, goes_on) || goes_on
    }

    /// True if the current row is a ruler, or a count such as `(3 rows)`, and is to be skipped.
    fn skips_ruler(&mut self) -> bool {
        let (text, separator) = (self.rows.text.trim_ascii(), self.rows.separator);
        let is_ruler = text.iter().all(|byte| *byte == separator || RULER_BYTES.contains(byte))
            && text.iter().any(|byte| b"-=_`".contains(byte));
        // Short runs such as `==` or `--` are common in data, unless they underline every name.
        let mut pairs = self.rows.cells.iter().zip(&self.header);
        let underlines = pairs.all(|(cell, above)| cell.len() >= name(above).len());
        let has_run = is_ruler && text.windows(3).any(|three| matches!(three, b"---" | b"==="));
        let is_long = has_run || (is_ruler && underlines && text.windows(2).any(|it| it == b"--"));
        let is_count = self.rows.cells.len() == 1 && is_row_count(text);
        let is_drawn = match self.ruler {
            _ if self.rows.cells.len() < self.width => is_ruler || is_count,
            None => is_long || (is_ruler && separator == b'|' && text.contains(&b'-')),
            Some(Ruler::Markdown) => has_run,
            Some(ruler) => ruler != Ruler::Absent && (is_long || is_count),
        };
        if self.ruler.is_none() {
            let has = |bytes: &[u8]| text.iter().any(|byte| bytes.contains(byte));
            let is_centered = self.header.iter().any(|cell| matches!(cell, [b' ', .., b' ']));
            self.ruler = Some(match text {
                _ if !is_drawn => Ruler::Absent,
                [b'|', ..] => Ruler::Markdown,
                _ if has(b"|") && has(b": ") => Ruler::Markdown,
                _ if is_centered && (has(b"+") || self.width == 1) => Ruler::Psql(text.len()),
                _ => Ruler::Other,
            });
            self.is_padded |= is_drawn && self.header.iter().any(|cell| cell.trim_ascii() != cell);
        }
        if is_ruler || is_count {
            self.warnings.push(if is_drawn { Warning::RulerSkipped } else { Warning::RulerStored });
        }
        is_drawn
    }

    /// True if the current row repeats the header, and is to be skipped. A different header is an
    /// error of the whole file, because all rows below it would get wrong fields or keys.
    fn skips_header(&mut self, number: u64) -> io::Result<bool> {
        let cells = &self.rows.cells;
        let key = self.columns[self.key_column].as_bytes();
        if self.width > 1 && is_same_header(&self.header, cells) {
            self.warnings.push(Warning::HeaderSkipped);
            self.warnings
                .extend(std::mem::take(&mut self.was_sparse).then_some(Warning::TitleStored));
            return Ok(true);
        }
        if !cells.iter().any(|cell| is_same_name(name(cell), key)) {
            return Ok(false);
        }
        let is_similar = is_similar(&self.header, cells);
        // A complete row with text of its own may be data, unless the keys above it are numbers.
        let may_be_data = (self.width..=self.header.len()).contains(&cells.len())
            && name_set(cells) != name_set(&self.header)
            && self.had_letters != Some(false);
        if is_similar && !may_be_data && (!has_number(cells) || has_number(&self.header)) {
            return Err(second_header(number, "other columns, or another order", "--all-rows"));
        }
        let may_be_header = is_similar || !has_number(cells) || self.header.iter().any(is_label);
        self.warnings.extend(may_be_header.then_some(Warning::HeaderStored));
        Ok(false)
    }

    /// The cells of the current row: at least one for each named column.
    fn cells(&self, follows_gap: bool) -> Result<Vec<&str>, LineError> {
        let cells = self.rows.quoted_cells().map(|(cell, is_quoted)| {
            let text = str::from_utf8(cell).map_err(|_| LineError::Encoding(self.encoding))?;
            if is_quoted || !self.is_padded {
                return Ok(text);
            }
            let has_quote = text.starts_with(' ') && text.trim_start().starts_with('"');
            if has_quote && self.options.quoting != Some(Quoting::None) {
                return Err(LineError::BlankBeforeQuote);
            }
            Ok(text.trim())
        });
        let mut cells = cells.collect::<Result<Vec<_>, _>>()?;
        let (count, wanted) = (cells.len(), self.header.len());
        if count < self.width && follows_gap && !self.options.all_rows {
            return Err(LineError::Footer);
        }
        if count < self.width && !self.options.pad_rows {
            return Err(LineError::FewCells(count, self.width));
        }
        if count > wanted && cells[self.width..].iter().any(|cell| !cell.trim().is_empty()) {
            return Err(LineError::ManyCells(count, wanted));
        }
        cells.resize(count.max(self.width), "");
        Ok(cells)
    }

    /// The current row as JSON.
    fn object(&mut self, follows_gap: bool) -> Result<Vec<u8>, LineError> {
        if self.ruler == Some(Ruler::Markdown) {
            self.rows.unescape_bars();
        }
        let cells = self.cells(follows_gap)?;
        // The left border of a drawn table is no column.
        let has_border = self.has_ruler() && self.rows.text.starts_with(b"|");
        let is_field = |(at, (_, cell)): &(usize, (&String, &&str))| {
            let is_border = has_border && *at == 0 && name(&self.header[0]).is_empty();
            (*at < self.width && !is_border) || !cell.trim().is_empty()
        };
        let fields = self.columns.iter().zip(&cells).enumerate().filter(is_field);
        let mut json = Vec::new();
        let written = serde_json::Serializer::new(&mut json).collect_map(fields.map(|(_, it)| it));
        written.map_err(|error| LineError::Json(error.to_string()))?;
        let key = cells[self.key_column].trim();
        let is_total =
            !self.options.all_rows && TOTALS.iter().any(|it| key.eq_ignore_ascii_case(it));
        let has_letters = key.contains(char::is_alphabetic);
        let is_unlike = has_letters && self.had_letters == Some(false) && !self.options.all_rows;
        let mut named = self.header.iter().zip(&cells).filter(|(it, _)| !name(it).is_empty());
        let is_sparse = named.any(|(_, cell)| cell.is_empty());
        let is_trimmed = cells.iter().zip(&self.rows.cells).any(|(it, raw)| it.len() < raw.len());
        let doubts = [
            (is_trimmed, Warning::Trimmed),
            (self.rows.cells.len() < self.width, Warning::Padded),
            (is_unlike && !is_total, Warning::KeyUnlike),
            (cells.len() > self.header.len(), Warning::ExtraCells),
            (
                cells[self.width..].iter().any(|cell| !cell.trim().is_empty()),
                Warning::UnnamedColumn,
            ),
            (is_total, Warning::TotalStored),
        ];
        self.was_sparse = is_sparse;
        self.had_letters = Some(has_letters || self.had_letters == Some(true));
        self.warnings.extend(doubts.into_iter().filter_map(|(is, warning)| is.then_some(warning)));
        if json.len() > VALUE_BYTES_MAX { Err(LineError::TooLong) } else { Ok(json) }
    }

    /// The refusal of the current row. It names all lines that are lost with it.
    fn refuse(&self, number: u64, error: LineError) -> Next {
        let last = self.rows.last_line();
        Next::Bad(
            number,
            if last > number { LineError::Spanning(error.into(), last) } else { error },
        )
    }
}

/// The columns that `text` takes in a terminal.
fn display_width(text: &str) -> usize {
    comfy_table::Table::new().add_row([text]).column_max_content_widths()[0].into()
}

/// True for `(3 rows)` in any language, and for `3 rows in set (0.01 sec)`.
fn is_row_count(text: &[u8]) -> bool {
    let (text, end) = text.strip_prefix(b"(").map_or((text, " sec)"), |rest| (rest, ")"));
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    digits > 0 && text[digits..].starts_with(b" ") && text.ends_with(end.as_bytes())
}

fn second_header(number: u64, difference: &str, as_data: &str) -> io::Error {
    invalid(format!(
        "a second header in line {number} has {difference}; load the rows below it with \
         --header-line {number}, or if it is data, with {as_data} --start-line {number}"
    ))
}

impl<R: Read> Records for Table<R> {
    fn next_record(&mut self) -> io::Result<Next> {
        self.warnings.clear();
        let Some(number) = self.rows.advance()? else { return Ok(Next::End) };
        let follows_gap = number > self.last_filled + 1;
        let is_blank = self.rows.cells.as_slice().trim_ascii().is_empty();
        if !is_blank {
            self.last_filled = self.rows.last_line();
        }
        if !self.options.all_rows
            && self.rows.cells.len() < self.width
            && has_other_separator(&self.header, &self.rows.text, self.rows.separator)
        {
            return Err(second_header(number, "another separator", "--pad-rows --all-rows"));
        }
        if self.is_fragment() {
            return Ok(self.refuse(number, LineError::Continued));
        }
        if let Err(error) = self.check_quotes() {
            return Ok(self.refuse(number, error));
        }
        if is_blank {
            return Ok(Next::Blank(number));
        }
        if !self.options.all_rows && self.skips_ruler() {
            return Ok(Next::Ruler(number));
        }
        if !self.options.all_rows && self.skips_header(number)? {
            return Ok(Next::Header(number));
        }
        Ok(match self.object(follows_gap) {
            Ok(json) => Next::Line(Line { number, bytes: json.into() }),
            Err(error) => self.refuse(number, error),
        })
    }

    fn number(&self) -> u64 {
        self.rows.last_line()
    }

    fn warnings(&self) -> &[Warning] {
        &self.warnings
    }
}
