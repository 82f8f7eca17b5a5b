//! Golden files of the forms on disk, for clients and for peers. This build must write the files in
//! `testdata/golden` byte for byte, and must read back the values that they were made from. Later
//! builds rely on them: a changed form gets a new version and a new file.
//!
//! `UPDATE_GOLDEN=1 cargo test --workspace --test it versions::golden` rewrites
//! them; review the difference.

use std::fmt::Write;
use std::path::PathBuf;

use bytes::Bytes;
use dynamo_core::id::{ActorId, NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::params::{Durability, Quorum, WriteQuorum};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::context::{CausalContext, ContextKeys};
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::{Dvv, Run};
use dynamo_core::versions::clock::generation::Generation;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::idempotency::cache::AppliedPut;
use dynamo_core::versions::messages::coordinate::{
    Condition, ContentDto, Evidence, GetMessage, GetResponse, PutMessage, PutResponse, ReplicaView,
    SiblingView, VersionsView,
};
use dynamo_core::versions::messages::placement::Placement;
use dynamo_core::versions::messages::record::{record_from_wire, record_to_wire};
use dynamo_core::versions::messages::replica::{
    RecentPuts, ReplicaOp, ReplicaResult, Reports, decode_request, decode_response,
    decode_response_with_reports, encode_request, encode_response, encode_response_with_reports,
};
use dynamo_core::versions::record::codec::{decode_record, encode_record};
use dynamo_core::versions::record::digest::{Etag, RecordDigest};
use dynamo_core::versions::record::expiry::ExpiryOrigin;
use dynamo_core::versions::record::fingerprint::Fingerprint;
use dynamo_core::versions::record::provenance::{KeyTag, Provenance};
use dynamo_core::versions::record::{Content, Record, Sibling, Value};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use serde::Serialize;
use serde::de::DeserializeOwned;

const A: NodeId = NodeId(0x1111_2222_3333_4444_5555_6666_7777_8888);
const B: NodeId = NodeId(0x99aa_aabb_bbcc_ccdd_ddee_eeff_ff00_0011);
const NOW: WallMs = WallMs(1_790_000_000_000);

fn object() -> ObjectKey {
    ObjectKey::parse("carts", "alice/2026%00").expect("a legal name")
}

/// A record with every possible part.
fn record() -> Record {
    let mut clock = Dvv::new();
    clock.insert_up_to(ActorId { node: A, epoch: 3 }, 300, WallMs(NOW.0 - 10));
    clock.insert_up_to(ActorId { node: B, epoch: 0 }, 2, WallMs(NOW.0 - 20));
    let actor = ActorId { node: B, epoch: 1 };
    clock.insert_run(Run { actor, first: 4, last: 6, at: WallMs(NOW.0 - 30) });
    let value = Value {
        bytes: Bytes::from_static(b"{\"book\":1}"),
        content_type: Some("application/json".into()),
        meta: vec![("colour".into(), "grün".into()), ("size".into(), String::new())],
        expires_at: Some(WallMs(NOW.0 + 60_000)),
    };
    let empty = Value::default();
    let sibling = |node, epoch, counter, content| Sibling {
        dot: Dot { actor: ActorId { node, epoch }, counter },
        put_id: PutId(0xfeed_0000 + u128::from(counter)),
        stamp: Hlc::after(Hlc::at(WallMs(NOW.0 - counter)), WallMs(0)),
        content,
        generation: Default::default(),
        provenance: None,
    };
    Record::new(
        clock,
        [
            sibling(A, 3, 300, Content::Value(value)),
            sibling(B, 0, 2, Content::Tombstone),
            sibling(B, 1, 6, Content::Value(empty)),
        ],
    )
}

fn context() -> CausalContext {
    let record = record();
    CausalContext {
        clock: record.clock().clone(),
        stamp: record.latest_stamp(),
        fastest: Some(B),
        seen: None,
        totals: None,
        omitted: Vec::new(),
        names: Default::default(),
        retried: None,
        generation: Default::default(),
    }
}

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../testdata", "golden", name].iter().collect()
}

#[expect(clippy::disallowed_methods, reason = "a switch of the test, not an input of the core")]
fn update() -> bool {
    std::env::var("UPDATE_GOLDEN").is_ok_and(|value| value == "1")
}

/// Compares `text` with the file, or writes the file.
pub(crate) fn check(name: &str, text: &str) {
    let path = path(name);
    if update() {
        std::fs::write(&path, text).expect("the golden file can be written");
    }
    let golden = std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    assert_eq!(golden, text, "{name} changed: what earlier builds wrote must stay readable");
}

/// Compares bytes, written in hexadecimal with 32 bytes a line.
pub(crate) fn check_bytes(name: &str, bytes: &[u8]) {
    let mut text = String::new();
    for line in bytes.chunks(32) {
        for byte in line {
            write!(text, "{byte:02x}").expect("writing to a string");
        }
        text.push('\n');
    }
    check(name, &text);
}

/// The bytes of a golden file.
pub(crate) fn stored(name: &str) -> Bytes {
    let text = std::fs::read_to_string(path(name)).expect("the golden file exists");
    let digits: String = text.split_whitespace().collect();
    (0..digits.len() / 2)
        .map(|at| u8::from_str_radix(&digits[2 * at..2 * at + 2], 16).expect("hexadecimal"))
        .collect::<Vec<u8>>()
        .into()
}

#[test]
fn disk_record_v1() {
    let key = object().storage_key();
    check_bytes("storage_key_v1.hex", &key);
    check_bytes("record_v1.hex", &encode_record(&key, &record()));
    assert_eq!(decode_record(&key, stored("record_v1.hex")), Ok(record()));
    check_bytes("record_empty_v1.hex", &encode_record(&key, &Record::default()));
    assert_eq!(decode_record(&key, stored("record_empty_v1.hex")), Ok(Record::default()));
}

/// Versions of both cluster versions. One has the tag of another key, as in a hint.
fn record_of_version_8() -> Record {
    let record = record();
    let own = Some(Provenance::of(object().position()));
    let other = own.clone().map(|own| Provenance { key: KeyTag(7), clock: Some(NOW), ..own });
    let marks = [(own, Generation(Hlc(9))), (other, Generation::default()), Default::default()];
    let marked = |(sibling, (provenance, generation)): (&Sibling, _)| Sibling {
        provenance,
        generation,
        ..sibling.clone()
    };
    Record::new(record.clock().clone(), record.siblings().zip(marks).map(marked))
}

#[test]
fn record_v3() {
    let key = object().storage_key();
    let record = record_of_version_8();
    check_bytes("record_v3.hex", &encode_record(&key, &record));
    assert_eq!(decode_record(&key, stored("record_v3.hex")), Ok(record.clone()));
    let (dto, _) = record_to_wire(&record);
    let json = serde_json::to_string(&dto).expect("a message");
    check("record_v3.txt", &format!("{json}\netag {}\n", Etag::of(record.siblings())));
}

#[test]
fn record_v3_with_a_reserve() {
    let (key, record) = (object().storage_key(), record());
    let own = Provenance::of(object().position());
    let provenance = Some(Provenance { retried: Some(NOW), is_hinted: true, ..own });
    let marked = |sibling: &Sibling| Sibling { provenance: provenance.clone(), ..sibling.clone() };
    let record = Record::new(record.clock().clone(), record.siblings().map(marked)).last_write();
    assert_eq!((record.sibling_count(), record.reserve().len()), (1, 2));
    check_bytes("record_v3_reserve.hex", &encode_record(&key, &record));
    assert_eq!(decode_record(&key, stored("record_v3_reserve.hex")), Ok(record.clone()));
    let (dto, values) = record_to_wire(&record);
    let json = serde_json::to_string(&dto).expect("a message");
    check("record_v3_reserve.txt", &format!("{json}\n"));
    let (dto, mut parts) = decode_frame(encode_frame(&dto, &values).unwrap()).unwrap();
    assert_eq!(record_from_wire(dto, &mut parts).unwrap(), record);
}

#[test]
fn record_v4() {
    let key = object().storage_key();
    let plain = record();
    let origins = [ExpiryOrigin::Bucket, ExpiryOrigin::Request].into_iter().cycle();
    let marked = plain.siblings().zip(origins).map(|(sibling, origin)| {
        let expiry = (sibling.content != Content::Tombstone).then_some(origin);
        let provenance = Some(Provenance { expiry, ..Provenance::of(object().position()) });
        Sibling { provenance, ..sibling.clone() }
    });
    let record = Record::new(plain.clock().clone(), marked);
    check_bytes("record_v4.hex", &encode_record(&key, &record));
    assert_eq!(decode_record(&key, stored("record_v4.hex")), Ok(record.clone()));
    let (dto, values) = record_to_wire(&record);
    let json = serde_json::to_string(&dto).expect("a message");
    check("record_v4.txt", &format!("{json}\n"));
    let (dto, mut parts) = decode_frame(encode_frame(&dto, &values).unwrap()).unwrap();
    assert_eq!(record_from_wire(dto, &mut parts).unwrap(), record);
}

/// Nodes of different versions compare digests, and clients keep entity tags.
#[test]
fn digests_v1() {
    let (digest, empty) = (RecordDigest::of(&record()), RecordDigest::of(&Record::default()));
    let etag = Etag::of(record().siblings());
    check("digests_v1.txt", &format!("record {digest}\nempty {empty}\netag {etag}\n"));
}

#[test]
fn context_token_v1() {
    let keys = ContextKeys::derive([&b"golden cluster secret"[..]]).expect("one secret");
    let mut text = String::new();
    for context in [context(), CausalContext::default()] {
        text.push_str(&keys.encode(&object(), &context).expect("short"));
        text.push('\n');
    }
    check("context_v1.txt", &text);
    let golden = std::fs::read_to_string(path("context_v1.txt")).expect("the file exists");
    let read: Vec<CausalContext> =
        golden.lines().map(|token| keys.decode(&object(), token).expect("genuine")).collect();
    assert_eq!(read, [context(), CausalContext::default()]);
}

#[test]
fn replica_messages_v1() {
    let merge = |hint_for, durability| ReplicaOp::Merge {
        object: object(),
        record: record(),
        hint_for,
        durability,
        puts: Vec::new(),
    };
    let read = |unless, token| ReplicaOp::Read { object: object(), unless, token, put: None };
    let ops = vec![
        merge(None, Durability::Fsync),
        merge(Some(B), Durability::Buffered),
        read(Some(RecordDigest(7)), false),
        read(None, true),
    ];
    check_bytes("replica_request_v1.hex", &encode_request(&ops).expect("short"));
    assert_eq!(decode_request(stored("replica_request_v1.hex")).expect("a request"), ops);
    let results = vec![
        ReplicaResult::Merged,
        ReplicaResult::Record {
            record: record(),
            token: Some("token".into()),
            applied: None,
            puts: RecentPuts::default(),
            holds: true,
        },
        ReplicaResult::Record {
            record: Record::default(),
            token: None,
            applied: None,
            puts: RecentPuts::default(),
            holds: true,
        },
        ReplicaResult::Same { holds: true },
        ReplicaResult::Absent { holds: true },
        ReplicaResult::Refused { code: "overloaded".into() },
    ];
    check_bytes("replica_response_v1.hex", &encode_response(&results).expect("short"));
    let read = decode_response(stored("replica_response_v1.hex"), results.len());
    assert_eq!(read.expect("a response"), results);
}

#[test]
fn replies_of_an_incomplete_replica_v1() {
    let (name, holds) = ("replica_incomplete_response_v1.hex", false);
    let results = vec![
        ReplicaResult::Record {
            record: record(),
            token: None,
            applied: None,
            puts: RecentPuts::default(),
            holds,
        },
        ReplicaResult::Same { holds },
    ];
    check_bytes(name, &encode_response(&results).expect("short"));
    assert_eq!(decode_response(stored(name), results.len()).expect("a response"), results);
}

#[test]
fn a_record_with_its_superseded_puts_v1() {
    let name = "replica_superseded_response_v1.hex";
    let dot = Dot { actor: ActorId { node: B, epoch: 3 }, counter: 9 };
    let put = (PutId(0x78), AppliedPut::undated(dot, Fingerprint::exact(0xabc)));
    let results = |count| {
        let puts = RecentPuts(vec![put; count]);
        [ReplicaResult::Record { record: record(), token: None, applied: None, puts, holds: true }]
    };
    check_bytes(name, &encode_response(&results(1)).expect("short"));
    assert_eq!(decode_response(stored(name), 1).expect("a response"), results(1));
    let too_many = results(dynamo_core::limits::FORWARDED_IDS_MAX + 1);
    assert!(decode_response(encode_response(&too_many).expect("short"), 1).is_err());
}

#[test]
fn questions_about_a_put_v1() {
    check_questions("put", Fingerprint::exact(0xabc));
    check_questions("alias", Fingerprint { exact: 0xabc, canonical: 0xdef });
}

#[test]
fn replica_response_with_owners_matches_its_file() {
    let results = vec![ReplicaResult::Merged];
    let reports = |owners| Reports { owners, claims: Vec::new() };
    let encoded = |owners| encode_response_with_reports(&results, reports(owners)).expect("short");
    let placed = |owners, holders| Placement { owners, holders };
    for (name, holders) in
        [("replica_owners_response_v1.hex", vec![]), ("replica_holders_response_v1.hex", vec![A])]
    {
        let owners = vec![placed(vec![A, B], holders)];
        check_bytes(name, &encoded(owners.clone()));
        let read = decode_response_with_reports(stored(name), 1).expect("a response");
        assert_eq!(read, (results.clone(), reports(owners)));
    }
    for owners in [
        vec![placed(vec![A], vec![]); 2],
        vec![placed(vec![A; 256], vec![])],
        vec![placed(vec![A], vec![A; 256])],
    ] {
        assert!(decode_response_with_reports(encoded(owners), 1).is_err());
    }
}

fn check_questions(name: &str, content: Fingerprint) {
    let [request, response] =
        ["request", "response"].map(|kind| format!("replica_{name}_{kind}_v1.hex"));
    let put = Some(PutId(0x77));
    let dot = Dot { actor: ActorId { node: B, epoch: 3 }, counter: 9 };
    let told = AppliedPut::undated(dot, content);
    let ops = vec![
        ReplicaOp::Read { object: object(), unless: None, token: false, put },
        ReplicaOp::Merge {
            object: object(),
            record: record(),
            hint_for: None,
            durability: Durability::Fsync,
            puts: vec![(PutId(0x78), told)],
        },
    ];
    check_bytes(&request, &encode_request(&ops).expect("short"));
    assert_eq!(decode_request(stored(&request)).expect("a request"), ops);
    let applied = Some(told);
    let results = vec![ReplicaResult::Record {
        record: record(),
        token: None,
        applied,
        puts: RecentPuts::default(),
        holds: true,
    }];
    check_bytes(&response, &encode_response(&results).expect("short"));
    let read = decode_response(stored(&response), results.len());
    assert_eq!(read.expect("a response"), results);
}

/// Compares a message with its file. The header of a frame is stored as text, which is easier to
/// read.
fn check_message<M: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
    name: &str,
    message: &M,
    body: &[Bytes],
) {
    let frame = encode_frame(message, body).expect("short");
    check_bytes(&format!("{name}.hex"), &frame);
    let (read, mut parts) =
        decode_frame::<M>(stored(&format!("{name}.hex"))).expect("the golden frame");
    assert_eq!(read, *message);
    for part in body {
        assert_eq!(parts.take(part.len()).expect("its body"), part);
    }
    parts.finish().expect("nothing behind");
}

#[test]
fn put_messages_v1() {
    let body = Bytes::from_static(b"\x00value");
    let put = PutMessage {
        bucket: "carts".into(),
        key: object().key().clone(),
        put_id: PutId(0xfeed),
        context: Some("token".into()),
        content: ContentDto::Value {
            len: body.len(),
            content_type: Some("text/plain".into()),
            meta: vec![("a".into(), "b".into())],
            expires_at: Some(NOW),
            kept_expires_at: None,
        },
        w: Some(WriteQuorum::Any),
        pw: Some(Quorum::All),
        durability: Some(Durability::Buffered),
        return_body: true,
        condition: Some(Condition::Matches(vec!["0123456789abcdef".into()])),
        session: Default::default(),
    };
    check_message("put_message_v1", &put, std::slice::from_ref(&body));
    let mut update = put;
    let ContentDto::Value { expires_at, kept_expires_at, .. } = &mut update.content else {
        panic!("a value")
    };
    std::mem::swap(expires_at, kept_expires_at);
    check_message("put_message_kept_expiry_v1", &update, std::slice::from_ref(&body));
}

#[test]
fn coordinate_messages_v1() {
    let get = GetMessage {
        bucket: "carts".into(),
        key: object().key().clone(),
        r: Some(Quorum::Count(2)),
        pr: Some(Quorum::One),
        notfound_ok: Some(true),
        values: true,
        explain: true,
        as_change: false,
        bytes_max: None,
        entries: None,
    };
    check_message("get_message_v1", &get, &[]);
    let body = Bytes::from_static(b"\x00value");
    let evidence = Evidence {
        acks: 2,
        asked: 2,
        primaries: 1,
        n: 3,
        hinted: 1,
        coordinator: A,
        durability: Durability::Fsync,
    };
    let versions = VersionsView {
        context: Some("token".into()),
        etag: Some("0123456789abcdef".into()),
        deleted: false,
        expired: false,
        custom_expiry: None,
        values: true,
        siblings: vec![SiblingView {
            etag: "fedcba9876543210".into(),
            last_modified: NOW,
            len: body.len(),
            content_type: None,
            meta: vec![],
            expires_at: None,
            is_expiry_requested: false,
            kind: None,
            stored_len: None,
        }],
        sibling_count: 1,
    };
    let replicas = vec![ReplicaView {
        node: A,
        fallback_for: Some(B),
        result: "record".into(),
        holds: true,
        digest: Some(RecordDigest(1).to_string()),
        siblings: vec!["dot".into()],
    }];
    let answer = GetResponse { versions: versions.clone(), evidence: evidence.clone(), replicas };
    check_message("get_answer_v1", &answer, std::slice::from_ref(&body));
    let answer = PutResponse { versions, evidence, replayed: true };
    check_message("put_answer_v1", &answer, std::slice::from_ref(&body));
}
