//! The keys that have a value in a backup. Backups are sorted by key hash and listings by key, so a
//! rollback looks up each listed key in a sorted file of hashes.

use std::cmp::Ordering;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};

use dynamo_core::key::ObjectKey;
use tempfile::SpooledTempFile;

/// Bytes that stay in memory: a quarter of a million keys. More go to an unnamed temporary file.
const MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

const HASH_BYTES: usize = size_of::<u128>();

pub(super) struct SavedKeys {
    file: BufWriter<SpooledTempFile>,
    count: u64,
    last: u128,
}

impl SavedKeys {
    pub(super) fn new() -> Self {
        Self { file: BufWriter::new(SpooledTempFile::new(MEMORY_BYTES_MAX)), count: 0, last: 0 }
    }

    /// All keys are added before the first lookup, in scan order.
    pub(super) fn push(&mut self, object: &ObjectKey) -> io::Result<()> {
        if object.position().0 < self.last {
            return Err(io::Error::other("the keys of the backup are out of order"));
        }
        (self.count, self.last) = (self.count + 1, object.position().0);
        self.file.write_all(&self.last.to_be_bytes())
    }

    pub(super) fn contains(&mut self, object: &ObjectKey) -> io::Result<bool> {
        let (mut low, mut high, mut hash) = (0, self.count, [0; HASH_BYTES]);
        while low < high {
            let middle = u64::midpoint(low, high);
            self.file.seek(SeekFrom::Start(middle * HASH_BYTES as u64))?;
            self.file.get_mut().read_exact(&mut hash)?;
            match u128::from_be_bytes(hash).cmp(&object.position().0) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(true),
                Ordering::Greater => high = middle,
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_in_memory_and_on_disk() {
        let mut all: Vec<_> =
            (0..2001).map(|key| ObjectKey::parse("b", &key.to_string()).unwrap()).collect();
        all.sort_by_key(ObjectKey::position);
        for memory in [100, MEMORY_BYTES_MAX] {
            let file = BufWriter::new(SpooledTempFile::new(memory));
            let mut keys = SavedKeys { file, ..SavedKeys::new() };
            all.iter().step_by(2).for_each(|key| keys.push(key).unwrap());
            assert!(keys.push(&all[1]).is_err());
            for (at, key) in all.iter().enumerate() {
                assert_eq!(keys.contains(key).unwrap(), at % 2 == 0);
            }
        }
    }
}
