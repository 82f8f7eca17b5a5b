//! Joining without an administrator. For deployments where starting a node with an empty disk *is*
//! the explicit decision that it shall join (paper section 4.8.1): a pod that an operator added.
//!
//! It happens once in the life of a node id. A node that is or was a member never joins again, so
//! restarts and removals change nothing. The join is a plan like any other, made and committed in
//! one step from what this agent knows. It contains the joins alone: changes that an administrator
//! has staged are neither committed nor dropped. Concurrent joins of several nodes are concurrent
//! events, which the history merges.
//!
//! One node founds the cluster: the first of the named founders, when it knows all of them. Two
//! agents that found at the same time would make two clusters, which never merge. So would
//! founders that have lost their volumes, unless they ask the other hosts first ([`check_seeds`]).
//!
//! A node with the name of a member does not join. It may [`replace`] that member.
//!
//! Not here: the time of the next attempt (membership-svc), and whether a replacement is safe
//! ([`crate::operators::replacement`]).

use super::capacity::Disks;
use super::member::MemberStatus;
use super::messages::membership::CallbackDocument;
use super::plan::{self, CommitError, FoundingParams};
use super::registers::StagedChange;
use super::stage::{self, StageError};
use super::view::{Delta, Membership};
use crate::id::{ClusterId, NodeId};
use crate::key::Bucket;
use crate::time::{Mono, WallMs};

/// The next step of a node that joins by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AutoJoin {
    /// Nothing to do: the node is or was a member.
    Settled,
    /// The node cannot join yet.
    Waiting(Waiting),
    /// Issue this event.
    Commit(Delta),
}

/// Why a node does not join yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Waiting {
    /// The storage node of this host, or of a founder, has not reported its store.
    #[error("the storage node of {0} has not reported its store yet")]
    Store(String),
    /// No cluster is known, and this node only joins one.
    #[error("no seed has reported a cluster yet")]
    NoCluster,
    /// There is no cluster, and another node founds it.
    #[error("there is no cluster yet, and founder {0} must bootstrap it")]
    Founding(String),
    /// There is no cluster, and a founder is unknown or its name is ambiguous.
    #[error("there is no cluster yet, and founder {name} is not known: {error}")]
    Founder {
        /// The founder.
        name: String,
        /// Why its name cannot be resolved.
        error: StageError,
    },
    /// A node has belonged to a cluster whose history has not arrived here yet.
    #[error("{0} belongs to a cluster that is not known here yet")]
    History(NodeId),
    /// A member has this node's name: its disk may have been lost, or it may come back.
    #[error("member {0} has the same name")]
    NameTaken(NodeId),
    /// That member responds.
    #[error("member {0} has the same name, and is running")]
    StillRunning(NodeId),
    /// That member was another host.
    #[error("member {0} has the same name, but another address")]
    OtherAddress(NodeId),
    /// The address of that member does not lead to this node yet.
    #[error("this host does not respond at its advertised storage address yet")]
    OwnAddress,
    /// The address of a new host is wrong, or that host is not up yet.
    #[error(
        "{name} does not respond at its advertised address {address}: check its settings and its firewall"
    )]
    Address { name: String, address: String },
    /// The callback of a member has failed.
    #[error(
        "a member cannot reach this host at its advertised address {address} ({error}): check its settings and its firewall"
    )]
    Unreachable { address: String, error: String },
    /// No member has tried a callback.
    #[error("no member has checked the addresses of this host yet")]
    NoCallback,
    /// Another node that may have data does not respond.
    #[error("{0} does not respond either, and the two may have the only copy of some writes")]
    OtherSilent(String),
    /// A node has writes that have not reached their replicas.
    #[error(
        "{0} has undelivered hints, so the old volume may have the only other copy of some writes"
    )]
    Hints(String),
    /// Too few other replicas of that member's partitions have confirmed their copies.
    #[error(
        "the old volume may have the only copy of writes in {partitions} partitions{}",
        bucket.as_ref().map(|name| format!(" of bucket {name}")).unwrap_or_default()
    )]
    OnlyCopy {
        partitions: usize,
        /// The first bucket at risk; `None` for those without properties.
        bucket: Option<Bucket>,
    },
    /// A node of this name was leaving when this one started, so its pod is about to be deleted. It
    /// must not join, even after that node is gone.
    #[error("node {0}, which has the same name, was leaving when this host started")]
    WasLeaving(NodeId),
    /// A seed belongs to a cluster.
    #[error("the host at {0} belongs to a cluster, so no new one is bootstrapped")]
    SeedInCluster(String),
    /// An address of the seeds' DNS name, or the name itself, does not respond.
    #[error("{0} does not respond and may belong to a cluster, so no new one is bootstrapped")]
    SeedSilent(String),
    /// The plan is refused.
    #[error("{0}")]
    Refused(String),
}

/// The next step that brings this agent's node into the ring. `founders` are the names of the nodes
/// that found a cluster if there is none. If the list is empty, the node only joins an existing
/// one.
pub fn auto_join(
    view: &Membership,
    founders: &[String],
    founding: FoundingParams,
    disks: &Disks,
    new_cluster: ClusterId,
    wall: WallMs,
    now: Mono,
) -> AutoJoin {
    if view.status(view.me()) != Some(MemberStatus::Candidate) {
        return AutoJoin::Settled;
    }
    if view.lacks_events() {
        return AutoJoin::Waiting(Waiting::History(view.me()));
    }
    let joining = if view.fold().is_some() { joiner(view) } else { founders_of(view, founders) };
    let committed = joining.and_then(|nodes| {
        let joins =
            nodes.into_iter().map(|node| StagedChange::Join { node, zone: None, weight: None });
        Ok(commit(view, joins, founding, disks, new_cluster, wall, now)?)
    });
    match committed {
        Ok(delta) => AutoJoin::Commit(delta),
        Err(reason) => AutoJoin::Waiting(reason),
    }
}

/// The event with which this node takes the place of the member `old`, and force-removes it. Space
/// is not checked: a full replica is better than none.
pub fn replace(
    view: &Membership,
    old: NodeId,
    founding: FoundingParams,
    wall: WallMs,
    now: Mono,
) -> Result<Delta, Waiting> {
    let cluster = view.cluster().ok_or(Waiting::NoCluster)?;
    let changes = [
        StagedChange::Replace { node: old, with: view.me() },
        StagedChange::ForceRemove { node: old, accept_data_loss: false },
    ];
    Ok(commit(view, changes, founding, &Disks::new(), cluster, wall, now)?)
}

/// The response of a seed to a node that is about to bootstrap a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeedResponse {
    pub address: String,
    /// True if it was found in DNS, so that a host exists there. A listed seed may be yet to come.
    pub exists: bool,
    /// Whether it belongs to a cluster, or the error of the call.
    pub has_cluster: Result<bool, String>,
}

/// Checks that no seed belongs to a cluster, and that every host that exists has said so.
pub fn check_seeds(seeds: &[SeedResponse]) -> Result<(), Waiting> {
    if let Some(seed) = seeds.iter().find(|seed| seed.has_cluster == Ok(true)) {
        return Err(Waiting::SeedInCluster(seed.address.clone()));
    }
    let silent = seeds.iter().find(|seed| seed.exists && seed.has_cluster.is_err());
    silent.map_or(Ok(()), |seed| Err(Waiting::SeedSilent(seed.address.clone())))
}

/// Checks the result of a *callback*: a member's call to the new host's storage and membership ports.
/// `tried` is `None` if no member has responded.
pub fn check_callback(tried: Option<CallbackDocument>) -> Result<(), Waiting> {
    match tried {
        Some(CallbackDocument::Reached) => Ok(()),
        Some(CallbackDocument::Failed { address, error }) => {
            Err(Waiting::Unreachable { address, error })
        }
        Some(CallbackDocument::UnknownNode) | None => Err(Waiting::NoCallback),
    }
}

/// This node, if it can join the cluster.
fn joiner(view: &Membership) -> Result<Vec<NodeId>, Waiting> {
    let me = view.my_state();
    if me.store.is_none() {
        return Err(Waiting::Store(me.name.clone()));
    }
    let members = view.fold().into_iter().flat_map(|fold| fold.members.values());
    let mut namesakes = members.filter(|member| member.name == me.name);
    match namesakes.next() {
        Some(member) => Err(Waiting::NameTaken(member.node)),
        None => Ok(vec![me.node]),
    }
}

/// All founders, if this node is the one that founds.
fn founders_of(view: &Membership, founders: &[String]) -> Result<Vec<NodeId>, Waiting> {
    let me = view.my_state();
    let first = founders.first().ok_or(Waiting::NoCluster)?;
    if *first != me.name {
        return Err(Waiting::Founding(first.clone()));
    }
    // Gossip may bring states before the history that belongs to them.
    let has_held = |state: &&super::state::NodeState| {
        state.store.as_ref().is_some_and(|store| store.holds.is_some())
    };
    if let Some(state) = view.states().iter().find(has_held) {
        return Err(Waiting::History(state.node));
    }
    let known = founders.iter().map(|name| {
        let node = stage::resolve(view, name, |status| status == MemberStatus::Candidate)
            .map_err(|error| Waiting::Founder { name: name.clone(), error })?;
        match view.states().get(node) {
            Some(state) if state.store.is_some() => Ok(node),
            _ => Err(Waiting::Store(name.clone())),
        }
    });
    known.collect()
}

/// Why a join could not be made.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Stage(#[from] StageError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(transparent)]
    History(#[from] super::history::HistoryError),
}

impl From<Refusal> for Waiting {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal.to_string())
    }
}

/// The event with `changes`, planned on a copy of the view without other staged changes.
fn commit(
    view: &Membership,
    changes: impl IntoIterator<Item = StagedChange>,
    founding: FoundingParams,
    disks: &Disks,
    new_cluster: ClusterId,
    wall: WallMs,
    now: Mono,
) -> Result<Delta, Refusal> {
    let mut draft = view.clone();
    if let Some(delta) = stage::drop_staged(&draft, wall) {
        draft.apply(delta, now)?;
    }
    for change in changes {
        let delta = stage::stage(&draft, change, wall)?;
        draft.apply(delta, now)?;
    }
    let plan = plan::plan(&draft, founding, disks)?;
    let tag = plan.tag();
    let delta = plan::commit(&draft, plan, &tag, new_cluster, wall)?;
    // The changes that an administrator has staged stay as they are.
    Ok(Delta { staged: None, ..delta })
}
