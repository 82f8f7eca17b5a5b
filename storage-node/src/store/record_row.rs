//! The row of a record: its disk form ([`dynamo_core::versions::codec::record`]), compressed if the
//! node is set to. Both kinds of rows are always read. Hints and messages are never compressed.
//!
//! ```text
//! version u8 = 2 │ length of the disk form u32 big-endian │ the disk form as an LZ4 block
//! ```
//! The checksum of the disk form is verified after decompression.

use bytes::Bytes;
use dynamo_core::binary::DecodeError;
use dynamo_core::versions::clock::record::Record;
use dynamo_core::versions::codec::record as plain;

use crate::engine::Rows;
use crate::limits::{COMPRESSED_BYTES_MAX, COMPRESSED_BYTES_MIN, COMPRESSION_GAIN_PART};

const COMPRESSED_FORMAT: u8 = 2;

const HEAD_BYTES: usize = 1 + size_of::<u32>();

/// The row of `record` under `key`. It is compressed only if that pays.
pub(super) fn encode_record(key: &[u8], record: &Record, compresses: bool) -> Bytes {
    let form = plain::encode_record(key, record);
    if !compresses || !(COMPRESSED_BYTES_MIN..=COMPRESSED_BYTES_MAX).contains(&form.len()) {
        return form;
    }
    let block = lz4_flex::block::compress(&form);
    let pays = HEAD_BYTES + block.len() <= form.len() - form.len() / COMPRESSION_GAIN_PART;
    match u32::try_from(form.len()) {
        Ok(length) if pays => {
            [&[COMPRESSED_FORMAT], &length.to_be_bytes()[..], &block].concat().into()
        }
        _ => form,
    }
}

/// Decodes the row under `key` after verifying its checksum.
pub(super) fn decode_record(key: &[u8], stored: Bytes) -> Result<Record, DecodeError> {
    let Some((length, block)) = compressed(&stored) else {
        return plain::decode_record(key, stored);
    };
    let form = Some(length)
        .filter(|length| *length <= COMPRESSED_BYTES_MAX)
        .and_then(|length| lz4_flex::block::decompress(block, length).ok())
        .filter(|form| form.len() == length);
    plain::decode_record(key, form.ok_or(DecodeError::Invalid("compressed record"))?.into())
}

/// The length of the disk form and the block, if the row is compressed.
fn compressed(stored: &[u8]) -> Option<(usize, &[u8])> {
    let (length, block) = stored.strip_prefix(&[COMPRESSED_FORMAT])?.split_first_chunk()?;
    Some((usize::try_from(u32::from_be_bytes(*length)).ok()?, block))
}

/// Bytes of a row after decompression.
pub(super) fn plain_bytes(stored: &[u8]) -> usize {
    compressed(stored).map_or(stored.len(), |(length, _)| length)
}

/// The first `rows` that have at most `bytes` after decompression, and at least one. The engine
/// limits a page by its stored bytes, which may stand for 250 times as many.
pub(super) fn within(mut rows: Rows, bytes: usize) -> Rows {
    let mut sum = 0usize;
    let beyond = rows.iter().position(|(_, stored)| {
        sum = sum.saturating_add(plain_bytes(stored));
        sum > bytes
    });
    rows.truncate(beyond.map_or(usize::MAX, |beyond| beyond.max(1)));
    rows
}

#[cfg(test)]
mod tests {
    use dynamo_core::entropy::{Entropy, SplitMix};
    use dynamo_core::id::{ActorId, NodeId, PutId};
    use dynamo_core::versions::clock::dot::Dot;
    use dynamo_core::versions::clock::dvv::Dvv;
    use dynamo_core::versions::clock::hlc::Hlc;
    use dynamo_core::versions::clock::record::{Content, Sibling, Value};
    use proptest::prelude::*;

    use super::*;

    /// A row as it was first written. A later compressor may make other bytes, and must read these.
    fn golden() -> Vec<u8> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/store/tests/golden/record_v2.txt");
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            let row = encode_record(b"key", &sample(), true);
            std::fs::write(path, service_kit::text::hex(&row) + "\n").unwrap();
        }
        let text = std::fs::read_to_string(path).unwrap();
        let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        (0..text.trim().len()).step_by(2).map(byte).collect()
    }

    fn record(bytes: Vec<u8>) -> Record {
        let dot = Dot { actor: ActorId { node: NodeId(1), epoch: 2 }, counter: 3 };
        let content = Content::Value(Value { bytes: bytes.into(), ..Value::default() });
        Record::new(Dvv::new(), [Sibling { dot, put_id: PutId(4), stamp: Hlc(5), content }])
    }

    fn sample() -> Record {
        record(br#"{"item":"milk","count":2},"#.repeat(20))
    }

    #[test]
    fn the_golden_row_is_read_and_no_flipped_bit_changes_its_record() {
        let golden = golden();
        assert_eq!(golden[0], COMPRESSED_FORMAT);
        assert_eq!(decode_record(b"key", golden.clone().into()), Ok(sample()));
        assert!(decode_record(b"other", golden.clone().into()).is_err());
        for bit in 0..golden.len() * 8 {
            let mut flipped = golden.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let read = decode_record(b"key", flipped.into());
            assert!(read.is_err() || read == Ok(sample()), "bit {bit}");
        }
    }

    #[test]
    fn a_row_is_compressed_only_if_asked_for_and_if_it_pays() {
        let mut entropy = SplitMix::new(1);
        let noise = (0..500).flat_map(|_| entropy.next_u64().to_be_bytes()).collect();
        let cases = [
            (sample(), true, true),
            (sample(), false, false),
            (record(vec![0; 100]), true, false),
            (record(noise), true, false),
        ];
        for (record, compresses, is_compressed) in cases {
            let (row, form) =
                (encode_record(b"k", &record, compresses), plain::encode_record(b"k", &record));
            assert_eq!((row != form, plain_bytes(&row)), (is_compressed, form.len()));
        }
    }

    #[test]
    fn a_page_is_limited_by_its_bytes_after_decompression() {
        let row = (Bytes::new(), encode_record(b"k", &record(vec![0; 10_000]), true));
        for (bytes, rows) in [(1, 1), (25_000, 2), (100_000, 5)] {
            assert_eq!(within(vec![row.clone(); 5], bytes).len(), rows);
        }
    }

    proptest! {
        #[test]
        fn rows_round_trip(part in prop::collection::vec(any::<u8>(), 0..300), times in 0..20usize) {
            let record = record(part.repeat(times));
            prop_assert_eq!(decode_record(b"k", encode_record(b"k", &record, true)), Ok(record));
        }
    }
}
