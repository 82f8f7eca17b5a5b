//! The last read of each key. Redis commands have no context, so this tells whether a write saves
//! a session that its client has read although it was already deleted elsewhere
//! ([`dynamo_core::versions::apply::delete_wins::SessionHints::alive_at`]).
//!
//! The last read on the writer's own connection counts. A pool may read on one connection and write
//! on another, so otherwise the last read on any connection counts.

use std::collections::HashMap;

use dynamo_core::id::KeyHash;
use dynamo_core::time::WallMs;
use parking_lot::Mutex;

use crate::limits::{REDIS_READ_MEMORY, REDIS_READS_MAX, REDIS_REFUSED_READ_MEMORY};

/// Stands for any connection. Real ones are numbered from 1.
const ANY: i64 = 0;

#[derive(Debug, Clone, Copy)]
struct Read {
    /// Its start, if it returned a value.
    alive_at: Option<WallMs>,
    /// The time at which it is forgotten.
    until: WallMs,
}

type Table = HashMap<u64, Read>;

/// The present table, and the one that was full before it.
#[derive(Debug, Default)]
pub(super) struct RecentReads(Mutex<[Table; 2]>);

fn entry(key: KeyHash, connection: i64) -> u64 {
    (key.0 as u64).wrapping_add_signed(connection)
}

impl RecentReads {
    /// Notes a read that began at `at`. A delete counts as a read without a value.
    pub(super) fn note(&self, key: KeyHash, connection: i64, at: WallMs, has_value: bool) {
        let [present, former] = &mut *self.0.lock();
        if present.len() >= REDIS_READS_MAX {
            std::mem::swap(present, former);
            present.clear();
        }
        let read = Read { alive_at: has_value.then_some(at), until: at.plus(REDIS_READ_MEMORY) };
        present.extend([connection, ANY].map(|reader| (entry(key, reader), read)));
    }

    /// Forgets soon the read for which a write was refused.
    pub(super) fn refused(&self, key: KeyHash, connection: i64, now: WallMs) {
        let soon = now.plus(REDIS_REFUSED_READ_MEMORY);
        for table in &mut *self.0.lock() {
            for reader in [connection, ANY] {
                if let Some(read) = table.get_mut(&entry(key, reader)) {
                    read.until = read.until.min(soon);
                }
            }
        }
    }

    /// The start of the read that a write is based on, if that returned a value.
    pub(super) fn alive_at(&self, key: KeyHash, connection: i64, now: WallMs) -> Option<WallMs> {
        let tables = self.0.lock();
        let last = |reader| {
            let read = tables.iter().find_map(|table| table.get(&entry(key, reader)));
            read.filter(|read| now < read.until)
        };
        last(connection).or_else(|| last(ANY)).and_then(|read| read.alive_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_read_counts_before_the_last_one_within_limits() {
        let (reads, key, at) = (RecentReads::default(), KeyHash(0), WallMs(5));
        let based_on = |now| [1, 2, 3].map(|writer| reads.alive_at(key, writer, now).is_some());
        reads.note(key, 1, at, true);
        assert_eq!(based_on(at), [true; 3]);
        assert_eq!(based_on(at.plus(REDIS_READ_MEMORY)), [false; 3]);
        reads.note(key, 2, at, false);
        assert_eq!(based_on(at), [true, false, false]);
        reads.refused(key, 1, at);
        assert_eq!(based_on(at), [true, false, false]);
        assert_eq!(based_on(at.plus(REDIS_REFUSED_READ_MEMORY)), [false; 3]);
        reads.note(key, 1, at, true);
        for other in 1..=REDIS_READS_MAX as u128 {
            reads.note(KeyHash(other << 8), 1, at, true);
        }
        assert_eq!(based_on(at), [false; 3]);
    }
}
