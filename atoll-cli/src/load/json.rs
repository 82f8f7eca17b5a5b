//! The records of a file of JSON: objects one after the other, or the elements of an array.
//!
//! Only the ends of records are found here. Their bytes are parsed later. A record that is too long
//! is refused as soon as it has passed the limit, and its rest is skipped without being kept.

use std::io::{self, BufRead, Read};

use super::line::{BYTE_ORDER_MARK, Line, LineError, Next, Records, invalid};

/// The place of a byte in JSON.
#[derive(Debug, Default)]
struct Nesting {
    /// Objects and arrays that are open.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    fn pass(&mut self, byte: u8) {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = self.is_in_string,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => {}
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }

    /// Passes a line. True if a value goes on after it.
    fn pass_line(&mut self, line: &[u8]) -> bool {
        line.iter().for_each(|byte| self.pass(*byte));
        self.depth > 0 && !self.is_in_string
    }
}

/// Objects that each begin on a new line. One may have several lines, and has the number of its
/// first.
#[derive(Debug)]
pub(super) struct Lines<R> {
    input: R,
    number: u64,
    bytes_max: usize,
    /// True if the rest of a line that is too long is still unread.
    is_within_line: bool,
    /// True if so are further lines of its object.
    is_within_object: bool,
    /// Blanks before the present object.
    indent: usize,
}

impl<R: BufRead> Lines<R> {
    /// The records of `input`, of at most `bytes_max` bytes each.
    pub(super) fn new(input: R, bytes_max: usize) -> Self {
        Self {
            input,
            number: 0,
            bytes_max,
            is_within_line: false,
            is_within_object: false,
            indent: 0,
        }
    }

    /// Adds a line with its end to `bytes`, or enough of it to be too long. False after the last.
    fn read_line(&mut self, bytes: &mut Vec<u8>) -> io::Result<bool> {
        // Two bytes more for the end of the line, and one to see that a line is too long.
        let limit = (self.bytes_max + 3).saturating_sub(bytes.len());
        let read = self.input.by_ref().take(limit as u64).read_until(b'\n', bytes)?;
        self.number += u64::from(read > 0);
        self.is_within_line = read == limit && bytes.last() != Some(&b'\n');
        Ok(read > 0)
    }

    /// True at the end, and if the next line has a `{` no further right than the present object.
    fn is_at_next_object(&mut self) -> io::Result<bool> {
        let rest = self.input.fill_buf()?;
        let first = rest.iter().take(self.indent + 1).find(|byte| !matches!(byte, b' ' | b'\t'));
        Ok(rest.is_empty() || first == Some(&b'{'))
    }

    fn skip_rest(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_within_line) {
            self.input.skip_until(b'\n')?;
        }
        while self.is_within_object && !self.is_at_next_object()? {
            self.input.skip_until(b'\n')?;
            self.number += 1;
        }
        self.is_within_object = false;
        Ok(())
    }

    /// Adds the further lines of the object that begins in `bytes`, if it has any.
    fn read_object(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let (mut nesting, mut passed) = (Nesting::default(), 0);
        while nesting.pass_line(&bytes[passed..]) && bytes.len() <= self.bytes_max {
            // A line that was cut off does not take the next object with it.
            let takes_object =
                passed > 0 && matches!(bytes.trim_ascii_end().last(), Some(b':' | b'[' | b','));
            passed = bytes.len();
            if (self.is_at_next_object()? && !takes_object) || !self.read_line(bytes)? {
                break;
            }
        }
        self.is_within_object = passed > 0 && nesting.depth > 0;
        Ok(())
    }
}

impl<R: BufRead> Records for Lines<R> {
    fn next_record(&mut self) -> io::Result<Next> {
        self.skip_rest()?;
        let mut bytes = Vec::new();
        if !self.read_line(&mut bytes)? {
            return Ok(Next::End);
        }
        let number = self.number;
        if bytes.starts_with(BYTE_ORDER_MARK) {
            bytes.drain(..BYTE_ORDER_MARK.len());
        }
        self.indent = bytes.len() - bytes.trim_ascii_start().len();
        if bytes.get(self.indent) == Some(&b'{') {
            self.read_object(&mut bytes)?;
        }
        bytes.pop_if(|last| *last == b'\n');
        bytes.pop_if(|last| *last == b'\r');
        Ok(if self.is_within_line || bytes.len() > self.bytes_max {
            Next::Bad(number, LineError::TooLong)
        } else if bytes.trim_ascii().is_empty() {
            Next::Blank(number)
        } else {
            Next::Line(Line { number, bytes: bytes.into() })
        })
    }

    fn number(&self) -> u64 {
        self.number
    }
}

/// The elements of an array, with unchanged bytes. They are counted in place of lines.
#[derive(Debug)]
pub(super) struct Elements<R> {
    /// It begins after the opening bracket.
    input: R,
    number: u64,
    bytes_max: usize,
    nesting: Nesting,
    /// True if the rest of an element that is too long is still unread.
    is_within_element: bool,
    is_closed: bool,
}

impl<R: BufRead> Elements<R> {
    /// The elements of the array in `input`, of at most `bytes_max` bytes each.
    pub(super) fn new(mut input: R, bytes_max: usize) -> io::Result<Self> {
        input.skip_until(b'[')?;
        let nesting = Nesting::default();
        Ok(Self {
            input,
            number: 0,
            bytes_max,
            nesting,
            is_within_element: false,
            is_closed: false,
        })
    }

    /// Reads what is at hand of an element, and gives it to `take`. True if that was its end.
    fn read_part(&mut self, take: impl FnOnce(&[u8])) -> io::Result<bool> {
        let part = self.input.fill_buf()?;
        if part.is_empty() {
            return Err(invalid("the array has no end: the file is cut off"));
        }
        let end = part.iter().position(|byte| {
            let is_outside = self.nesting.depth == 0 && !self.nesting.is_in_string;
            self.nesting.pass(*byte);
            is_outside && matches!(byte, b',' | b']')
        });
        take(&part[..end.unwrap_or(part.len())]);
        self.is_closed = end.is_some_and(|end| part[end] == b']');
        let used = end.map_or(part.len(), |end| end + 1);
        self.input.consume(used);
        Ok(end.is_some())
    }

    fn end(&mut self) -> io::Result<Next> {
        for byte in self.input.by_ref().bytes() {
            if !byte?.is_ascii_whitespace() {
                return Err(invalid("text follows the array: jq -c '.[]' joins several arrays"));
            }
        }
        Ok(Next::End)
    }
}

impl<R: BufRead> Records for Elements<R> {
    fn next_record(&mut self) -> io::Result<Next> {
        while self.is_within_element {
            self.is_within_element = !self.read_part(|_| {})?;
        }
        if self.is_closed {
            return self.end();
        }
        let (mut bytes, mut is_whole) = (Vec::new(), false);
        // An element that is just short enough may be followed by blanks.
        while !is_whole && bytes.len() <= 2 * self.bytes_max {
            is_whole = self.read_part(|part| {
                bytes.extend(if bytes.is_empty() { part.trim_ascii_start() } else { part });
            })?;
        }
        bytes.truncate(bytes.trim_ascii_end().len());
        bytes.shrink_to_fit();
        match (bytes.is_empty(), self.number) {
            (true, 0) if self.is_closed => return self.end(),
            (true, _) => return Err(invalid("the array has a comma too many")),
            (false, _) => self.number += 1,
        }
        self.is_within_element = !is_whole;
        if !is_whole || bytes.len() > self.bytes_max {
            return Ok(Next::Bad(self.number, LineError::TooLong));
        }
        Ok(Next::Line(Line { number: self.number, bytes: bytes.into() }))
    }

    fn number(&self) -> u64 {
        self.number
    }

    fn place(&self, before: u64) -> String {
        format!("after element {before}")
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;
    use crate::load::line::tests::transcript;

    const BYTES_MAX: usize = 40;

    #[test]
    fn objects_keep_their_bytes_and_the_numbers_of_their_first_lines() {
        let fits = "x".repeat(BYTES_MAX);
        let long_lines = format!("{fits}\r\n{fits}x\n{fits}{fits}\nz");
        let long_object = format!("{{\n \"a\":\"{fits}\",\n \"b\":[\n  {{}}\n ]\n}}\n{{}}");
        let rows: [(&str, &[&str]); 11] = [
            (" {\"a\":1\n {}", &["1  {\"a\":1", "2  {}"]),
            ("", &[]),
            ("a\n\u{feff}b", &["1 a", "2 b"]),
            (" a \r\n\n \t\nb\n", &["1  a ", "2 blank", "3 blank", "4 b"]),
            ("{\r\n \"a\": \"}\\\"\"\r\n}\r\n{}", &["1 {\r\n \"a\": \"}\\\"\"\r\n}", "4 {}"]),
            ("{\n\"a\":[\n{},\n{}\n]}\n{}", &["1 {\n\"a\":[\n{},\n{}\n]}", "6 {}"]),
            ("{\"a\":\n{}\n{\"a\":\"b\n{}", &["1 {\"a\":", "2 {}", "3 {\"a\":\"b", "4 {}"]),
            ("{\n \"a\":1\n{\n}", &["1 {\n \"a\":1", "3 {\n}"]),
            ("{\n \"a\":\"b,\n \"c\":\n  {}\n}\n{}", &["1 {\n \"a\":\"b,", "6 {}"]),
            (&long_lines, &[&format!("1 {fits}"), "2 longer", "3 longer", "4 z"]),
            (&long_object, &["1 longer", "7 {}"]),
        ];
        for (text, expected) in rows {
            assert_eq!(transcript(&mut Lines::new(text.as_bytes(), BYTES_MAX)), expected, "{text}");
        }
    }

    #[test]
    fn an_array_has_its_elements_as_they_are_written() {
        let long = format!("[\"{}\" ,{{}}]", ",]".repeat(9 * BYTES_MAX));
        let rows: [(&str, &[&str]); 6] = [
            (" [ ]\n", &[]),
            (
                "[ {\"k\": 1.0},\n {\"k\":\n[\"\\\\\",2]} ]",
                &["1 {\"k\": 1.0}", "2 {\"k\":\n[\"\\\\\",2]}"],
            ),
            (&long, &["1 longer", "2 {}"]),
            ("[{},{", &["1 {}", "the array has no end"]),
            ("[{},]", &["1 {}", "the array has a comma too many"]),
            ("[{}][{}]", &["1 {}", "text follows the array"]),
        ];
        for ((text, expected), capacity) in rows.iter().flat_map(|row| [(row, 1), (row, 999)]) {
            let input = BufReader::with_capacity(capacity, text.as_bytes());
            assert_eq!(
                transcript(&mut Elements::new(input, BYTES_MAX).unwrap()),
                *expected,
                "{text}"
            );
        }
    }

    #[test]
    fn a_record_without_end_is_refused() {
        let endless =
            |start: &'static str| BufReader::new(start.as_bytes().chain(io::repeat(b'x')));
        let refusal = Next::Bad(1, LineError::TooLong);
        let mut elements = Elements::new(endless("[{\"k\":\""), BYTES_MAX).unwrap();
        assert_eq!(elements.next_record().unwrap(), refusal);
        assert_eq!(Lines::new(endless("{\n\"k\":\""), BYTES_MAX).next_record().unwrap(), refusal);
    }
}
