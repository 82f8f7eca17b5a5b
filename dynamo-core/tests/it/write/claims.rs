//! The claims of conditional writes and of bucket changes: their tables, and their messages.

use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{BUCKET_CLAIM_TIME, KEY_CLAIM_MEMORY, KEY_CLAIM_TIME, KEY_CLAIMS_MAX};
use dynamo_core::membership::buckets::claims::{self as buckets, BucketClaim, BucketClaims};
use dynamo_core::replica::key_claims::KeyClaims;
use dynamo_core::time::Mono;
use dynamo_core::versions::claims::{ClaimId, ClaimReply, ClaimStep, Grant, KeyClaim, Success};
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::messages::replica::{
    ReplicaOp, ReplicaResult, Reports, decode_request_with_claims, decode_response_with_reports,
    encode_request_with_claims, encode_response_with_reports,
};

use crate::versions::golden::{check_bytes, stored};

const KEY: KeyHash = KeyHash(1);

fn claim(number: u64) -> KeyClaim {
    KeyClaim { id: ClaimId(number), stamp: Hlc(number) }
}

fn reply(grant: Grant, lapsed: u64) -> ClaimReply {
    ClaimReply { grant, lapsed: Hlc(lapsed), success: None }
}

#[test]
fn a_key_has_one_claim_until_that_ends_or_lapses() {
    let mut claims = KeyClaims::default();
    assert_eq!(claims.take(KEY, claim(1), PutId(1), true, Mono(0)), reply(Grant::Held, 0));
    assert_eq!(claims.take(KEY, claim(1), PutId(1), true, Mono(1)), reply(Grant::Held, 0));
    assert_eq!(claims.take(KEY, claim(2), PutId(2), true, Mono(1)), reply(Grant::Busy, 0));
    assert!(!claims.end(KEY, ClaimId(2)));
    assert!(claims.end(KEY, ClaimId(1)));
    assert_eq!(claims.take(KEY, claim(3), PutId(3), true, Mono(0)), reply(Grant::Held, 0));

    let later = Mono(0).plus(KEY_CLAIM_TIME);
    assert_eq!(claims.take(KEY, claim(4), PutId(4), true, later), reply(Grant::Held, 3));
    assert!(claims.end(KEY, ClaimId(4)));
    // The request for the lapsed claim arrives a second time.
    assert_eq!(claims.take(KEY, claim(3), PutId(3), true, later), reply(Grant::Busy, 3));
    assert!(!claims.end(KEY, ClaimId(3)));
}

#[test]
fn a_later_attempt_does_not_end_the_claim_of_a_slow_one() {
    let mut claims = KeyClaims::default();
    let later = Mono(0).plus(KEY_CLAIM_TIME);
    let put = PutId(1);
    claims.take(KEY, claim(1), put, true, Mono(0));
    assert_eq!(claims.take(KEY, claim(2), put, true, Mono(1)), reply(Grant::Busy, 0));
    assert_eq!(claims.take(KEY, claim(3), put, false, later), reply(Grant::Unwritable, 0));
    assert_eq!(claims.take(KEY, claim(4), put, true, later), reply(Grant::Held, 0));
    assert!(claims.end(KEY, ClaimId(1)));
    assert_eq!(claims.take(KEY, claim(5), PutId(2), true, later), reply(Grant::Busy, 0));

    let last = later.plus(KEY_CLAIM_TIME);
    assert_eq!(claims.take(KEY, claim(6), put, true, last), reply(Grant::Held, 0));
    assert!(claims.end(KEY, ClaimId(6)));
    assert_eq!(claims.take(KEY, claim(7), PutId(2), true, last), reply(Grant::Held, 4));
}

#[test]
fn a_store_that_refuses_writes_still_tells_of_earlier_claims() {
    let mut claims = KeyClaims::default();
    claims.take(KEY, claim(1), PutId(1), true, Mono(0));
    claims.lapse(KEY, ClaimId(1));
    assert_eq!(claims.take(KEY, claim(2), PutId(2), true, Mono(0)), reply(Grant::Held, 1));
    assert_eq!(claims.take(KEY, claim(3), PutId(3), false, Mono(0)), reply(Grant::Unwritable, 2));
}

#[test]
fn claims_are_forgotten_by_their_age_and_their_number() {
    let mut claims = KeyClaims::default();
    claims.take(KEY, claim(1), PutId(1), true, Mono(0));
    let later = Mono(0).plus(KEY_CLAIM_MEMORY);
    assert_eq!(claims.take(KEY, claim(2), PutId(2), true, later), reply(Grant::Held, 0));
    for key in 2..=KEY_CLAIMS_MAX as u128 + 1 {
        claims.take(KeyHash(key), claim(3), PutId(3), true, later);
    }
    assert!(!claims.end(KEY, ClaimId(2)));
}

#[test]
fn claims_in_replica_messages_match_their_files() {
    let object = ObjectKey::parse("codes", "a").unwrap();
    let ops = vec![ReplicaOp::Read { object, unless: None, token: false, put: None }; 4];
    let (release, end) = (ClaimStep::Release(ClaimId(2)), ClaimStep::End(ClaimId(u64::MAX)));
    let steps = vec![(0, ClaimStep::Take(claim(1))), (2, release), (3, end)];
    let encoded = |steps| encode_request_with_claims(&ops, steps).unwrap();
    check_bytes("replica_claims_request_v1.hex", &encoded(steps.clone()));
    let read = decode_request_with_claims(stored("replica_claims_request_v1.hex"));
    assert_eq!(read.unwrap(), (ops.clone(), steps));
    for wrong in
        [vec![(4, end)], vec![(1, end), (1, end)], vec![(0, ClaimStep::Take(claim(u64::MAX)))]]
    {
        assert!(decode_request_with_claims(encoded(wrong)).is_err());
    }

    let results = vec![ReplicaResult::Merged; 3];
    let won = |success| ClaimReply { success: Some(success), ..reply(Grant::Held, 0) };
    let refused = ClaimReply { grant: Grant::Unwritable, ..won(Success::Hinted) };
    let claims = vec![(0, reply(Grant::Busy, 7)), (1, won(Success::Exclusive)), (2, refused)];
    let reports = Reports { owners: Vec::new(), claims };
    let encoded = encode_response_with_reports(&results, reports.clone()).unwrap();
    check_bytes("replica_claims_response_v1.hex", &encoded);
    let read = decode_response_with_reports(stored("replica_claims_response_v1.hex"), 3);
    assert_eq!(read.unwrap(), (results, reports));
}

#[test]
fn a_bucket_has_one_claim_until_that_ends_or_lapses() {
    let claim = |id| BucketClaim { bucket: "carts".to_owned(), id };
    let mut claims = BucketClaims::default();
    assert!(claims.take(&claim(1), Mono(0)));
    assert!(!claims.take(&claim(2), Mono(0)));
    assert!(claims.take(&BucketClaim { bucket: "other".to_owned(), id: 3 }, Mono(0)));
    assert!(!claims.end(&claim(2)));
    assert!(claims.end(&claim(1)));
    // Its request has come after its end.
    assert!(!claims.take(&claim(2), Mono(0)));
    assert!(claims.take(&claim(4), Mono(0)));
    assert!(claims.take(&claim(5), Mono(0).plus(BUCKET_CLAIM_TIME)));
    assert!(!claims.end(&claim(4)));

    let steps = [buckets::ClaimStep::Take(claim(1)), buckets::ClaimStep::End(claim(2))];
    let json = r#"[{"take":{"bucket":"carts","id":1}},{"end":{"bucket":"carts","id":2}}]"#;
    assert_eq!(serde_json::to_string(&steps).unwrap(), json);
}
