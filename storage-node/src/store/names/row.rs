//! The form of a row of the index.
//!
//! | part | bytes |
//! |---|---|
//! | key | bucket, a zero byte, key |
//! | value | [`NameState`] in one byte, then CRC32C of the key and that byte |
//!
//! Bucket names have no zero byte, so the names of a bucket lie together, in the order of their
//! bytes. A later form can have other values of the first byte, or another length.

use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::versions::name_state::NameState;

/// Bytes of a row's value.
pub(super) const VALUE_BYTES: usize = 5;

/// The key of the row of `name` in `bucket`.
pub(in crate::store) fn row_key(bucket: &Bucket, name: &[u8]) -> Vec<u8> {
    let bucket = bucket.as_str().as_bytes();
    let mut key = Vec::with_capacity(bucket.len() + 1 + name.len());
    key.extend_from_slice(bucket);
    key.push(0);
    key.extend_from_slice(name);
    key
}

/// The least key after all rows of `bucket`.
pub(super) fn end_of(bucket: &Bucket) -> Vec<u8> {
    let mut end = bucket.as_str().as_bytes().to_vec();
    end.push(1);
    end
}

/// The object of a row; `None` if the key is damaged.
pub(super) fn object_of(key: &Bytes) -> Option<ObjectKey> {
    let end = key.iter().position(|byte| *byte == 0)?;
    let bucket = std::str::from_utf8(&key[..end]).ok()?.parse().ok()?;
    ObjectKey::new(bucket, key.slice(end + 1..)).ok()
}

/// The value of the row under `key`.
pub(super) fn encode(key: &[u8], state: NameState) -> [u8; VALUE_BYTES] {
    let code = match state {
        NameState::Alive => 1,
        NameState::Expires => 2,
        NameState::Dead => 3,
    };
    let [a, b, c, d] = checksum(key, code).to_be_bytes();
    [code, a, b, c, d]
}

/// The state in a row; `None` if the row is damaged.
pub(super) fn decode(key: &[u8], value: &[u8]) -> Option<NameState> {
    let (code, crc) = value.split_first()?;
    if crc != checksum(key, *code).to_be_bytes() {
        return None;
    }
    match code {
        1 => Some(NameState::Alive),
        2 => Some(NameState::Expires),
        3 => Some(NameState::Dead),
        _ => None,
    }
}

fn checksum(key: &[u8], code: u8) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), &[code])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STATES: [NameState; 3] = [NameState::Alive, NameState::Expires, NameState::Dead];

    #[test]
    fn the_form_is_the_golden_one_and_any_flipped_bit_is_noticed() {
        let key = row_key(&"photos".parse().unwrap(), b"2026/cat");
        assert_eq!(key, b"photos\x002026/cat");
        let golden = ["01440c6660", "02575c9594", "03a5371697"];
        for (state, golden) in STATES.into_iter().zip(golden) {
            let value = encode(&key, state);
            let hex = service_kit::text::hex(&value);
            assert_eq!(hex, golden);
            assert_eq!(decode(&key, &value), Some(state));
            let row = [key.as_slice(), &value].concat();
            for bit in 0..row.len() * 8 {
                let mut flipped = row.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                let (key, value) = flipped.split_at(key.len());
                assert_eq!(decode(key, value), None, "bit {bit}");
            }
        }
        assert_eq!(decode(&key, b""), None);
    }

    proptest! {
        #[test]
        fn rows_sort_by_bucket_and_then_by_name(
            buckets in prop::array::uniform2("[a-c]{1,2}"),
            names in prop::array::uniform2(prop::collection::vec(any::<u8>(), 1..4)),
        ) {
            let buckets = buckets.map(|bucket| bucket.parse::<Bucket>().unwrap());
            let [a, b] = [0, 1].map(|i| row_key(&buckets[i], &names[i]));
            prop_assert_eq!(a.cmp(&b), (&buckets[0], &names[0]).cmp(&(&buckets[1], &names[1])));
            prop_assert!(a < end_of(&buckets[0]));
            let object = object_of(&Bytes::from(a)).unwrap();
            prop_assert_eq!(object.bucket(), &buckets[0]);
            prop_assert_eq!(object.key(), &names[0]);
        }
    }
}
