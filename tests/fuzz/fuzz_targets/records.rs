//! Records on disk, and in the messages between replicas.
//!
//! An input is a message, or has a record in each part. The target fixes the checksum of a record
//! and the length of a message's header.

#![no_main]

use bytes::Bytes;
use dynamo_core::binary::DecodeError;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::shed;
use dynamo_core::versions::client_view::read_view;
use dynamo_core::versions::messages::replica::{
    ReplicaOp, ReplicaResult, decode_request, decode_response, encode_request, encode_response,
};
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::{decode_record, encode_record};
use dynamo_core::versions::record::digest::RecordDigest;
use fuzz::{in_proportion, parts};
use serde_json::value::RawValue;

const KEY: &[u8] = b"key";

/// The time of the golden record.
const NOW: WallMs = WallMs(1_790_000_000_000);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    if data.starts_with(b"ATF1") {
        return check_message(data);
    }
    let records: Vec<Record> = parts(data).iter().take(2).filter_map(|p| decoded(p)).collect();
    if let [one, other] = &records[..] {
        check_sync(one, other);
    }
});

fn decoded(part: &[u8]) -> Option<Record> {
    let mut stored = part.to_vec();
    if let [format, a, b, c, d, payload @ ..] = &mut stored[..] {
        let sum = crc32c::crc32c_append(crc32c::crc32c(KEY), payload);
        [*a, *b, *c, *d] = (sum ^ u32::from(format.wrapping_sub(1))).to_be_bytes();
    }
    let stored = Bytes::from(stored);
    let record = in_proportion(stored.len(), || decode_record(KEY, stored.clone()));
    assert_ne!(record, Err(DecodeError::Checksum), "the target gets behind the checksum");
    let record = record.ok()?;
    assert_eq!(decode_record(b"kez", stored), Err(DecodeError::Checksum));
    check_record(&record);
    Some(record)
}

/// What a node does with each record that it has taken.
fn check_record(record: &Record) {
    let stored = encode_record(KEY, record);
    let again = decode_record(KEY, stored.clone()).expect("what is stored can be read");
    assert_eq!(&again, record);
    assert_eq!(encode_record(KEY, &again), stored, "with the times of its clock");
    assert_eq!(&record.sync(record), record);
    assert_eq!(RecordDigest::of(&shed(record, NOW)), RecordDigest::of(record));
    read_view(record, NOW, true, None, |_| Ok::<_, ()>(String::new())).expect("a token");
    NameState::of(record);
    assert!(record.clone().last_write().contains(record));
}

/// One dot may have two values here, so only the digests must be equal.
fn check_sync(one: &Record, other: &Record) {
    let both = one.sync(other);
    assert_eq!(RecordDigest::of(&both), RecordDigest::of(&other.sync(one)));
    assert!(both.contains(one) && both.contains(other));
    assert_eq!(one.contains(other), both == *one);
    check_record(&both);
}

fn check_message(data: &[u8]) {
    let mut message = data.to_vec();
    if let Some((prefix, rest)) = message.split_at_mut_checked(8) {
        let mut json = serde_json::Deserializer::from_slice(rest).into_iter::<&RawValue>();
        if let Some(Ok(_)) = json.next() {
            prefix[4..].copy_from_slice(&(json.byte_offset() as u32).to_be_bytes());
        }
    }
    let message = Bytes::from(message);
    if let Ok(ops) = in_proportion(data.len(), || decode_request(message.clone())) {
        assert_eq!(decode_request(encode_request(&ops).unwrap()).unwrap(), ops);
        for op in &ops {
            if let ReplicaOp::Merge { record, .. } = op {
                check_taken(record);
            }
        }
    }
    let count = memchr::memmem::find_iter(data, br#""result""#).count();
    if let Ok(results) = in_proportion(data.len(), || decode_response(message, count)) {
        assert_eq!(decode_response(encode_response(&results).unwrap(), count).unwrap(), results);
        for result in &results {
            if let ReplicaResult::Record { record, .. } = result {
                check_taken(record);
            }
        }
    }
}

/// The disk has no empty content type and no expiry at `u64::MAX`, so only the digests must be equal.
fn check_taken(record: &Record) {
    let stored = decode_record(KEY, encode_record(KEY, record)).expect("what is taken can be read");
    assert_eq!(RecordDigest::of(&stored), RecordDigest::of(record));
    check_record(&stored);
}
