//! The frames of the commit log.
//!
//! An input is a file that begins with a frame. The target mends its length and its checksum.

#![no_main]

use std::ops::Range;

use bytes::Bytes;
use fuzz::in_proportion;

#[allow(dead_code, reason = "private source of another crate, of which only a part is fuzzed")]
#[path = "../../../storage-node/src/engine"]
mod engine {
    pub mod error;

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct TableId(pub usize);

    pub mod logged {
        use bytes::Bytes;

        use super::error::EngineError;

        mod frame;

        /// The frame at the start of `file`, as the log would write its changes; `None` if there is
        /// none.
        pub fn written_again(file: &Bytes, log: u64) -> Result<Option<Vec<u8>>, EngineError> {
            let Some(read) = frame::read_frame(file, 0, log)? else { return Ok(None) };
            let (number, size, mut buffer) = (read.number, read.size(), frame::FrameBuffer::new());
            for (table, key, value) in read.changes()? {
                buffer.add(table, &key, value.as_deref()).unwrap();
            }
            let written = buffer.seal(log, number).unwrap();
            assert_eq!(written.len(), size, "the next frame is sought in its place");
            Ok(Some(written.to_vec()))
        }
    }
}

const FORMAT: usize = 7;
const LOG: Range<usize> = 8..16;
const LENGTH: Range<usize> = 24..28;
const CRC: Range<usize> = 28..32;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let log = data.get(LOG).map_or(0, |id| u64::from_be_bytes(id.try_into().unwrap()));
    let read = |file: &[u8], log| {
        let file = Bytes::copy_from_slice(file);
        in_proportion(file.len(), || engine::logged::written_again(&file, log))
    };
    drop(read(data, log));
    let Some(length) = data.len().checked_sub(CRC.end) else { return };
    let mut file = data.to_vec();
    file[LENGTH].copy_from_slice(&(length as u32).to_be_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&file[..CRC.start]), &file[CRC.end..]);
    file[CRC].copy_from_slice(&crc.to_be_bytes());

    let frame = read(&file, log);
    assert_eq!(frame != Ok(None), file.starts_with(b"ATOLLOG"), "it gets behind the checksum");
    if let (Ok(Some(written)), 1) = (frame, file[FORMAT]) {
        assert_eq!(written[..file.len()], file);
    }
    let place = crc as usize % file.len();
    assert_eq!(read(&file, log ^ 1), Ok(None), "of another log");
    assert_eq!(read(&file[..place], log), Ok(None), "cut short");
    // With another length the checksum is of other bytes, and may be right by chance.
    if !LENGTH.contains(&place) {
        file[place] ^= 1 << (crc >> 29);
        assert_eq!(read(&file, log), Ok(None), "damaged");
    }
});
