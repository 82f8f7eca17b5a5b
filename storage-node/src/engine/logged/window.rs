//! The number of rows that a checkpoint may write between two durable commits on a nearly full disk.
//!
//! A changed row rewrites its leaf, and the old leaf is free only after the next durable commit. A
//! small row may share its leaf with a large value, so its size says nothing about that space. The
//! window therefore begins with as many rows as fit in the worst case, and grows slowly while the
//! commits write little. Rows are in the order of their hashes, so the first ones are a fair sample.

use crate::limits::{CHECKPOINT_LEAF_BYTES, CHECKPOINT_ROOM_BYTES};

/// Part of the room that the pages of one window may take. Those of two windows exist at a time.
const PART_OF_ROOM: u64 = 4;

/// A window has at most this part of the rows before it, unless the worst case fits.
const PART_OF_SAMPLE: u64 = 4;

/// The next window if `room` bytes are left, and `rows` rows have taken `bytes` so far. `None` if
/// the room sets no limit.
pub(super) fn window(room: u64, rows: u64, bytes: u64) -> Option<u64> {
    let budget = room / PART_OF_ROOM;
    let expected = budget.saturating_mul(rows) / bytes.max(1);
    let sampled = expected.min(rows / PART_OF_SAMPLE);
    (room < CHECKPOINT_ROOM_BYTES).then(|| sampled.max(budget / CHECKPOINT_LEAF_BYTES).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_only_while_rows_are_cheap() {
        const MIB: u64 = 1024 * 1024;
        let rows = [
            (CHECKPOINT_ROOM_BYTES, 0, 0, None),
            (80 * MIB, 0, 0, Some(10)),
            (80 * MIB, 1_000, 4 * MIB, Some(250)),
            (80 * MIB, 1_000, 1_000 * MIB, Some(20)),
            (0, 1_000, 4 * MIB, Some(1)),
        ];
        for (room, rows, bytes, expected) in rows {
            assert_eq!(window(room, rows, bytes), expected, "{room} {rows} {bytes}");
        }
    }
}
