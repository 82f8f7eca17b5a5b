//! An object that is about to be stored.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use atoll_client::{Bucket, Put};
use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::VALUE_BYTES_MAX;
use request_router::limits::TTL_S_MAX;
use xxhash_rust::xxh3::xxh3_128;

use super::line::LineError;

/// Content type of JSON.
pub(super) const JSON: &str = "application/json";

/// Stands for a key in sets that may have all keys of a file.
pub(super) type KeyHash = u128;

/// One version of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    pub key: Bytes,
    pub value: Bytes,
    /// True if the bytes are the change that makes a counter, set, register or map.
    pub is_change: bool,
    /// Its content type, if it has one.
    pub content_type: Option<String>,
    /// Its metadata.
    pub meta: BTreeMap<String, String>,
    /// Time at which it expires.
    pub expires_at: Option<SystemTime>,
    /// True if the TTL of a bucket must not give it an expiry.
    pub never_expires: bool,
    /// True if its expiry, or that it has none, counts as the bucket's.
    pub is_sliding: bool,
}

impl Object {
    /// The same object, if a bucket can have it.
    ///
    /// Fails with [`LineError`] for a key or value that is too long, or an empty key.
    pub fn check(self, bucket: &str) -> Result<Self, LineError> {
        if self.value.len() > VALUE_BYTES_MAX {
            return Err(LineError::TooLong);
        }
        let name = bucket.parse().and_then(|bucket| ObjectKey::new(bucket, self.key.clone()));
        name.map_err(|error| LineError::Exported(error.to_string()))?;
        Ok(self)
    }

    /// True if it expires before `now`.
    pub fn has_expired(&self, now: SystemTime) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// The put that stores it.
    pub(crate) fn put(&self, bucket: &Bucket) -> Put {
        if self.is_change {
            // Applied to a state, it would count twice.
            // Together the two make its counters initial values, so two imports at once count once.
            return bucket.change_json(&self.key, self.value.clone()).if_absent().convert(true);
        }
        let mut put = bucket.put(&self.key, self.value.clone());
        if let Some(name) = &self.content_type {
            put = put.content_type(name);
        }
        for (name, value) in &self.meta {
            put = put.meta(name, value);
        }
        if let Some(at) = self.expires_at {
            put = put.expires_at(at);
        }
        self.with_origin(if self.never_expires { put.never_expires() } else { put })
    }

    /// Adds the origin of its expiry to a `write` that sets this expiry.
    pub(crate) fn with_origin(&self, write: Put) -> Put {
        if self.is_sliding { write.sliding() } else { write }
    }

    /// The time to live that ends with its expiry. It is rounded down, but never to zero, which
    /// would leave the choice to the bucket.
    pub(crate) fn time_left(&self, now: SystemTime) -> Option<Duration> {
        let left = self.expires_at?.duration_since(now).unwrap_or_default();
        Some(Duration::from_secs(left.as_secs().clamp(1, TTL_S_MAX)))
    }

    pub(super) fn key_hash(&self) -> KeyHash {
        xxh3_128(&self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_one_that_routers_take() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let rows = [
            (None, None),
            (Some(310_999), Some(300)),
            (Some(10_001), Some(1)),
            (Some(9_000), Some(1)),
            (Some(2_000 * TTL_S_MAX), Some(TTL_S_MAX)),
        ];
        for (expires_ms, seconds) in rows {
            let object = Object {
                key: "k".into(),
                value: "v".into(),
                is_change: false,
                content_type: None,
                meta: BTreeMap::new(),
                expires_at: expires_ms.map(at),
                never_expires: false,
                is_sliding: false,
            };
            assert_eq!(object.time_left(at(10_000)), seconds.map(Duration::from_secs));
        }
    }
}
