//! One comparison of two replicas (paper section 4.7): the roots of all partitions they have in
//! common, then the subtrees that differ, then the keys of the leaves that differ.
//!
//! A key that differs is read again after [`EXCHANGE_CONFIRM_MS`], since a write may be in flight.
//! If it still differs, it is repaired in both directions. Repaired partitions are compared again
//! from the roots, in up to [`EXCHANGE_PASSES_MAX`] passes. If the roots are equal, only roots are
//! asked for, so equal replicas cause little traffic.
//!
//! A pass goes through the differing leaves in turns. Each turn compares the keys of some leaves,
//! then repairs the differences found. So neither the state nor the age of a difference grows with
//! their number. A key that cannot be repaired does not delay the others.
//!
//! | module | subject |
//! |---|---|
//! | [`descent`] | the subtrees to compare next |
//! | [`listing`] | the keys that differ, from two lists in pages |
//! | [`repair`] | the second look at these keys, and their repair |
//! | [`event`], [`outcome`] | input and output |
//!
//! Not here: the choice of the two replicas, deadlines of requests (a request that fails is an
//! event), and speed: the driver takes a permit before it performs an effect.

mod descent;
pub mod event;
mod listing;
pub mod outcome;
mod repair;

use std::collections::BTreeSet;
use std::time::Duration;

use crate::by_bucket::ByBucket;
use crate::id::{PartitionId, StoreId};
use crate::key::ObjectKey;
use crate::limits::{
    EXCHANGE_CONFIRM_MS, EXCHANGE_KEYS_MAX, EXCHANGE_LEAVES_MAX, EXCHANGE_PASSES_MAX,
    EXCHANGE_REQUESTS_MAX, TREE_LEAVES_MAX,
};
use crate::repair::merkle::digest::TreeDigest;
use crate::repair::merkle::exchange::descent::{Descent, DigestQuery};
use crate::repair::merkle::exchange::event::Sides;
use crate::repair::merkle::exchange::listing::{Compared, Listing};
use crate::repair::merkle::exchange::repair::{Ledger, Repairs, Suspect};
use crate::repair::merkle::keys::KeyEntry;
use crate::repair::messages::tree::TreeState;
use crate::ring::{Partitions, RingVersion};
use crate::time::Mono;

pub use event::{ExchangeEffect, ExchangeEvent, MergeResponse, ReadResponse, RecordRead, Side};
pub use outcome::{
    ClassPart, ExchangeCounts, ExchangeEnd, ExchangeFailure, ExchangeMode, ExchangePlan,
    ExchangeResult, ExchangeWitness,
};

/// The event that the exchange waits for.
#[derive(Debug)]
enum ExchangePhase {
    /// None: the next step must be chosen.
    Choose,
    /// The digests of both sides.
    Digests(DigestQuery),
    /// Pages of keys.
    Keys,
    /// The pause before the second look.
    Pause {
        until: Mono,
    },
    ReadNear,
    ReadFar,
    Merge,
    Done,
}

type SideFailure = (Side, ExchangeFailure);

/// The state of one exchange.
#[derive(Debug)]
pub struct Exchange {
    partitions: Partitions,
    mode: ExchangeMode,
    bytes_max: u64,
    skipped: ByBucket<bool>,
    /// Partitions that were not found equal in this pass.
    open: BTreeSet<ClassPart>,
    descent: Descent,
    listing: Option<Listing>,
    /// Number of leaves with keys compared in this turn.
    turn_leaves: usize,
    repairs: Repairs,
    ledger: Ledger,
    stores: Sides<Option<StoreId>>,
    ring: Option<RingVersion>,
    classes: Option<u64>,
    /// True if the rings or the classes of the buckets were not the same in all responses.
    rings_differ: bool,
    /// A request that is due before agreement, because keys were listed after the last digests.
    /// Pages of keys name no ring, classes or store, so only later digests show that these stayed
    /// the same.
    unconfirmed: Option<DigestQuery>,
    step: ExchangePhase,
}

impl Exchange {
    /// Begins a comparison. If the nodes have nothing in common, it is over at once.
    pub fn start(plan: ExchangePlan, now: Mono) -> (Self, Vec<ExchangeEffect>) {
        let ExchangePlan { partitions, scope, mode, bytes_max, skipped } = plan;
        let mut exchange = Self {
            partitions,
            mode,
            bytes_max,
            skipped,
            descent: Descent::new(partitions, &scope),
            open: scope,
            listing: None,
            turn_leaves: 0,
            repairs: Repairs::new(mode),
            ledger: Ledger::default(),
            stores: Sides::default(),
            ring: None,
            classes: None,
            rings_differ: false,
            unconfirmed: None,
            step: ExchangePhase::Choose,
        };
        exchange.ledger.counts.passes = 1;
        let mut effects = Vec::new();
        exchange.proceed(now, &mut effects);
        (exchange, effects)
    }

    /// Takes one event. Returns the effects: none while another response is awaited, and none once
    /// the exchange is over. An unexpected response is ignored.
    pub fn on_event(&mut self, event: ExchangeEvent, now: Mono) -> Vec<ExchangeEffect> {
        let mut effects = Vec::new();
        if matches!(self.step, ExchangePhase::Done) {
            return effects;
        }
        match self.take(event, now, &mut effects) {
            Ok(()) => self.proceed(now, &mut effects),
            Err((side, failure)) => {
                self.finish(ExchangeEnd::Failed { side, failure }, &mut effects)
            }
        }
        effects
    }

    /// The counts so far.
    pub fn counts(&self) -> ExchangeCounts {
        self.ledger.counts
    }

    fn take(
        &mut self,
        event: ExchangeEvent,
        now: Mono,
        effects: &mut Vec<ExchangeEffect>,
    ) -> Result<(), SideFailure> {
        match event {
            ExchangeEvent::Digests { side, ring, classes, store, state, digests } => {
                self.on_digests(side, ring, classes, store, state, digests)
            }
            ExchangeEvent::Keys { side, keys, next } => match &mut self.listing {
                Some(listing) if listing.expects(side) => {
                    listing.take(side, keys, next).map_err(|failure| (side, failure))
                }
                _ => Ok(()),
            },
            ExchangeEvent::Timer => {
                if let ExchangePhase::Pause { until } = self.step {
                    if now < until {
                        effects.push(ExchangeEffect::Wait { until });
                    } else {
                        self.read_near(effects);
                    }
                }
                Ok(())
            }
            ExchangeEvent::Records { side, answers } => self.on_records(side, answers, effects),
            ExchangeEvent::Merged { side, answers } => {
                if self.repairs.expects_merged(side) {
                    let merged = self.repairs.merged(side, &answers, &mut self.ledger);
                    merged.map_err(|failure| (side, failure))?;
                }
                Ok(())
            }
            ExchangeEvent::TooLarge { side } => self.on_too_large(side, effects),
            ExchangeEvent::Failed { side, reason } => {
                Err((side, ExchangeFailure::Unanswered(reason)))
            }
        }
    }

    fn on_digests(
        &mut self,
        side: Side,
        ring: RingVersion,
        classes: Option<u64>,
        store: StoreId,
        state: TreeState,
        digests: Vec<TreeDigest>,
    ) -> Result<(), SideFailure> {
        let ExchangePhase::Digests(query) = &mut self.step else { return Ok(()) };
        if query.answers.get(side).is_some() {
            return Ok(());
        }
        if state == TreeState::Building {
            return Err((side, ExchangeFailure::Building));
        }
        if digests.len() != query.prefixes.len() {
            return Err((side, ExchangeFailure::Malformed("wrong number of digests")));
        }
        *query.answers.get_mut(side) = Some(digests);
        if *self.stores.get_mut(side).get_or_insert(store) != store {
            return Err((side, ExchangeFailure::StoreReplaced));
        }
        self.rings_differ |= *self.ring.get_or_insert(ring) != ring;
        self.rings_differ |= classes.is_some_and(|hash| *self.classes.get_or_insert(hash) != hash);
        Ok(())
    }

    fn on_records(
        &mut self,
        side: Side,
        answers: Vec<ReadResponse>,
        effects: &mut Vec<ExchangeEffect>,
    ) -> Result<(), SideFailure> {
        match (&self.step, side) {
            (ExchangePhase::ReadNear, Side::Near) => {
                let reads = self.repairs.read_far(answers, &mut self.ledger);
                let reads = reads.map_err(|failure| (side, failure))?;
                if reads.is_empty() {
                    self.read_near(effects);
                } else {
                    self.step = ExchangePhase::ReadFar;
                    self.ask(ExchangeEffect::ReadRecords { side: Side::Far, reads }, effects);
                }
            }
            (ExchangePhase::ReadFar, Side::Far) => {
                let judged = self.repairs.judge(answers, &mut self.ledger);
                judged.map_err(|failure| (side, failure))?;
                self.step = ExchangePhase::Merge;
            }
            _ => {}
        }
        Ok(())
    }

    fn on_too_large(
        &mut self,
        side: Side,
        effects: &mut Vec<ExchangeEffect>,
    ) -> Result<(), SideFailure> {
        match (&self.step, side) {
            (ExchangePhase::ReadNear, Side::Near) | (ExchangePhase::ReadFar, Side::Far) => {
                self.repairs.read_too_large(&mut self.ledger);
                self.read_near(effects);
                Ok(())
            }
            (ExchangePhase::Merge, _) => {
                self.repairs.merge_too_large(side, &mut self.ledger);
                Ok(())
            }
            // Digests and keys are bounded by their number, and this side exceeded the bound.
            _ => Err((
                side,
                ExchangeFailure::Malformed("the response exceeds the message size limit"),
            )),
        }
    }

    /// Moves on as far as possible.
    fn proceed(&mut self, now: Mono, effects: &mut Vec<ExchangeEffect>) {
        self.conclude_digests();
        if matches!(self.step, ExchangePhase::Keys) {
            self.step = ExchangePhase::Choose;
        }
        if matches!(self.step, ExchangePhase::Merge) && !self.is_merging() {
            self.merge(effects);
        }
        while matches!(self.step, ExchangePhase::Choose) {
            self.choose(now, effects);
        }
    }

    /// Chooses the next step if no response is awaited: the rest of the keys, further leaves, then
    /// a second look at the differences found.
    fn choose(&mut self, now: Mono, effects: &mut Vec<ExchangeEffect>) {
        if self.ledger.counts.requests >= EXCHANGE_REQUESTS_MAX {
            return self.finish(ExchangeEnd::DifferencesLeft, effects);
        }
        let has_room = self.repairs.suspects() < EXCHANGE_KEYS_MAX;
        if has_room && self.listing.is_some() {
            return self.compare_keys(effects);
        }
        if has_room && self.turn_leaves < EXCHANGE_LEAVES_MAX {
            if let Some(query) = self.descent.next_question() {
                return self.ask_digests(query, effects);
            }
            let room = TREE_LEAVES_MAX.min(EXCHANGE_LEAVES_MAX - self.turn_leaves);
            if let Some((class, leaves)) = self.descent.next_leaves(room) {
                self.turn_leaves += leaves.len();
                self.ledger.counts.leaves += u64::try_from(leaves.len()).unwrap_or(u64::MAX);
                self.unconfirmed =
                    self.open.first().map(|part| DigestQuery::confirmation(self.partitions, *part));
                self.listing = Some(Listing::new(class, leaves));
                return;
            }
        }
        self.turn_leaves = 0;
        if self.repairs.suspects() > 0 {
            let until = now.plus(Duration::from_millis(EXCHANGE_CONFIRM_MS));
            self.step = ExchangePhase::Pause { until };
            effects.push(ExchangeEffect::Wait { until });
        } else if self.listing.is_none() && self.descent.is_over() {
            self.end_pass(effects);
        }
    }

    fn ask_digests(&mut self, query: DigestQuery, effects: &mut Vec<ExchangeEffect>) {
        self.unconfirmed = None;
        for side in Side::BOTH {
            let (class, prefixes) = (query.class, query.prefixes.clone());
            self.ask(ExchangeEffect::AskDigests { side, class, prefixes }, effects);
        }
        self.step = ExchangePhase::Digests(query);
    }

    fn conclude_digests(&mut self) {
        let ExchangePhase::Digests(query) = &mut self.step else { return };
        let Sides { near, far } = &mut query.answers;
        if near.is_none() || far.is_none() {
            return;
        }
        let (near, far) = (near.take().unwrap_or_default(), far.take().unwrap_or_default());
        let DigestQuery { class, are_roots, is_confirmation, .. } = *query;
        let prefixes = std::mem::take(&mut query.prefixes);
        self.ledger.counts.prefixes += u64::try_from(prefixes.len()).unwrap_or(u64::MAX);
        self.step = ExchangePhase::Choose;
        if is_confirmation {
            return;
        }
        let compared = prefixes.into_iter().zip(near).zip(far).map(|((p, n), f)| (p, n, f));
        let equal = self.descent.answered(class, are_roots, compared, self.mode);
        if are_roots {
            for root in equal {
                self.open.remove(&(class, PartitionId(root.index())));
            }
        }
    }

    /// Compares the listed keys until there are enough suspects, or more pages are needed.
    fn compare_keys(&mut self, effects: &mut Vec<ExchangeEffect>) {
        let Some(listing) = &mut self.listing else { return };
        let class = listing.class();
        while self.repairs.suspects() < EXCHANGE_KEYS_MAX {
            match listing.compare() {
                Compared::Key(near, far) => {
                    self.ledger.counts.keys += 1;
                    if let Some(suspect) = suspect(self.mode, near, far, |object| {
                        (class, self.partitions.of(object.position()))
                    }) && !self.skipped.get(Some(suspect.object.bucket()))
                    {
                        self.ledger.counts.differing += 1;
                        self.repairs.add(suspect);
                    }
                }
                Compared::Short => {
                    let before = effects.len();
                    listing.ask(effects);
                    let asked = u64::try_from(effects.len() - before).unwrap_or(u64::MAX);
                    self.ledger.counts.requests += asked;
                    self.step = ExchangePhase::Keys;
                    return;
                }
                Compared::Over => {
                    self.listing = None;
                    return;
                }
            }
        }
    }

    /// Reads the next batch of suspects, or goes on with the pass if none are left.
    fn read_near(&mut self, effects: &mut Vec<ExchangeEffect>) {
        if self.ledger.counts.bytes_moved() >= self.bytes_max {
            return self.finish(ExchangeEnd::DifferencesLeft, effects);
        }
        let reads = self.repairs.read_near();
        if reads.is_empty() {
            self.step = ExchangePhase::Choose;
        } else {
            self.step = ExchangePhase::ReadNear;
            self.ask(ExchangeEffect::ReadRecords { side: Side::Near, reads }, effects);
        }
    }

    fn is_merging(&self) -> bool {
        Side::BOTH.iter().any(|side| self.repairs.expects_merged(*side))
    }

    /// Sends the next merges of the batch, or begins the next batch if none are left.
    fn merge(&mut self, effects: &mut Vec<ExchangeEffect>) {
        for side in Side::BOTH {
            let (records, puts) = self.repairs.merge(side, &mut self.ledger);
            if !records.is_empty() {
                self.ask(ExchangeEffect::Merge { side, records, puts }, effects);
            }
        }
        if !self.is_merging() {
            self.read_near(effects);
        }
    }

    fn end_pass(&mut self, effects: &mut Vec<ExchangeEffect>) {
        if let Some(query) = self.unconfirmed.take_if(|_| self.ledger.again.is_empty()) {
            return self.ask_digests(query, effects);
        }
        let again = std::mem::take(&mut self.ledger.again);
        let repaired = std::mem::take(&mut self.ledger.repaired);
        self.open = again;
        if self.open.is_empty() {
            return self.finish(ExchangeEnd::Agreed, effects);
        }
        // If nothing could be repaired, another pass would find the same.
        if !repaired || self.ledger.counts.passes >= EXCHANGE_PASSES_MAX {
            return self.finish(ExchangeEnd::DifferencesLeft, effects);
        }
        self.ledger.counts.passes += 1;
        self.descent = Descent::new(self.partitions, &self.open);
    }

    fn ask(&mut self, effect: ExchangeEffect, effects: &mut Vec<ExchangeEffect>) {
        self.ledger.counts.requests += 1;
        effects.push(effect);
    }

    fn finish(&mut self, end: ExchangeEnd, effects: &mut Vec<ExchangeEffect>) {
        let mut left = std::mem::take(&mut self.open);
        left.append(&mut self.ledger.again);
        let witness = match (self.ring, self.stores.near, self.stores.far) {
            (Some(ring), Some(near), Some(far)) if !self.rings_differ => {
                Some(ExchangeWitness { ring, classes: self.classes, near, far })
            }
            _ => None,
        };
        let counts = self.ledger.counts;
        effects.push(ExchangeEffect::Done(ExchangeResult { end, left, witness, counts }));
        self.step = ExchangePhase::Done;
    }
}

/// The key as one to be read again, if the lists differ in it and `mode` repairs that difference.
fn suspect(
    mode: ExchangeMode,
    near: Option<KeyEntry>,
    far: Option<KeyEntry>,
    part: impl Fn(&ObjectKey) -> ClassPart,
) -> Option<Suspect> {
    let digest = |entry: &Option<KeyEntry>| entry.as_ref().map(|entry| entry.digest);
    let (near_digest, far_digest) = (digest(&near), digest(&far));
    let may_move =
        mode.fills(Side::Far) && near.is_some() || mode.fills(Side::Near) && far.is_some();
    if near_digest == far_digest || !may_move {
        return None;
    }
    let object = near.or(far)?.object;
    Some(Suspect { part: part(&object), object, far: far_digest })
}
