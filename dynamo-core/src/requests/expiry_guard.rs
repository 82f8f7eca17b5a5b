//! The requests that a host refuses while it
//! [doubts its clock](crate::membership::host_status::ProcessStatus::doubts_clock).
//!
//! Invariant: a request with a quorum above one sets or meets an expiry only at a host that has the
//! cluster's time, or whose clock is near that of a peer. Such a request needs a peer anyway.
//!
//! A quorum of one must work at an isolated host, which cannot tell a long downtime from a fast clock.
//! Requests without an expiry are never refused.

use crate::params::{BucketProps, Quorum, WriteQuorum};
use crate::time::WallMs;
use crate::versions::apply::command::Action;
use crate::versions::crdt::visible::expiries;
use crate::versions::record::Record;

/// The decisions for one request, at its router or its coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiryGuard {
    is_on: bool,
}

impl ExpiryGuard {
    /// For a request that waits for `replicas` responses, of which `primaries` must be from primaries.
    pub fn new(doubts_clock: bool, replicas: u8, primaries: u8) -> Self {
        Self { is_on: doubts_clock && replicas.max(primaries) > 1 }
    }

    /// For a write that asks for `w` and `pw`, or else has those of its bucket.
    pub fn of_write(
        doubts_clock: bool,
        props: BucketProps,
        w: Option<WriteQuorum>,
        pw: Option<Quorum>,
    ) -> Self {
        let count = |quorum: Quorum| quorum.resolve(props.n).unwrap_or(props.n);
        let replicas = match w.unwrap_or(props.w) {
            WriteQuorum::Any => 1,
            WriteQuorum::Of(quorum) => count(quorum),
        };
        Self::new(doubts_clock, replicas, pw.map_or(props.in_effect().pw, count))
    }

    /// False if nothing is refused, so that the caller need not load a record.
    pub fn is_on(self) -> bool {
        self.is_on
    }

    /// True if the request must not set `expires_at`, or compare it with the clock.
    pub fn refuses(self, expires_at: Option<WallMs>) -> bool {
        self.is_on && expires_at.is_some()
    }

    pub fn refuses_action(self, action: &Action) -> bool {
        self.refuses(match action {
            Action::Put(value) => value.expires_at,
            Action::Change(change) => change.expires_at,
            Action::Touch { expires_at } => *expires_at,
            Action::Delete => None,
        })
    }

    /// True if the request must not show or change `record`.
    pub fn refuses_record(self, record: &Record) -> bool {
        self.is_on && expiries(record).next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_guarded_unless_one_replica_is_enough() {
        let usual = BucketProps::default();
        let sessions = BucketProps { pr: 2, pw: 2, ..usual };
        let one = Some(WriteQuorum::Of(Quorum::One));
        for (props, w, pw, expected) in [
            (usual, None, None, true),
            (usual, one, None, false),
            (usual, Some(WriteQuorum::Any), None, false),
            (BucketProps { n: 1, ..usual }, None, None, false),
            (sessions, one, None, true),
            (sessions, one, Some(Quorum::One), false),
        ] {
            let guard = ExpiryGuard::of_write(true, props, w, pw);
            assert_eq!(guard.refuses(Some(WallMs(1))), expected, "{props:?} {w:?} {pw:?}");
            assert!(!guard.refuses(None) && !guard.refuses_action(&Action::Delete));
            assert!(!ExpiryGuard::of_write(false, props, w, pw).is_on());
        }
    }
}
