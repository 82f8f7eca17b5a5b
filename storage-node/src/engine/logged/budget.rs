//! The sizes of the memtable and of the log at which a checkpoint begins.
//!
//! A row that is written many times takes memory once, and one page at the checkpoint. So the log
//! may be much longer than the memtable. It is *short* only while the disk is low on space.

use std::time::Duration;

use crate::limits::{
    CARRY_BYTES_MAX, CARRY_PART_OF_LOG, CHECKPOINT_STOP_TIME, LOG_BYTES_MAX, LOG_PART_OF_DISK,
    LOG_TIMES_MEMTABLE, MEMTABLE_BYTES, MEMTABLE_EXCESS_PART, MEMTABLE_PART_OF_CACHE,
    MEMTABLE_PART_OF_DISK, SHORT_LOG_PART_OF_MEMTABLE,
};

/// The limits of one engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Budget {
    /// Memory of the rows of one generation.
    pub(crate) memtable_bytes: u64,
    /// Bytes by which a generation may exceed its limits while the previous checkpoint runs.
    pub(crate) excess_bytes: u64,
    /// Bytes of the frames of one generation.
    pub(crate) long_log_bytes: u64,
    pub(crate) short_log_bytes: u64,
    /// Memory of the changes of the key index that are [carried](super::carry). They fill no generation.
    pub(crate) carry_bytes: u64,
    /// Time for which a stop writes the memtable into the main file.
    pub(crate) stop_time: Duration,
}

/// How full the current generation is, on one scale for the memtable and the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fill {
    pub(super) bytes: u64,
    /// A checkpoint is due at this many bytes. No write is accepted at twice as many.
    pub(super) full: u64,
}

impl Fill {
    /// Bytes until writes have to wait for the end of the previous checkpoint.
    pub(super) fn room(self) -> u64 {
        (2 * self.full).saturating_sub(self.bytes)
    }
}

impl Budget {
    /// The limits for a page cache, a memtable (0 for the default) and a volume of these sizes.
    pub(crate) fn new(cache_bytes: u64, memtable_bytes: u64, disk_bytes: u64) -> Self {
        let (least, most) = MEMTABLE_BYTES.into_inner();
        let default = (cache_bytes / MEMTABLE_PART_OF_CACHE).min(most);
        let wanted = if memtable_bytes == 0 { default } else { memtable_bytes };
        let excess = default.clamp(wanted / MEMTABLE_EXCESS_PART, wanted);
        let fit = |bytes: u64| bytes.min(disk_bytes / MEMTABLE_PART_OF_DISK).max(least);
        let memtable_bytes = fit(wanted);
        let longest = (disk_bytes / LOG_PART_OF_DISK).clamp(least, LOG_BYTES_MAX);
        let long_log_bytes = longest.min(LOG_TIMES_MEMTABLE * memtable_bytes);
        Self {
            memtable_bytes,
            excess_bytes: fit(excess),
            long_log_bytes,
            short_log_bytes: fit(excess / SHORT_LOG_PART_OF_MEMTABLE),
            carry_bytes: memtable_bytes
                .min(CARRY_BYTES_MAX)
                .min(long_log_bytes / CARRY_PART_OF_LOG),
            stop_time: CHECKPOINT_STOP_TIME,
        }
    }

    fn log_bytes(self, is_long: bool) -> u64 {
        if is_long { self.long_log_bytes } else { self.short_log_bytes }
    }

    /// The fill of a generation that takes `memory` and `logged` bytes. The allowed excess is the
    /// scale. Of each limit, only as many last bytes count.
    pub(super) fn fill(self, is_long: bool, memory: u64, logged: u64) -> Fill {
        let log_bytes = self.log_bytes(is_long);
        let full = self.excess_bytes.min(log_bytes);
        let of_memory = memory.saturating_sub(self.memtable_bytes - full);
        let of_log = logged.saturating_sub(log_bytes - full);
        Fill { bytes: of_memory.max(of_log), full }
    }

    /// Memory of a generation that has no room left.
    pub(super) fn memory_max(self) -> u64 {
        self.memtable_bytes + self.excess_bytes
    }

    /// Bytes of the frames of a generation that has no room left.
    pub(super) fn log_bytes_max(self, is_long: bool) -> u64 {
        self.log_bytes(is_long) + self.fill(is_long, 0, 0).full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sizes_follow_the_cache_and_the_volume() {
        // In MiB: cache, setting, volume; memtable, its bound, long log, short log, carried names.
        let rows = [
            (64, 0, 10_240, [16, 32, 128, 8, 16]),
            (192, 0, 10_240, [48, 96, 256, 24, 32]),
            (192, 0, 1_024, [16, 32, 64, 16, 16]),
            (4_096, 0, 1 << 20, [128, 256, 256, 64, 32]),
            (96, 128, 10_240, [128, 192, 256, 32, 32]),
            (4_096, 16, 10_240, [16, 32, 128, 8, 16]),
        ];
        for (cache, setting, disk, expected) in rows {
            let it = Budget::new(cache << 20, setting << 20, disk << 20);
            let sizes = [
                it.memtable_bytes,
                it.memory_max(),
                it.long_log_bytes,
                it.short_log_bytes,
                it.carry_bytes,
            ];
            assert_eq!(sizes.map(|bytes| bytes >> 20), expected, "{cache} {setting} {disk}");
        }
    }
}
