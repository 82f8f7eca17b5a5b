//! Expected failures. Each fails with the name of its section in `docs/known-issues.md`.

use super::with_bucket_ttl;

#[test]
#[should_panic(expected = "bucket-ttl-replaces-expire")]
fn a_change_keeps_a_short_expiry() {
    let (_cluster, mut redis) = with_bucket_ttl();
    redis.check(&[("HSET h a 1", ":1"), ("EXPIRE h 500", ":1")]);
    let expiry = redis.sure("EXPIRETIME h");
    redis.check(&[("HSET h b 2", ":1")]);
    assert_eq!(redis.sure("EXPIRETIME h"), expiry, "bucket-ttl-replaces-expire");
}
