//! Chooses the partitions that take their next step now, within the limits.

use std::collections::{BTreeMap, BTreeSet};

use super::event::{MoveEffect, Ticket};
use super::{LOOK_AGAIN, Task, TransferScheduler};
use crate::class::Class;
use crate::id::{NodeId, PartitionId};
use crate::limits::{RELEASES_MAX, TRANSFERS_MAX};
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::exchange::ExchangeMode;
use crate::repair::transfer::holders::{Part, PartState};
use crate::repair::transfer::incoming::{self, GainContext};
use crate::repair::transfer::outgoing::{self, OutgoingTransfer, Owner};
use crate::time::Mono;

impl TransferScheduler {
    pub(super) fn poll_gains(
        &mut self,
        view: &ClusterView,
        now: Mono,
        reachable: &impl Fn(NodeId) -> bool,
        effects: &mut Vec<MoveEffect>,
    ) {
        let mut load: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut active = 0;
        let mut idle = Vec::new();
        for (partition, task) in &self.gains {
            let work = &task.work;
            if work.step != incoming::Awaiting::Idle {
                active += 1;
                if let Some(source) = work.peer().filter(|_| !work.progress.copied) {
                    *load.entry(source).or_default() += 1;
                }
            } else if task.look_at <= now && work.retry.is_due(now) {
                let begun = work.progress.records > 0;
                idle.push((!work.accepted_loss, !work.progress.copied, !begun, *partition));
            }
        }
        idle.sort_unstable();
        for (.., partition) in idle {
            if active >= TRANSFERS_MAX {
                break;
            }
            let parts = self.parts(view, partition);
            let with_holders = |part| {
                let holders = self.offers.holders(view, self.me, &part, now, reachable);
                (part, holders)
            };
            let missing: Vec<_> = parts.missing.into_iter().map(with_holders).collect();
            let Some(task) = self.gains.get_mut(&partition) else { continue };
            let next = task.work.next(&GainContext {
                missing: &missing,
                is_partly_held: parts.is_any_held,
                load: |node| load.get(&node).copied().unwrap_or(0),
            });
            task.work.begin(&next, now);
            self.minted += 1;
            task.ticket = self.minted;
            let ticket = Ticket { partition, number: self.minted };
            match next {
                incoming::Next::Fetch { source, after } => {
                    *load.entry(source).or_default() += 1;
                    effects.push(MoveEffect::Fetch { ticket, source, after });
                }
                incoming::Next::Compare { peer, parts } => {
                    task.peer_store = self.offers.store(peer);
                    let classes = classes_of(view, &parts.iter().map(|part| part.n).collect());
                    let mode = ExchangeMode::PullOnly;
                    effects.push(MoveEffect::Compare { ticket, peer, classes, mode });
                }
                incoming::Next::Hold(parts) => {
                    let (ring, buckets) = (view.version(), self.selection(&parts));
                    effects.push(MoveEffect::Hold { ticket, ring, buckets });
                }
                incoming::Next::Ask(nodes) => {
                    task.look_at = now.plus(LOOK_AGAIN);
                    let asked = nodes.into_iter().filter(|node| self.offers.ask(*node));
                    effects.extend(asked.map(|node| MoveEffect::AskOffer { node }));
                    continue;
                }
                incoming::Next::Wait => {
                    task.look_at = now.plus(LOOK_AGAIN);
                    continue;
                }
            }
            active += 1;
        }
    }

    pub(super) fn poll_give_ups(
        &mut self,
        view: &ClusterView,
        now: Mono,
        reachable: &impl Fn(NodeId) -> bool,
        effects: &mut Vec<MoveEffect>,
    ) {
        let busy = |task: &&Task<OutgoingTransfer>| task.work.step != outgoing::Awaiting::Idle;
        let mut active = self.give_ups.values().filter(busy).count();
        let idle: Vec<PartitionId> = self
            .give_ups
            .iter()
            .filter(|(_, task)| {
                let is_idle = task.work.step == outgoing::Awaiting::Idle;
                is_idle && task.look_at <= now && task.work.retry.is_due(now)
            })
            .map(|(partition, _)| *partition)
            .collect();
        for partition in idle {
            if active >= RELEASES_MAX {
                break;
            }
            let parts = self.parts(view, partition);
            let is_held = !parts.surplus.is_empty();
            let given = if is_held { parts.surplus } else { parts.foreign };
            let (owners, unasked) = self.owners(view, &given, now, reachable);
            let asked = unasked.into_iter().filter(|node| self.offers.ask(*node));
            effects.extend(asked.map(|node| MoveEffect::AskOffer { node }));
            let Some(task) = self.give_ups.get_mut(&partition) else { continue };
            let next = task.work.next(&owners, is_held, now);
            task.work.begin(&next);
            self.minted += 1;
            task.ticket = self.minted;
            let (ticket, ring) = (Ticket { partition, number: self.minted }, view.version());
            effects.push(match next {
                outgoing::Next::Compare { peer, copies } => {
                    task.peer_store = self.offers.store(peer);
                    let (classes, mode) = (classes_of(view, &copies), ExchangeMode::PushOnly);
                    MoveEffect::Compare { ticket, peer, classes, mode }
                }
                outgoing::Next::Release => {
                    MoveEffect::Release { ticket, ring, buckets: self.selection(&given) }
                }
                outgoing::Next::Drop => {
                    MoveEffect::Drop { ticket, ring, buckets: self.selection(&given) }
                }
                outgoing::Next::Wait => {
                    task.look_at = now.plus(LOOK_AGAIN);
                    continue;
                }
            });
            active += 1;
        }
    }

    /// Returns the owners of the parts that this node gives up, and those of them that must be
    /// asked if they hold them. The advertisement of a node may be old, so only its response
    /// counts.
    fn owners(
        &self,
        view: &ClusterView,
        given: &[Part],
        now: Mono,
        reachable: &impl Fn(NodeId) -> bool,
    ) -> (Vec<Owner>, BTreeSet<NodeId>) {
        let (mut owners, mut unasked) = (BTreeMap::new(), BTreeSet::new());
        for part in given {
            for node in part.owners(view).iter().copied() {
                let said = self.offers.said(view, node, part, now);
                if said == PartState::Unasked && reachable(node) {
                    unasked.insert(node);
                }
                let new = || Owner { node, copies: BTreeSet::new(), holds: true };
                let owner = owners.entry(node).or_insert_with(new);
                owner.copies.insert(part.n);
                owner.holds &= said == PartState::Holds(true);
            }
        }
        (owners.into_values().collect(), unasked)
    }
}

/// The classes of the buckets with these numbers of copies.
fn classes_of(view: &ClusterView, copies: &BTreeSet<u8>) -> Vec<Class> {
    view.classes().iter().copied().filter(|class| copies.contains(&class.n())).collect()
}
