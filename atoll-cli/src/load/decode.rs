//! Converts a file to UTF-8. The encoding is that of the byte-order mark, or else the one that the
//! user has named. It is never guessed.
//!
//! Invariant: bytes that are invalid in the file's encoding are invalid UTF-8 in the result. The
//! record that contains them is therefore refused with its line, and all others can still be read.
//! The reader of `encoding_rs_io` does not allow this: it turns such bytes into U+FFFD, which valid
//! files contain too.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// Stands for undecodable bytes. It never occurs in UTF-8.
const INVALID: u8 = 0xff;

/// Bytes that are decoded at a time.
const BUFFER_BYTES: usize = 1 << 16;

/// A file in UTF-8, without a byte-order mark.
pub(super) type Text = BufReader<Box<dyn Read>>;

/// The text of `input`, which begins after its byte-order mark.
pub(super) fn decode(input: impl Read + 'static, encoding: &'static Encoding) -> Text {
    let text: Box<dyn Read> = if encoding == UTF_8 {
        Box::new(input)
    } else {
        Box::new(Decoded {
            input: BufReader::with_capacity(BUFFER_BYTES, input),
            decoder: Some(encoding.new_decoder_without_bom_handling()),
            text: Cursor::default(),
        })
    };
    BufReader::with_capacity(BUFFER_BYTES, text)
}

struct Decoded<R> {
    input: R,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
    text: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty() {
            let Some(decoder) = &mut self.decoder else { break };
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            self.text.set_position(0);
            let text = self.text.get_mut();
            text.resize(BUFFER_BYTES, 0);
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, text, is_last);
            self.input.consume(read);
            text.truncate(written);
            if decoder.encoding().is_single_byte() {
                // The decoder maps the unassigned bytes of a code page to U+0080 to U+009F.
                for at in 1..written {
                    if text[at - 1] == 0xc2 && text[at] < 0xa0 {
                        text[at] = INVALID;
                    }
                }
            }
            match result {
                DecoderResult::Malformed(..) => text.push(INVALID),
                DecoderResult::InputEmpty if is_last => self.decoder = None,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => {}
            }
        }
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use encoding_rs::{EUC_KR, ISO_8859_2, SHIFT_JIS, UTF_16BE, UTF_16LE, WINDOWS_1252};

    use super::*;

    /// The lines of the text, with `None` for an invalid one. The input arrives in two parts.
    fn lines(bytes: &[u8], split: usize, encoding: &'static Encoding) -> Vec<Option<String>> {
        let input =
            Cursor::new(bytes[..split].to_vec()).chain(Cursor::new(bytes[split..].to_vec()));
        decode(input, encoding)
            .split(b'\n')
            .map(|line| String::from_utf8(line.unwrap()).ok())
            .collect()
    }

    #[test]
    fn invalid_bytes_spoil_only_their_line() {
        let rows: [(&[u8], _, _); 7] = [
            (b"\xc3\xa9\n\xe9\nz\n\xc3", UTF_8, "é"),
            (b"\x93\xfa\n\xff\nz\n\x93", SHIFT_JIS, "日"),
            (b"\xb0\xa1\n\xb0\nz\n\xb0", EUC_KR, "가"),
            (b"\x80\xa0\n\x81\nz\n\x9d", WINDOWS_1252, "€\u{a0}"),
            (b"\xb9\n\x9a\nz\n\x80", ISO_8859_2, "š"),
            (b"\xfd\xff\n\0\0\xd8\n\0z\0\n\0a", UTF_16LE, "\u{fffd}"),
            (b"\xd8\x3d\xde\0\0\n\xdc\0\0\n\0z\0\n\xd8\x3d", UTF_16BE, "😀"),
        ];
        for (bytes, encoding, first) in rows {
            let expected = [Some(first.to_owned()), None, Some("z".to_owned()), None];
            for split in 0..bytes.len() {
                assert_eq!(lines(bytes, split, encoding), expected, "{encoding:?} at {split}");
            }
        }
    }

    #[test]
    fn text_may_be_longer_than_the_buffer() {
        let text = lines(&vec![0x80; 2 * BUFFER_BYTES], 1, WINDOWS_1252);
        assert_eq!(text, [Some("€".repeat(2 * BUFFER_BYTES))]);
    }
}
