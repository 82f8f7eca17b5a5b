//! Reads commands from the bytes of a connection. A command is a flat array of strings, or a line of
//! words as a person or a health check types it.
//!
//! Invariants: the result does not depend on how the bytes are split. A command beyond a limit is
//! refused as soon as its lengths show that, and its bytes are dropped as they come. Nothing is
//! allocated for a length that was only announced.

use bytes::{Buf, Bytes, BytesMut};

use crate::limits::{REDIS_LENGTH_MAX, REDIS_LINE_BYTES_MAX};

/// Bytes of a line with a length: its mark, a number of 64 bits, and its end.
const LENGTH_BYTES_MAX: usize = 23;

/// The size of the commands that are taken.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Strings of a command, its name included.
    pub arguments: usize,
    /// Bytes of one of them.
    pub argument_bytes: usize,
    /// Bytes of all of them, as [`size`] counts them.
    pub command_bytes: usize,
}

/// One command of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// Its name and its arguments.
    Command(Vec<Bytes>),
    /// It is beyond the limits. The next command is read as usual.
    TooLarge,
}

/// Bytes that are no command. The place of the next command is unknown, so the connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Protocol error: {0}")]
pub struct Malformed(&'static str);

/// The memory that a command takes.
pub fn size(arguments: &[Bytes]) -> usize {
    arguments.iter().map(|argument| argument.len() + size_of::<Bytes>()).sum()
}

/// The part of a command that has been read.
#[derive(Debug, Default)]
pub struct Parser {
    /// Strings that are still to come; 0 between commands.
    left: usize,
    /// Bytes that are still to come of the string whose length was read.
    length: Option<usize>,
    arguments: Vec<Bytes>,
    announced: usize,
    is_skipping: bool,
}

impl Parser {
    /// Takes the next command from the front of `input`; `None` if it is not complete yet.
    ///
    /// Fails if the bytes are no command. The parser is unusable afterwards.
    pub fn next(
        &mut self,
        input: &mut BytesMut,
        limits: &Limits,
    ) -> Result<Option<Input>, Malformed> {
        while !input.is_empty() {
            let before = input.len();
            let found = match self.length {
                Some(length) => self.string(input, length)?,
                None if self.left > 0 => self.string_length(input, limits)?,
                None if input[0] == b'*' => self.array_length(input, limits)?,
                None => inline(input, limits)?,
            };
            if found.is_some() || input.len() == before {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// True if a command has begun and is not complete.
    pub fn is_inside(&self) -> bool {
        self.left > 0
    }

    /// The [`size`] of the incomplete command, as far as its lengths were read.
    pub fn announced(&self) -> usize {
        self.announced
    }

    /// Drops the incomplete command, and the rest of it as it comes.
    pub fn skip(&mut self) {
        (self.arguments, self.announced, self.is_skipping) = (Vec::new(), 0, true);
    }

    fn array_length(
        &mut self,
        input: &mut BytesMut,
        limits: &Limits,
    ) -> Result<Option<Input>, Malformed> {
        let wrong = Malformed("invalid multibulk length");
        let Some(count) = length(input, wrong)? else { return Ok(None) };
        // An empty array is no command, and has no reply.
        self.left = usize::try_from(count).unwrap_or(0);
        self.is_skipping = false;
        if self.left > limits.arguments {
            self.skip();
            return Ok(Some(Input::TooLarge));
        }
        Ok(None)
    }

    fn string_length(
        &mut self,
        input: &mut BytesMut,
        limits: &Limits,
    ) -> Result<Option<Input>, Malformed> {
        if input[0] != b'$' {
            return Err(Malformed("expected '$'"));
        }
        let wrong = Malformed("invalid bulk length");
        let Some(length) = length(input, wrong)? else { return Ok(None) };
        let length = usize::try_from(length).map_err(|_| wrong)?;
        self.length = Some(length);
        if self.is_skipping {
            return Ok(None);
        }
        self.announced += length + size_of::<Bytes>();
        if length > limits.argument_bytes || self.announced > limits.command_bytes {
            self.skip();
            return Ok(Some(Input::TooLarge));
        }
        Ok(None)
    }

    fn string(&mut self, input: &mut BytesMut, length: usize) -> Result<Option<Input>, Malformed> {
        if self.is_skipping && length > 0 {
            let dropped = length.min(input.len());
            input.advance(dropped);
            self.length = Some(length - dropped);
            return Ok(None);
        }
        let Some(end) = input.get(length..length + 2) else { return Ok(None) };
        if end != b"\r\n" {
            return Err(Malformed("a string is longer than announced"));
        }
        if !self.is_skipping {
            self.arguments.push(input.split_to(length).freeze());
        }
        input.advance(2);
        (self.left, self.length) = (self.left - 1, None);
        if self.left > 0 || self.is_skipping {
            return Ok(None);
        }
        self.announced = 0;
        Ok(Some(Input::Command(std::mem::take(&mut self.arguments))))
    }
}

/// A number of 64 bits as Redis reads it: without `+`, spaces and leading zeros.
pub fn integer(text: &[u8]) -> Option<i64> {
    match text {
        b"0" => Some(0),
        [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] => std::str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}

/// Takes a line with a mark and a length.
fn length(input: &mut BytesMut, wrong: Malformed) -> Result<Option<i64>, Malformed> {
    let window = &input[..input.len().min(LENGTH_BYTES_MAX)];
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        return if window.len() == LENGTH_BYTES_MAX { Err(wrong) } else { Ok(None) };
    };
    let digits = window[1..end].strip_suffix(b"\r");
    let number = digits.and_then(integer).filter(|n| *n <= REDIS_LENGTH_MAX).ok_or(wrong)?;
    input.advance(end + 1);
    Ok(Some(number))
}

/// Takes a line of words.
fn inline(input: &mut BytesMut, limits: &Limits) -> Result<Option<Input>, Malformed> {
    let window = &input[..input.len().min(REDIS_LINE_BYTES_MAX)];
    let end = window.iter().position(|byte| *byte == b'\n');
    let line = &window[..end.unwrap_or(window.len())];
    if line.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace()) {
        return Err(Malformed("this is no command; if it is TLS, this port has none"));
    }
    let Some(end) = end else {
        let is_full = window.len() == REDIS_LINE_BYTES_MAX;
        return if is_full { Err(Malformed("too big inline request")) } else { Ok(None) };
    };
    let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let words: Vec<Bytes> = words.map(Bytes::copy_from_slice).collect();
    // A web page can make a browser send commands in the body of a request.
    if words.last().is_some_and(|word| word.starts_with(b"HTTP/")) {
        return Err(Malformed("this port speaks the Redis protocol, not HTTP"));
    }
    if line.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
        return Err(Malformed("an inline command has no quotes here; use a Redis client"));
    }
    input.advance(end + 1);
    let is_too_large = words.len() > limits.arguments
        || words.iter().any(|word| word.len() > limits.argument_bytes)
        || size(&words) > limits.command_bytes;
    if is_too_large {
        return Ok(Some(Input::TooLarge));
    }
    Ok((!words.is_empty()).then_some(Input::Command(words)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const LIMITS: Limits = Limits { arguments: 4, argument_bytes: 40, command_bytes: 180 };

    /// All that is read from `bytes`, if they arrive in pieces of these sizes in turn.
    fn read(bytes: &[u8], pieces: &[usize]) -> Vec<Result<Input, Malformed>> {
        let (mut parser, mut input, mut found) = (Parser::default(), BytesMut::new(), Vec::new());
        let (mut rest, mut pieces) = (bytes, pieces.iter().cycle());
        while !rest.is_empty() {
            let piece;
            (piece, rest) = rest.split_at(rest.len().min(*pieces.next().unwrap()));
            input.extend_from_slice(piece);
            while let Some(next) = parser.next(&mut input, &LIMITS).transpose() {
                found.push(next.clone());
                if next.is_err() {
                    return found;
                }
            }
            assert!(input.len() < REDIS_LINE_BYTES_MAX, "{} bytes are kept", input.len());
            assert!(size(&parser.arguments) <= parser.announced());
            assert!(parser.announced() <= LIMITS.command_bytes);
        }
        found
    }

    fn command(words: &[&str]) -> Result<Input, Malformed> {
        Ok(Input::Command(words.iter().map(|word| Bytes::from((*word).to_owned())).collect()))
    }

    fn encoded(arguments: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", arguments.len()).into_bytes();
        for argument in arguments {
            bytes.extend(
                [format!("${}\r\n", argument.len()).as_bytes(), argument, b"\r\n"].concat(),
            );
        }
        bytes
    }

    #[test]
    fn arrays_and_lines_are_commands() {
        let bytes = b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n\r\n*0\r\n*-1\r\nPING\r\n echo \ta\n";
        let expected = [command(&["GET", ""]), command(&["PING"]), command(&["echo", "a"])];
        assert_eq!(read(bytes, &[1]), expected);
    }

    #[test]
    fn a_command_beyond_a_limit_is_refused_before_its_bytes_come() {
        for head in ["*5\r\n", "*2\r\n$1\r\na\r\n$41\r\n", "*1\r\n$500000000\r\n"] {
            assert_eq!(read(head.as_bytes(), &[1]), [Ok(Input::TooLarge)], "{head}");
        }
        let large = [encoded(&[vec![b'a'; 100_000], vec![b'b']]), b"PING\n".to_vec()].concat();
        assert_eq!(read(&large, &[1000]), [Ok(Input::TooLarge), command(&["PING"])]);
    }

    #[test]
    fn other_bytes_end_the_connection() {
        let long = "a".repeat(REDIS_LINE_BYTES_MAX);
        let cases = [
            ("*x\r\n", "multibulk length"),
            ("*1\n", "multibulk length"),
            ("*99999999999999999999999999", "multibulk length"),
            ("*1\r\n*1\r\n", "expected '$'"),
            ("*1\r\n$-1\r\n", "bulk length"),
            ("*1\r\n$99999999999\r\n", "bulk length"),
            ("*1\r\n$1\r\nab\r\n", "longer than announced"),
            ("\u{16}\u{3}\u{1}", "TLS"),
            ("POST / HTTP/1.1\r\n\r\nFLUSHDB\r\n", "not HTTP"),
            ("SET a \"b c\"\r\n", "quotes"),
            (&long, "too big"),
        ];
        for (bytes, reason) in cases {
            let found = read(bytes.as_bytes(), &[1]);
            assert!(matches!(found[..], [Err(e)] if e.0.contains(reason)), "{bytes}: {found:?}");
        }
    }

    proptest! {
        #[test]
        fn commands_are_read_in_any_split(
            commands in vec(vec(vec(any::<u8>(), 0..45), 1..6), 0..6),
            pieces in vec(1..50_usize, 1..5),
        ) {
            let bytes: Vec<u8> = commands.iter().flat_map(|command| encoded(command)).collect();
            let expected = commands.into_iter().map(|command| {
                let command: Vec<Bytes> = command.into_iter().map(Bytes::from).collect();
                let fits = command.len() <= 4 && command.iter().all(|a| a.len() <= 40);
                Ok(if fits && size(&command) <= 180 { Input::Command(command) } else { Input::TooLarge })
            });
            prop_assert_eq!(read(&bytes, &pieces), expected.collect::<Vec<_>>());
        }

        #[test]
        fn any_bytes_give_the_same_in_any_split(
            parts in vec(prop_oneof![
                vec(any::<u8>(), 0..4),
                "[*$]-?[0-9]{1,2}\r\n|[a-z ]{0,6}\r?\n".prop_map(String::into_bytes),
                vec(vec(any::<u8>(), 0..45), 0..6).prop_map(|command| encoded(&command)),
            ], 0..12),
            pieces in vec(1..50_usize, 1..5),
        ) {
            let bytes = parts.concat();
            prop_assert_eq!(read(&bytes, &pieces), read(&bytes, &[usize::MAX]));
        }
    }
}
