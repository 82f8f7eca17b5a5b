//! The number of rows of each table, as the last change of every frame. A replay could otherwise
//! learn these numbers only by looking up each of its rows in the main file.
//!
//! The change removes a key from the engine's own table. The key is [`PREFIX`], and eight bytes for
//! each table, big-endian. No such row exists, so it does nothing in a build that does not know it.

use super::super::error::EngineError;
use super::frame::{Change, FrameBuffer};
use crate::engine::TableId;

/// Its last byte is the version of the format.
const PREFIX: &[u8] = b"\xffrows\x01";

/// Ends `frame` with the numbers of `rows` that the tables have after it.
pub(super) fn write(frame: &mut FrameBuffer, rows: &[u64]) -> Result<(), EngineError> {
    let mut key = PREFIX.to_vec();
    key.extend(rows.iter().flat_map(|count| count.to_be_bytes()));
    frame.add(TableId(rows.len()), &key, None)
}

/// The numbers in the last change of a frame; `None` unless it has them for so many `tables`.
pub(super) fn read((table, key, _): &Change, tables: usize) -> Option<Vec<u64>> {
    let counts = key.strip_prefix(PREFIX)?;
    (table.0 == tables && counts.len() == 8 * tables)
        .then(|| counts.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::frame::read_frame;
    use super::*;

    #[test]
    fn the_form_is_the_golden_one_and_is_read_back() {
        let mut frame = FrameBuffer::new();
        write(&mut frame, &[300, 7]).unwrap();
        let file = Bytes::copy_from_slice(frame.seal(1, 1).unwrap());
        let change = read_frame(&file, 0, 1).unwrap().unwrap().changes().unwrap().remove(0);
        assert_eq!(service_kit::text::hex(&change.1), include_str!("golden/counts_v1.txt").trim());
        assert_eq!(change.2, None);
        assert_eq!(read(&change, 2), Some(vec![300, 7]));
        assert_eq!(read(&change, 3), None);
    }
}
