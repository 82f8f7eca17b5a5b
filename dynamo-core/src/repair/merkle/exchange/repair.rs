//! Keys that differed in the lists: reading them again, and repairing those that still differ.
//!
//! The near record is read first, unless it now equals the record that the far side listed: then a
//! write was in flight, and nothing is transferred. The far record is read next, unless it now
//! equals the near record. Each side then merges the versions it lacks. Merging is a join, so the
//! replicas converge despite concurrent writes.
//!
//! Invariant: a record travels with the superseded puts that its source remembers. The receiver may
//! soon be the only replica, and needs them to recognize a retry or a duplicate of such a put.

use std::collections::{BTreeSet, VecDeque};

use crate::key::ObjectKey;
use crate::limits::{EXCHANGE_BATCH_BYTES, EXCHANGE_READS_FIRST, REPLICA_BATCH_MAX};
use crate::repair::merkle::exchange::event::{
    MergeResponse, ReadResponse, RecordRead, Side, Sides,
};
use crate::repair::merkle::exchange::outcome::{
    ClassPart, ExchangeCounts, ExchangeFailure, ExchangeMode,
};
use crate::versions::messages::replica::{PutsByKey, RecentPuts};
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// Approximate size of a version or a clock entry beside its value, in bytes.
const ENTRY_BYTES: usize = 64;

/// Largest size of a remembered put in a message, in bytes.
const PUT_BYTES: usize = 192;

/// A record as one side has returned it.
#[derive(Debug)]
struct Fetched {
    record: Record,
    puts: RecentPuts,
}

/// A key that differed in the lists.
#[derive(Debug)]
pub(super) struct Suspect {
    pub(super) part: ClassPart,
    pub(super) object: ObjectKey,
    pub(super) far: Option<RecordDigest>,
}

/// A suspect and the near record as it is now.
#[derive(Debug)]
struct Candidate {
    suspect: Suspect,
    near: Option<(RecordDigest, Fetched)>,
}

#[derive(Debug)]
struct Repair {
    part: ClassPart,
    object: ObjectKey,
    fetched: Fetched,
}

/// Results of the pass so far.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) counts: ExchangeCounts,
    /// Parts that need another pass: something in them was repaired, or could not be.
    pub(super) again: BTreeSet<ClassPart>,
    /// True if anything was repaired in this pass.
    pub(super) repaired: bool,
}

impl Ledger {
    fn refuse(&mut self, part: ClassPart) {
        self.counts.refused += 1;
        self.again.insert(part);
    }
}

/// The suspects of one turn, and the current batch.
#[derive(Debug)]
pub(super) struct Repairs {
    mode: ExchangeMode,
    suspects: VecDeque<Suspect>,
    batch: Vec<Candidate>,
    merges: Sides<VecDeque<Repair>>,
    sent: Sides<Vec<ClassPart>>,
    /// Size of the largest recent record. It limits the number of records read at once.
    largest: Option<usize>,
}

impl Repairs {
    pub(super) fn new(mode: ExchangeMode) -> Self {
        Self {
            mode,
            suspects: VecDeque::new(),
            batch: Vec::new(),
            merges: Sides::default(),
            sent: Sides::default(),
            largest: None,
        }
    }

    pub(super) fn add(&mut self, suspect: Suspect) {
        self.suspects.push_back(suspect);
    }

    pub(super) fn suspects(&self) -> usize {
        self.suspects.len()
    }

    /// Begins a batch: the near records of the next suspects. Empty if none are left.
    pub(super) fn read_near(&mut self) -> Vec<RecordRead> {
        let room = self.largest.map_or(EXCHANGE_READS_FIRST, |bytes| {
            (EXCHANGE_BATCH_BYTES / bytes.max(1)).clamp(1, REPLICA_BATCH_MAX)
        });
        let taken = self.suspects.drain(..room.min(self.suspects.len()));
        self.batch = taken.map(|suspect| Candidate { suspect, near: None }).collect();
        let read = |candidate: &Candidate| RecordRead {
            object: candidate.suspect.object.clone(),
            unless: candidate.suspect.far,
        };
        self.batch.iter().map(read).collect()
    }

    /// Takes the near records, and asks for the far ones of the keys that may still differ.
    ///
    /// Fails if the responses do not match the requests.
    pub(super) fn read_far(
        &mut self,
        answers: Vec<ReadResponse>,
        ledger: &mut Ledger,
    ) -> Result<Vec<RecordRead>, ExchangeFailure> {
        self.check_count(answers.len())?;
        let mut largest = self.largest.unwrap_or(0) / 2;
        for (mut candidate, answer) in std::mem::take(&mut self.batch).into_iter().zip(answers) {
            match as_found(answer, candidate.suspect.far)? {
                RemoteRecord::Refused => ledger.refuse(candidate.suspect.part),
                // The near side has the record that the far side had when it listed the key.
                RemoteRecord::Same => ledger.counts.settled += 1,
                RemoteRecord::Absent if !self.far_matters(&candidate) => ledger.counts.settled += 1,
                RemoteRecord::Absent => self.batch.push(candidate),
                RemoteRecord::Record(digest, record) => {
                    largest = largest.max(record_bytes(&record));
                    candidate.near = Some((digest, record));
                    self.batch.push(candidate);
                }
            }
        }
        self.largest = Some(largest).filter(|bytes| *bytes > 0);
        let read = |candidate: &Candidate| RecordRead {
            object: candidate.suspect.object.clone(),
            unless: candidate.near.as_ref().map(|(digest, _)| *digest),
        };
        Ok(self.batch.iter().map(read).collect())
    }

    /// Takes the far records, and finds the versions that each side lacks.
    ///
    /// Fails if the responses do not match the requests.
    pub(super) fn judge(
        &mut self,
        answers: Vec<ReadResponse>,
        ledger: &mut Ledger,
    ) -> Result<(), ExchangeFailure> {
        self.check_count(answers.len())?;
        for (candidate, answer) in std::mem::take(&mut self.batch).into_iter().zip(answers) {
            let Candidate { suspect, near } = candidate;
            let asked = near.as_ref().map(|(digest, _)| *digest);
            let near = near.map(|(_, record)| record);
            let far = match as_found(answer, asked)? {
                RemoteRecord::Refused => {
                    ledger.refuse(suspect.part);
                    continue;
                }
                RemoteRecord::Same => {
                    ledger.counts.settled += 1;
                    continue;
                }
                RemoteRecord::Absent => None,
                RemoteRecord::Record(_, record) => {
                    let bytes = record_bytes(&record);
                    ledger.counts.bytes_pulled += wide(bytes);
                    self.largest = self.largest.max(Some(bytes));
                    Some(record)
                }
            };
            self.plan_merges(suspect, near, far, ledger);
        }
        Ok(())
    }

    /// The next records for `side` with their puts; empty if none are left.
    pub(super) fn merge(
        &mut self,
        side: Side,
        ledger: &mut Ledger,
    ) -> (Vec<(ObjectKey, Record)>, PutsByKey) {
        let mut puts = PutsByKey::new();
        let queue = self.merges.get_mut(side);
        let (mut records, mut sent, mut bytes) = (Vec::new(), Vec::new(), 0_usize);
        while let Some(repair) = queue.front() {
            bytes = bytes.saturating_add(record_bytes(&repair.fetched));
            let fits = records.len() < REPLICA_BATCH_MAX && bytes <= EXCHANGE_BATCH_BYTES;
            if !fits && !records.is_empty() {
                break;
            }
            let Some(repair) = queue.pop_front() else { break };
            if side == Side::Far {
                ledger.counts.bytes_pushed += wide(record_bytes(&repair.fetched));
            }
            sent.push(repair.part);
            if !repair.fetched.puts.is_empty() {
                puts.insert(repair.object.clone(), repair.fetched.puts);
            }
            records.push((repair.object, repair.fetched.record));
        }
        *self.sent.get_mut(side) = sent;
        (records, puts)
    }

    /// True if the response to a merge of `side` is awaited.
    pub(super) fn expects_merged(&self, side: Side) -> bool {
        !self.sent.get(side).is_empty()
    }

    /// Takes the responses to [`Self::merge`].
    ///
    /// Fails if the number of responses is not the number of records.
    pub(super) fn merged(
        &mut self,
        side: Side,
        answers: &[MergeResponse],
        ledger: &mut Ledger,
    ) -> Result<(), ExchangeFailure> {
        let sent = std::mem::take(self.sent.get_mut(side));
        if sent.len() != answers.len() {
            return Err(ExchangeFailure::Malformed("wrong number of merges"));
        }
        for (part, answer) in sent.into_iter().zip(answers) {
            if *answer == MergeResponse::Refused {
                ledger.refuse(part);
                continue;
            }
            let count = match side {
                Side::Near => &mut ledger.counts.pulled,
                Side::Far => &mut ledger.counts.pushed,
            };
            *count += 1;
            ledger.repaired = true;
            ledger.again.insert(part);
        }
        Ok(())
    }

    /// The records of the batch do not fit into one message. Half of them are tried next. A single
    /// record that does not fit is given up.
    pub(super) fn read_too_large(&mut self, ledger: &mut Ledger) {
        let batch = std::mem::take(&mut self.batch);
        if let [alone] = batch.as_slice() {
            ledger.refuse(alone.suspect.part);
            return;
        }
        self.largest = Some(EXCHANGE_BATCH_BYTES / (batch.len() / 2).max(1));
        for candidate in batch.into_iter().rev() {
            self.suspects.push_front(candidate.suspect);
        }
    }

    /// The records sent to `side` do not fit into one message, although they are within the budget.
    /// They are given up for this pass.
    pub(super) fn merge_too_large(&mut self, side: Side, ledger: &mut Ledger) {
        for part in std::mem::take(self.sent.get_mut(side)) {
            ledger.refuse(part);
        }
    }

    fn plan_merges(
        &mut self,
        suspect: Suspect,
        near: Option<Fetched>,
        far: Option<Fetched>,
        ledger: &mut Ledger,
    ) {
        let Suspect { part, object, .. } = suspect;
        let lacks = |have: &Option<Fetched>, other: &Option<Fetched>| match (have, other) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(have), Some(other)) => !have.record.contains(&other.record),
        };
        let push = self.mode.fills(Side::Far) && lacks(&far, &near);
        let pull = self.mode.fills(Side::Near) && lacks(&near, &far);
        if !push && !pull {
            ledger.counts.settled += 1;
        }
        if let Some(fetched) = near.filter(|_| push) {
            self.merges.far.push_back(Repair { part, object: object.clone(), fetched });
        }
        if let Some(fetched) = far.filter(|_| pull) {
            self.merges.near.push_back(Repair { part, object, fetched });
        }
    }

    /// True if the far record is needed although the near side has none.
    fn far_matters(&self, candidate: &Candidate) -> bool {
        self.mode.fills(Side::Near) && candidate.suspect.far.is_some()
    }

    fn check_count(&self, answers: usize) -> Result<(), ExchangeFailure> {
        if answers == self.batch.len() {
            Ok(())
        } else {
            Err(ExchangeFailure::Malformed("wrong number of records"))
        }
    }
}

enum RemoteRecord {
    Same,
    Absent,
    Refused,
    Record(RecordDigest, Fetched),
}

/// Reads a response to a read. A record equal to the one named counts as the same, even if the side
/// did not compare the digests itself.
fn as_found(
    answer: ReadResponse,
    asked: Option<RecordDigest>,
) -> Result<RemoteRecord, ExchangeFailure> {
    match answer {
        ReadResponse::Refused => Ok(RemoteRecord::Refused),
        ReadResponse::Same if asked.is_none() => Err(ExchangeFailure::Malformed(
            "reported as equal to a record that was not in the request",
        )),
        ReadResponse::Same => Ok(RemoteRecord::Same),
        ReadResponse::Absent => Ok(RemoteRecord::Absent),
        ReadResponse::Record(record, _) if record.is_empty() => Ok(RemoteRecord::Absent),
        ReadResponse::Record(record, puts) => {
            let digest = RecordDigest::of(&record);
            Ok(if asked == Some(digest) {
                RemoteRecord::Same
            } else {
                RemoteRecord::Record(digest, Fetched { record, puts })
            })
        }
    }
}

/// Approximate size of a record in a message.
fn record_bytes(Fetched { record, puts }: &Fetched) -> usize {
    let clock = record.clock();
    let entries = record.sibling_count() + clock.vector().count() + clock.loose().count();
    let metadata = entries.saturating_mul(ENTRY_BYTES).saturating_add(puts.0.len() * PUT_BYTES);
    record.payload_bytes().saturating_add(metadata)
}

fn wide(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
