//! Validates incoming membership data before it is applied. Only new and valid parts are accepted.
//! The rest is counted or reported, and has no effect.

use std::collections::BTreeMap;

use super::buckets::DEFAULTS;
use super::credentials::Slot;
use super::history::{Event, HistoryError};
use super::links::is_fact;
use super::registers::{BucketEntry, StagedEntry};
use super::shared_buckets;
use super::state::{NodeState, Stamp, StateError};
use super::view::{Delta, Membership};
use crate::id::{ClusterId, NodeId};
use crate::key::Bucket;
use crate::limits::{BUCKETS_MAX, KEY_CREATIONS_BYTES_MAX, LINK_REGISTERS_MAX};

/// Why a part of a delta was not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Event(#[from] HistoryError),
    /// The state of a node.
    #[error("state of node {node}: {error}")]
    State {
        node: NodeId,
        /// The rule that it breaks.
        error: StateError,
    },
    /// There is no room for another candidate.
    #[error("too many non-member nodes")]
    TooManyCandidates,
    /// There is no room for another bucket.
    #[error("at most {BUCKETS_MAX} buckets can have custom properties")]
    TooManyBuckets,
    /// There is no room for another API key or revocation.
    #[error("too many API keys")]
    TooManyKeys,
    /// The timestamp of a register leaves no room for a later one.
    #[error("a timestamp is beyond the year 9999")]
    Stamp,
    /// Properties or the name of a bucket are invalid.
    #[error("invalid bucket properties")]
    Bucket,
    /// The staged changes are invalid.
    #[error("invalid staged changes")]
    Staged,
    /// The delta belongs to a cluster that this node may not join.
    #[error("this node does not join the cluster of that peer")]
    NotAdopting,
}

/// A judged delta.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Judged {
    /// The new and valid parts: to be made durable, then applied.
    pub accept: Delta,
    /// The reasons why parts were refused.
    pub refused: Vec<Refusal>,
    /// Number of parts that were known already or older than what is known (replays).
    pub known: u32,
    /// Stamp of a newer process of this very node: this process must stop speaking for the node.
    pub fenced: Option<Stamp>,
}

impl Membership {
    /// Validates a peer's delta without applying it. If `may_adopt` is true, an agent that has no
    /// cluster may join the delta's cluster.
    pub fn judge(&self, delta: Delta, may_adopt: bool) -> Judged {
        let mut judged = Judged::default();
        let founded = !self.history.is_empty();
        let may_adopt = match &self.outline {
            Some(lost) => delta.events.first().and_then(Event::cluster) == Some(lost.cluster),
            None => may_adopt,
        };
        if !founded && !may_adopt && !delta.events.is_empty() {
            judged.refused.push(Refusal::NotAdopting);
        } else {
            self.judge_events(delta.events, &mut judged);
        }
        let adopted = judged.accept.events.first().and_then(Event::cluster);
        let cluster = self.cluster().or(adopted);
        if let Some(staged) = delta.staged {
            self.judge_staged(staged, cluster, &mut judged);
        }
        if cluster.is_some() {
            self.judge_buckets(delta.buckets, &mut judged);
            let (news, is_whole) =
                self.api_keys().news(delta.api_keys, 2 * KEY_CREATIONS_BYTES_MAX);
            judged.accept.api_keys = news;
            judged.refused.extend((!is_whole).then_some(Refusal::TooManyKeys));
        }
        for state in delta.states {
            self.judge_state(state, &mut judged);
        }
        judged
    }

    /// The parts of an `accepted` delta that are still new and valid, after it has waited for other
    /// changes. `cluster` is the one that this agent had when it accepted the delta.
    pub fn judge_again(&self, accepted: Delta, cluster: Option<ClusterId>) -> Delta {
        if cluster != self.cluster() {
            return Delta::default();
        }
        let cluster_version = accepted.cluster_version.filter(|it| *it > self.cluster_version());
        Delta { cluster_version, ..self.judge(accepted, true).accept }
    }

    fn judge_events(&self, events: Vec<Event>, judged: &mut Judged) {
        if events.is_empty() {
            return;
        }
        let mut history = self.history.clone();
        for event in events {
            match history.insert(event.clone()) {
                Ok(true) => judged.accept.events.push(event),
                Ok(false) => judged.known += 1,
                Err(error) => judged.refused.push(error.into()),
            }
        }
    }

    fn judge_staged(&self, entry: StagedEntry, cluster: Option<ClusterId>, judged: &mut Judged) {
        if !entry.is_valid() {
            judged.refused.push(Refusal::Staged);
        } else if !entry.stamp.at.is_valid() {
            judged.refused.push(Refusal::Stamp);
        } else if self.registers.staged_is_news(&entry, cluster) {
            judged.accept.staged = Some(entry);
        } else {
            judged.known += 1;
        }
    }

    fn judge_buckets(&self, buckets: BTreeMap<String, BucketEntry>, judged: &mut Judged) {
        // Links have room of their own, so that one can always be forgotten.
        let facts = self.registers.buckets.keys().filter(|name| is_fact(name)).count();
        let mut for_facts = LINK_REGISTERS_MAX.saturating_sub(facts);
        let mut for_buckets = BUCKETS_MAX.saturating_sub(self.registers.buckets.len() - facts);
        for (name, entry) in buckets {
            let (valid, room) = if is_fact(&name) {
                (
                    entry.props.is_none() && (entry.regions.is_all() || name == DEFAULTS),
                    &mut for_facts,
                )
            } else {
                let fits = entry.props.is_none_or(|props| props.validated().is_ok());
                (fits && name.parse::<Bucket>().is_ok(), &mut for_buckets)
            };
            let new = !self.registers.buckets.contains_key(&name);
            let credential = entry.credential.as_ref();
            let fits = credential.is_none_or(|of| of.is_valid() && Slot::parse(&name).is_some());
            if !valid || !fits || !shared_buckets::is_valid(&entry.version) {
                judged.refused.push(Refusal::Bucket);
            } else if !entry.stamp.at.is_valid() || !entry.touch_interval.at.is_valid() {
                judged.refused.push(Refusal::Stamp);
            } else if !self.registers.bucket_is_news(&name, &entry) {
                judged.known += 1;
            } else if new && *room == 0 {
                judged.refused.push(Refusal::TooManyBuckets);
            } else {
                *room -= usize::from(new);
                judged.accept.buckets.insert(name, entry);
            }
        }
    }

    fn judge_state(&self, state: NodeState, judged: &mut Judged) {
        if let Err(error) = state.check() {
            judged.refused.push(Refusal::State { node: state.node, error });
        } else if state.node == self.me {
            self.judge_echo(&state, judged);
        } else if self.fold.as_ref().is_some_and(|fold| fold.is_given_up(state.node))
            || !self.states.is_news(&state)
        {
            judged.known += 1;
        } else if self.states.get(state.node).is_none() && !self.has_room_for(&state, judged) {
            judged.refused.push(Refusal::TooManyCandidates);
        } else {
            judged.accept.states.push(state);
        }
    }

    fn has_room_for(&self, state: &NodeState, judged: &Judged) -> bool {
        let fold = self.fold.as_ref();
        let joined = fold.is_some_and(|fold| fold.members.contains_key(&state.node));
        // An adopted history names its members only after it is applied.
        let members = fold.map_or(0, |fold| fold.members.len());
        let adopting = fold.is_none() && !judged.accept.events.is_empty();
        joined || adopting || self.states.has_room(members)
    }

    /// A state of this very node that came from outside.
    fn judge_echo(&self, echo: &NodeState, judged: &mut Judged) {
        let mine = self.my_state();
        if mine.stamp.is_fenced_by(echo.stamp) {
            judged.fenced = Some(echo.stamp);
        } else if echo.stamp >= mine.stamp && echo.without_buckets() != mine.without_buckets() {
            // Another process published a state in the name of this one: overwrite it with a newer
            // state.
            let mut next = mine.clone();
            next.stamp.version = echo.stamp.version + 1;
            judged.accept.states.push(next);
        } else {
            judged.known += 1;
        }
    }
}
