//! The operations of a run as its clients saw them: the input of the final checks. A run can record
//! a history. A test can write one by hand, to show that a check notices a violation.

use std::collections::{BTreeMap, BTreeSet};

use crate::checks::edits::Edit;
use crate::checks::order::MadeVersion;
use crate::checks::winners::{ClaimedVersion, Win};
use crate::cluster::store::Key;
use dynamo_core::id::PutId;
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::hlc::Hlc;

/// Outcome of a put for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PutEnd {
    /// Acknowledged.
    Ok,
    /// Refused as not applied.
    Fail,
    /// Unknown.
    Info,
}

/// One put or delete.
#[derive(Debug, Clone)]
pub struct PutEntry {
    /// The client that made it.
    pub client: usize,
    /// The key that was written.
    pub key: Key,
    /// The value that was written; `None` for a delete. The bytes follow from the put's id and the
    /// versions seen.
    pub body: Option<String>,
    /// The puts that the client had seen in the responses that its context came from.
    pub seen: BTreeSet<PutId>,
    /// True if the written value expires.
    pub expires: bool,
    /// Number of coordinators that made a version of it.
    pub minted: u32,
    /// True if a wrong clock has made it look ten minutes old. If another coordinator made a version of it,
    /// that version may stand beside the one that superseded the first.
    pub forgotten: bool,
    /// Number of its attempts that have reached a coordinator, including resent messages.
    pub attempts: u32,
    /// True if an attempt has made a version although it had reached a replica that remembers another.
    pub is_made_knowingly: bool,
    /// True if its acknowledgement says that a fallback has taken part.
    pub is_hinted: bool,
    /// True if a coordinator that had missed a change of the ring or of N has acknowledged it.
    pub has_outdated_ring: bool,
    /// True for a delete that a coordinator has acknowledged without a version, as it found nothing.
    pub has_found_nothing: bool,
    /// Its versions, in a last-write-wins bucket.
    pub versions: Vec<MadeVersion>,
    /// The versions that it has made under a claim.
    pub claimed: Vec<ClaimedVersion>,
    /// Set once a coordinator has acknowledged it as the only winner.
    pub won: Option<Win>,
    /// Time when a coordinator last made a version of it.
    pub last_minted: Mono,
    /// The earliest and the latest stamp that a coordinator gave it.
    pub stamps: (Hlc, Hlc),
    /// True if it was acknowledged from memory and every copy was lost before a flush. A buffered
    /// bucket permits this loss.
    pub volatile: bool,
    /// Its outcome; `None` while it runs.
    pub end: Option<PutEnd>,
    /// Time when it began.
    pub began: Mono,
    /// Time when it ended.
    pub ended: Mono,
}

impl PutEntry {
    /// A write without a value or a context that has just begun.
    #[must_use]
    pub fn begun(client: usize, key: Key, began: Mono) -> Self {
        Self {
            client,
            key,
            body: None,
            seen: BTreeSet::new(),
            expires: false,
            minted: 0,
            forgotten: false,
            attempts: 0,
            is_made_knowingly: false,
            is_hinted: false,
            has_outdated_ring: false,
            has_found_nothing: false,
            versions: Vec::new(),
            claimed: Vec::new(),
            won: None,
            last_minted: Mono(0),
            stamps: (Hlc(u64::MAX), Hlc::default()),
            volatile: false,
            end: None,
            began,
            ended: Mono(u64::MAX),
        }
    }

    /// True if its acknowledgement says that a quorum of the key's present primaries has a version of it.
    #[must_use]
    pub fn has_reached_primaries(&self) -> bool {
        !self.is_hinted && !self.has_outdated_ring && !self.has_found_nothing
    }

    /// True if its versions have their ranks from different proposers.
    #[must_use]
    pub fn has_several_proposers(&self) -> bool {
        self.versions.windows(2).any(|pair| pair[0].proposer != pair[1].proposer)
    }
}

/// One answered get.
#[derive(Debug, Clone)]
pub struct GetEntry {
    /// The client that read.
    pub client: usize,
    /// The key that was read.
    pub key: Key,
    /// Time when its coordinator began.
    pub began: Mono,
    /// Every version with its put and its bytes (`None` for a tombstone).
    pub versions: Vec<(PutId, Option<String>)>,
    /// True if all N primaries answered it.
    pub complete: bool,
}

/// The versions that a replica holds in the end: the put and the bytes of each sibling.
pub type Versions = Vec<(PutId, Option<String>)>;

/// A whole run as its clients saw it, and what the replicas held in the end.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Every attempted put.
    pub puts: BTreeMap<PutId, PutEntry>,
    /// Every answered get, in order of the responses.
    pub gets: Vec<GetEntry>,
    /// For each key, the versions that each primary holds after everything has healed.
    pub last: BTreeMap<Key, Vec<Versions>>,
    /// In a run with changes and touches: what each of the puts asks for.
    pub edits: BTreeMap<PutId, Edit>,
    /// In such a run: the value of each key after everything has healed.
    pub values: BTreeMap<Key, Option<String>>,
    /// The keys for which a host has coordinated a write as the last resort, with a wrong clock that
    /// it had been unable to compare.
    pub served_with_wrong_clock: BTreeSet<Key>,
    /// The keys that such a host has read. It may have taken live content for expired.
    pub read_with_wrong_clock: BTreeSet<Key>,
    /// True if deleted and expired records are removed after a while.
    pub reaps: bool,
    /// Reads that went backwards for one client, and the number of reads that were compared.
    pub backwards: (u64, u64),
    /// Reads that missed the reader's own acknowledged write, and the number that were compared.
    pub own_write_missed: (u64, u64),
}

impl History {
    /// True if a put that may have been applied used a context that showed `put`.
    #[must_use]
    pub fn is_superseded(&self, put: PutId) -> bool {
        self.puts.values().any(|other| {
            other.end != Some(PutEnd::Fail) && !other.volatile && other.seen.contains(&put)
        })
    }

    /// True if the put's version may be gone in the end although nothing supersedes it. If the run
    /// removes deleted and expired records, tombstones and expired values go.
    #[must_use]
    pub fn may_be_reaped(&self, put: PutId) -> bool {
        let entry = self.puts.get(&put);
        self.reaps && entry.is_some_and(|put| put.body.is_none() || put.expires)
    }

    /// The latest stamp of any of these puts.
    pub fn latest<'a>(&self, puts: impl Iterator<Item = &'a PutId>) -> Hlc {
        puts.filter_map(|id| self.puts.get(id)).map(|put| put.stamps.1).max().unwrap_or_default()
    }

    /// Acknowledged puts that must be there in the end, or be superseded. A delete that found
    /// nothing has left no version.
    pub fn promised(&self) -> impl Iterator<Item = (&PutId, &PutEntry)> {
        let has_version = |put: &PutEntry| put.body.is_some() || put.minted > 0;
        let acknowledged = self.puts.iter().filter(|(_, put)| put.end == Some(PutEnd::Ok));
        acknowledged.filter(move |(_, put)| has_version(put) && !put.volatile)
    }
}
