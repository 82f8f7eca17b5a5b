//! The rows of a CSV or TSV file, each as a JSON object of strings.
//!
//! No type is guessed: `007` and `1,5` stay the texts that they are. A row that may be meant in two
//! ways is either refused, or gets a warning that names the option for the other reading.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::io::{self, Read};

use csv::ByteRecord;
use dynamo_core::limits::VALUE_BYTES_MAX;
use encoding_rs::Encoding;
use serde::Serializer;

use super::args::{Quoting, TableOptions};
use super::header::{columns, has_number, is_same_header, name, named_width};
use super::line::{Line, LineError, Next, Records, Warning, invalid, names_text};
use super::rows::Rows;

/// Characters of the lines that database shells and Markdown draw around a table.
const RULER_BYTES: &[u8] = b"-=_`+:| ";

/// Keys that spreadsheets give to a row of sums.
const TOTALS: [&str; 5] = ["total", "total:", "totals", "subtotal", "grand total"];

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
    /// True if blanks align the cells, and so are no part of them.
    is_padded: bool,
    /// True for TSV with an unquoted header: its writer may not know quoting.
    may_be_unquoted: bool,
    /// Whether a ruler follows the header. `None` before the first row.
    has_ruler: Option<bool>,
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
        let is_tsv = rows.separator == b'\t';
        let mut table = Self {
            is_padded: width > 1
                && header.iter().take(width).skip(1).all(|it| it.starts_with(b" ")),
            may_be_unquoted: is_tsv && options.quoting.is_none() && !rows.text.contains(&b'"'),
            rows,
            options,
            encoding,
            header,
            columns,
            width,
            key_column,
            has_ruler: None,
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
        if self.may_be_unquoted && cells().any(is_needlessly_quoted) {
            self.warnings.push(Warning::QuotesRemoved);
        }
        Ok(())
    }

    /// True if the current row is a ruler, or a count such as `(3 rows)`, and is to be skipped.
    fn skips_ruler(&mut self) -> bool {
        let (text, separator) = (self.rows.text.trim_ascii(), self.rows.separator);
        let is_ruler = text.iter().all(|byte| *byte == separator || RULER_BYTES.contains(byte))
            && text.iter().any(|byte| b"-=_`".contains(byte));
        let is_long = is_ruler && text.windows(2).any(|two| matches!(two, b"--" | b"=="));
        let is_count = text.strip_prefix(b"(").is_some_and(|rest| {
            let words = &rest[rest.iter().take_while(|byte| byte.is_ascii_digit()).count()..];
            matches!(words, b" row)" | b" rows)" | b" row affected)" | b" rows affected)")
        });
        let is_drawn = match self.has_ruler {
            _ if self.rows.cells.len() < self.width => is_ruler || is_count,
            None => is_long || (is_ruler && separator == b'|'),
            Some(has_ruler) => has_ruler && (is_long || is_count),
        };
        if self.has_ruler.is_none() {
            self.has_ruler = Some(is_drawn);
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
            return Ok(true);
        }
        if !cells.iter().any(|cell| name(cell).eq_ignore_ascii_case(key)) {
            return Ok(false);
        }
        let names = |row: &ByteRecord| -> HashSet<Vec<u8>> {
            row.iter()
                .map(name)
                .filter(|it| !it.is_empty())
                .map(<[u8]>::to_ascii_lowercase)
                .collect()
        };
        let (old, new) = (names(&self.header), names(cells));
        let shared = old.intersection(&new).count();
        let is_similar = shared > 1 && 2 * shared > old.len().min(new.len());
        if is_similar && (!has_number(cells) || has_number(&self.header)) {
            return Err(invalid(format!(
                "a second header in line {number} has other columns, or another order; load the \
                 rows below it with --header-line {number}, or if it is data, use --all-rows"
            )));
        }
        self.warnings.extend((is_similar || !has_number(cells)).then_some(Warning::HeaderStored));
        Ok(false)
    }

    /// The cells of the current row: at least one for each named column.
    fn cells(&self) -> Result<Vec<&str>, LineError> {
        let cells = self.rows.cells.iter().map(|cell| {
            let text = str::from_utf8(cell).map_err(|_| LineError::Encoding(self.encoding))?;
            let is_quoted = text.starts_with(' ') && text.trim_start().starts_with('"');
            if self.is_padded && is_quoted && self.options.quoting != Some(Quoting::None) {
                return Err(LineError::BlankBeforeQuote);
            }
            Ok(if self.is_padded { text.trim() } else { text })
        });
        let mut cells = cells.collect::<Result<Vec<_>, _>>()?;
        let (count, wanted) = (cells.len(), self.header.len());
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
    fn object(&mut self) -> Result<Vec<u8>, LineError> {
        let cells = self.cells()?;
        // The left border of a drawn table is no column.
        let has_border = self.has_ruler == Some(true) && self.rows.text.starts_with(b"|");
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
        let doubts = [
            (cells.len() > self.header.len(), Warning::ExtraCells),
            (
                cells[self.width..].iter().any(|cell| !cell.trim().is_empty()),
                Warning::UnnamedColumn,
            ),
            (is_total, Warning::TotalStored),
        ];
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

impl<R: Read> Records for Table<R> {
    fn next_record(&mut self) -> io::Result<Next> {
        self.warnings.clear();
        let Some(number) = self.rows.advance()? else { return Ok(Next::End) };
        if let Err(error) = self.check_quotes() {
            return Ok(self.refuse(number, error));
        }
        if self.rows.cells.as_slice().trim_ascii().is_empty() {
            return Ok(Next::Blank(number));
        }
        if !self.options.all_rows && self.skips_ruler() {
            return Ok(Next::Ruler(number));
        }
        if !self.options.all_rows && self.skips_header(number)? {
            return Ok(Next::Header(number));
        }
        Ok(match self.object() {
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
