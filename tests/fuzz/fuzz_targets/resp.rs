//! The commands of Redis clients.
//!
//! An input is the bytes of a connection. It is read under wide limits and under narrow ones.

#![no_main]

use bytes::{Bytes, BytesMut};
use fuzz::{however_split, in_proportion};

use self::wire::{Input, Limits, Malformed, Parser, size};

#[expect(dead_code, reason = "the parser needs few of the limits of its crate")]
#[path = "../../../request-router/src/limits.rs"]
mod limits;
#[allow(dead_code, reason = "private source of another crate, of which only a part is fuzzed")]
#[path = "../../../request-router/src/redis/wire.rs"]
mod wire;

/// No whole command of an input is beyond these, but a length that it announces may be.
const WIDE: Limits = Limits { arguments: 10_000, argument_bytes: 1 << 24, command_bytes: 1 << 25 };
const NARROW: Limits = Limits { arguments: 4, argument_bytes: 24, command_bytes: 160 };

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let [(wide, wide_end), (narrow, narrow_end)] = [WIDE, NARROW].map(|limits| {
        however_split(data, |pieces| in_proportion(data.len(), || read(pieces, &limits)))
    });
    // A refusal does not disturb the commands behind it.
    assert_eq!(narrow_end, wide_end);
    let expected = wide.iter().map(|input| match input {
        Input::Command(words) if fits(words, &NARROW) => input.clone(),
        _ => Input::TooLarge,
    });
    let expected: Vec<Input> = expected.collect();
    // The last command may be refused before its end.
    let rest = narrow.strip_prefix(&expected[..]);
    assert!(matches!(rest, Some([] | [Input::TooLarge])), "{narrow:?} of {wide:?}");

    for input in wide {
        if let Input::Command(words) = &input {
            assert_eq!(read(&mut [&array(words)[..]].into_iter(), &WIDE), (vec![input], None));
        }
    }
});

/// The commands of a connection, and the error that ends it.
fn read(
    pieces: &mut dyn Iterator<Item = &[u8]>,
    limits: &Limits,
) -> (Vec<Input>, Option<Malformed>) {
    let (mut parser, mut buffer, mut inputs) = (Parser::default(), BytesMut::new(), Vec::new());
    for piece in pieces {
        buffer.extend_from_slice(piece);
        while let Some(input) = parser.next(&mut buffer, limits).transpose() {
            match input {
                Ok(Input::Command(words)) if words.is_empty() || !fits(&words, limits) => {
                    panic!("{words:?} is taken");
                }
                Ok(input) => inputs.push(input),
                Err(error) => return (inputs, Some(error)),
            }
        }
        // A line may wait for its end, and a string that was announced within the limits.
        let waiting_max = match parser.is_inside() {
            true => limits.argument_bytes + 2,
            false => limits::REDIS_LINE_BYTES_MAX,
        };
        assert!(buffer.len() < waiting_max, "{} bytes are kept", buffer.len());
        assert!(parser.announced() <= if parser.is_inside() { limits.command_bytes } else { 0 });
    }
    (inputs, None)
}

fn fits(words: &[Bytes], limits: &Limits) -> bool {
    words.len() <= limits.arguments
        && words.iter().all(|word| word.len() <= limits.argument_bytes)
        && size(words) <= limits.command_bytes
}

fn array(words: &[Bytes]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    bytes
}
