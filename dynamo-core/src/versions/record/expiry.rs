//! The expiry that a write sets, and whether a client has requested it.
//!
//! Invariant: an expiry that a client has requested changes only if a client asks for another, or replaces
//! the value without passing it on. One from the bucket's TTL slides, whatever that TTL is by then.
//!
//! From cluster version 9 on, a plain value records its [`ExpiryOrigin`] in its provenance, and a CRDT
//! in its expiry marks. For the plain values from before, a read [infers](looks_custom) it from marks in the
//! put id and from the times. Ids keep those marks at version 9, where nothing reads them, because a retry
//! that spans the finalization must have the id of its first attempt.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::expired::written_expiry;
use super::{Content, Sibling};
use crate::cluster_version::ClusterVersion;
use crate::id::PutId;
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

/// The first bits of the id of a put with a requested expiry.
const REQUESTED: u128 = u32::from_be_bytes(*b"\0exp") as u128;

/// The first bits of the id of a put that passes on the bucket's expiry of an earlier write.
const SLIDING: u128 = u32::from_be_bytes(*b"\0sld") as u128;

/// The bits of such an id that stay random.
const RANDOM_BITS: u32 = 96;

/// An expiry counts as the bucket's if it is near the time of the last write plus the TTL. The two
/// times come from different clocks, so at least this difference is allowed.
const EXPIRY_TOLERANCE_MS_MIN: u64 = 500;

/// The difference that covers a write that has waited in a queue. It is allowed if it is at most a
/// quarter of the TTL.
const EXPIRY_TOLERANCE_MS_QUEUED: u64 = 10_000;

/// A tenth of the TTL is allowed, up to this. It covers a clock that has been stepped back.
const EXPIRY_TOLERANCE_MS_MAX: u64 = 6 * 60 * 1000;

/// A stamp that is ahead of the clock by more than this is no measure of an expiry.
const STAMP_LEAD_MS_MAX: u64 = EXPIRY_TOLERANCE_MS_MIN / 2;

/// Where the expiry of a plain value comes from, or that it has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExpiryOrigin {
    Bucket,
    Request,
}

/// What a client has said about the expiry of its write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AskedExpiry {
    /// The write gets the bucket's TTL. A change leaves a requested expiry alone.
    Nothing,
    /// The expiry replaces the stored one, and counts as the bucket's.
    Sliding,
    /// The expiry replaces the stored one, and is requested.
    Fixed,
}

impl AskedExpiry {
    /// For a write over HTTP with this time to live or `exact` expiry, in a bucket with `bucket_ttl_s`.
    pub fn of(ttl_s: Option<u64>, exact: Option<ExactExpiry>, bucket_ttl_s: u64) -> Self {
        match (ttl_s, exact) {
            (None, None) => Self::Nothing,
            (Some(ttl_s), None) if ttl_s == bucket_ttl_s => Self::Sliding,
            _ => Self::Fixed,
        }
    }

    /// For a Redis command with this `rule`. Only a copy has an expiry without requesting it.
    pub fn of_redis(rule: ExpiryRule, expires_at: Option<WallMs>) -> Self {
        match (rule, expires_at) {
            (ExpiryRule::Requested, _) => Self::Fixed,
            (_, Some(_)) => Self::Sliding,
            (_, None) => Self::Nothing,
        }
    }

    pub(crate) fn origin(self) -> ExpiryOrigin {
        if self == Self::Fixed { ExpiryOrigin::Request } else { ExpiryOrigin::Bucket }
    }
}

/// True if a touch may still ask for no expiry with a time to live of 0, as the programs for 0.10.0 do.
pub fn allows_zero_ttl(version: ClusterVersion) -> bool {
    version < ClusterVersion::V0_11
}

impl Sibling {
    /// `None` for a version from before cluster version 9, a tombstone and a CRDT.
    pub fn expiry_origin(&self) -> Option<ExpiryOrigin> {
        self.provenance.as_ref()?.expiry
    }

    /// True if a client has requested the expiry of this plain value. Without an origin, every touch counts.
    pub(crate) fn has_requested_expiry(&self) -> bool {
        match self.expiry_origin() {
            Some(origin) => origin == ExpiryOrigin::Request,
            None => is_requested_by(self.put_id) || self.touched_at() != Hlc::default(),
        }
    }

    /// True if a client is known to have requested the expiry of this plain value.
    pub(crate) fn has_recorded_request(&self) -> bool {
        self.expiry_origin().map_or(is_requested_by(self.put_id), |it| it == ExpiryOrigin::Request)
    }

    /// The time of its put or last touch, by their stamps.
    fn stamped_at(&self) -> WallMs {
        self.stamp.max(self.touched_at()).wall()
    }

    /// The time at which a plain value got its expiry.
    pub(crate) fn written_at(&self) -> WallMs {
        self.provenance.as_ref().and_then(|it| it.clock).unwrap_or_else(|| self.stamped_at())
    }

    /// Records in a new plain version that its coordinator's clock shows `now`, if that is necessary.
    pub(crate) fn with_clock(mut self, now: WallMs) -> Self {
        let is_ahead = self.stamped_at().0.saturating_sub(now.0) > STAMP_LEAD_MS_MAX;
        if let Some(provenance) = &mut self.provenance {
            provenance.clock = written_expiry(&self.content).and(is_ahead.then_some(now));
        }
        self
    }
}

/// An expiry that a put asks for, whatever the TTL of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExactExpiry {
    At(WallMs),
    Never,
}

impl ExactExpiry {
    /// The word for [`Self::Never`] in a request or response.
    pub const NEVER: &str = "never";

    pub fn of(expires_at: Option<WallMs>) -> Self {
        expires_at.map_or(Self::Never, Self::At)
    }

    pub fn time(self) -> Option<WallMs> {
        match self {
            Self::At(time) => Some(time),
            Self::Never => None,
        }
    }
}

/// How the expiry of a write relates to the stored one, and to the TTL of the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExpiryRule {
    /// The expiry of the write, or else that of the bucket, replaces the stored one.
    #[default]
    Replace,
    /// The client has asked for exactly this expiry, or for none.
    Requested,
    /// A change gets the expiry of the bucket, unless the stored one was requested or is later.
    OnlyDefault,
    /// A change leaves the stored expiry alone, and gives only a new object that of the bucket.
    Kept,
}

impl ExpiryRule {
    /// The default TTL of the write in a bucket with `ttl_s`; 0 for none.
    pub fn default_ttl_s(self, ttl_s: u64) -> u64 {
        if self == Self::Requested { 0 } else { ttl_s }
    }

    /// The rule of a put that asks for the `exact` expiry, if any.
    pub fn of_put(exact: Option<ExactExpiry>) -> Self {
        Self::of_copy(exact.is_some())
    }

    /// The id for a write under this rule. All attempts of the write get the same one from `given`.
    pub fn put_id(self, given: PutId) -> PutId {
        if self == Self::Requested { marked(REQUESTED, given) } else { given }
    }

    /// The rule of a write that copies a value with its expiry.
    pub fn of_copy(is_requested: bool) -> Self {
        if is_requested { Self::Requested } else { Self::Replace }
    }

    /// True for the rule that is not written in a message.
    pub fn is_replace(&self) -> bool {
        *self == Self::Replace
    }
}

/// The id for a put with an exact expiry that still counts as the bucket's, such as an operator's edit.
pub(crate) fn sliding_put_id(given: PutId) -> PutId {
    marked(SLIDING, given)
}

fn marked(mark: u128, given: PutId) -> PutId {
    // A client's ids can differ in their first bits alone.
    let hash = xxh3_128(&given.0.to_be_bytes());
    PutId((mark << RANDOM_BITS) | (hash % (1 << RANDOM_BITS)))
}

/// True for the id of a put with [`ExpiryRule::Requested`].
fn is_requested_by(put: PutId) -> bool {
    put.0 >> RANDOM_BITS == REQUESTED
}

/// The expiry that a client must ask for when it replaces the plain `versions`, in a bucket with `ttl_s`.
/// `None` if the bucket's TTL may renew them. The version that lives longest decides.
pub fn custom_expiry<'a>(
    versions: impl IntoIterator<Item = &'a Sibling>,
    ttl_s: u64,
) -> Option<ExactExpiry> {
    let with_expiry = versions.into_iter().filter_map(|version| match &version.content {
        Content::Value(value) => Some((version, value.expires_at)),
        Content::Tombstone => None,
    });
    let (longest, expires_at) = with_expiry.max_by_key(|(_, at)| (at.is_none(), *at))?;
    let is_custom = longest.has_recorded_request()
        || (longest.expiry_origin().is_none() && looks_custom(longest, expires_at, ttl_s));
    is_custom.then_some(ExactExpiry::of(expires_at))
}

/// True unless a `version` without an origin seems to have got the TTL that its bucket has now.
fn looks_custom(version: &Sibling, expires_at: Option<WallMs>, ttl_s: u64) -> bool {
    let Some(expires_at) = expires_at else { return ttl_s > 0 };
    let ttl_ms = ttl_s.saturating_mul(1000);
    // A router whose clock is ahead may have chosen both the stamp and the expiry.
    let is_default = [version.written_at(), version.stamped_at()].into_iter().any(|written| {
        expires_at.0.abs_diff(written.0.saturating_add(ttl_ms)) <= tolerance_ms(ttl_ms)
    });
    ttl_s == 0 || !(is_default || version.put_id.0 >> RANDOM_BITS == SLIDING)
}

/// How far an expiry may be from its write plus `ttl_ms`, and still count as the bucket's.
fn tolerance_ms(ttl_ms: u64) -> u64 {
    let wanted = (ttl_ms / 10).clamp(EXPIRY_TOLERANCE_MS_QUEUED, EXPIRY_TOLERANCE_MS_MAX);
    wanted.min(ttl_ms / 4).max(EXPIRY_TOLERANCE_MS_MIN)
}

/// The expiry of a value that is written at `now`; `None` if it never expires. It is the first of
/// these that is set: `asked`, the expiry that the request asks for; `ttl_s`, the time to live of
/// its bucket (0 for none); `kept`, the expiry of the versions that the client has read.
pub fn expiry_of_put(
    asked: Option<WallMs>,
    ttl_s: u64,
    kept: Option<WallMs>,
    now: WallMs,
) -> Option<WallMs> {
    let of_bucket = (ttl_s > 0).then(|| now.plus(Duration::from_secs(ttl_s)));
    asked.or(of_bucket).or(kept)
}

/// The expiry that a value keeps if it replaces versions with these expiries: the latest. `None` if
/// one of them never expires, or if there are none.
pub fn latest_expiry(versions: impl IntoIterator<Item = Option<WallMs>>) -> Option<WallMs> {
    let mut latest = None;
    for expires_at in versions {
        latest = latest.max(Some(expires_at?));
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;
    use crate::versions::apply::command::PutCommand;
    use crate::versions::apply::put::coordinate_put;
    use crate::versions::clock::actor::Actor;
    use crate::versions::record::{Record, Value};

    #[test]
    fn a_session_slides_after_the_clock_was_set_back() {
        let (ttl_s, mut actor) = (1800, Actor::resumed(NodeId(1), 1));
        let mut save = |record: &Record, now: WallMs| {
            let value =
                Value { expires_at: expiry_of_put(None, ttl_s, None, now), ..Value::default() };
            let command = PutCommand {
                reconciliation: crate::params::Reconciliation::Lww,
                ..PutCommand::new(PutId(now.0.into()), Content::Value(value))
            };
            coordinate_put(record, &command, &mut actor, now).unwrap().record
        };
        let first = save(&Record::default(), WallMs(3_600_000));
        let second = save(&first, WallMs(3_000_000));
        assert_eq!(custom_expiry(second.siblings(), ttl_s), None);
        assert!(custom_expiry(second.siblings(), 2 * ttl_s).is_some(), "the TTL has changed");
    }

    #[test]
    fn tolerance_covers_a_stalled_write_and_a_stepped_clock() {
        let cases =
            [(0, 500), (1, 500), (20, 5_000), (60, 10_000), (1800, 180_000), (86_400, 360_000)];
        for (ttl_s, expected) in cases {
            assert_eq!(tolerance_ms(ttl_s * 1000), expected, "{ttl_s} s");
        }
    }

    #[test]
    fn request_comes_before_bucket_and_bucket_before_read_versions() {
        let (asked, kept, now) = (Some(WallMs(7)), Some(WallMs(9)), WallMs(1_000));
        let cases = [
            (asked, 60, kept, asked),
            (None, 60, kept, Some(WallMs(61_000))),
            (None, 0, kept, kept),
            (None, 0, None, None),
        ];
        for (asked, ttl_s, kept, expected) in cases {
            assert_eq!(expiry_of_put(asked, ttl_s, kept, now), expected);
        }
    }

    #[test]
    fn ids_that_differ_only_in_their_first_bits_stay_different() {
        let ids = [1, 2].map(|first: u128| ExpiryRule::Requested.put_id(PutId(first << 120)));
        assert_ne!(ids[0], ids[1]);
        assert!(ids.into_iter().all(is_requested_by));
    }

    #[test]
    fn merged_value_lives_as_long_as_the_longest_version() {
        let (early, late) = (Some(WallMs(1)), Some(WallMs(2)));
        let cases: [(&[Option<WallMs>], Option<WallMs>); 5] = [
            (&[], None),
            (&[early], early),
            (&[late, early], late),
            (&[late, None], None),
            (&[None, late], None),
        ];
        for (versions, expected) in cases {
            assert_eq!(latest_expiry(versions.iter().copied()), expected, "{versions:?}");
        }
    }
}
