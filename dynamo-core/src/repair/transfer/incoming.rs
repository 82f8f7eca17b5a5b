//! Incoming transfer: the steps by which a node comes to hold one partition.
//!
//! ```text
//! waiting → offered → copying: (fetch → merge → checkpoint)* → closing: compare* → hold
//!         ↘ no holder
//! ```
//! A node that already holds the partition of some bucket goes straight to closing: the comparison
//! moves the rest. Each bucket is held as soon as its own holders have agreed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::holders::{Holders, Part, source};
use super::progress::Progress;
use super::retry::Retry;
use crate::entropy::Entropy;
use crate::id::{NodeId, PartitionId, StoreId};
use crate::key::{Bucket, ObjectKey};
use crate::limits::TRANSFERS_PER_SOURCE_MAX;
use crate::repair::merkle::scan_order;
use crate::repair::messages::partition::Page;
use crate::repair::messages::worker::TransferState;
use crate::ring::Partitions;
use crate::time::Mono;

/// The response that the transfer waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Awaiting {
    Idle,
    Fetch { source: NodeId },
    Merge { source: NodeId, next: Option<ObjectKey>, records: u64, bytes: u64, unreadable: u64 },
    Save { source: NodeId },
    Compare { peer: NodeId, parts: Vec<Part> },
    Hold { parts: Vec<Part> },
}

/// The next step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Fetch {
        source: NodeId,
        after: Option<ObjectKey>,
    },
    Compare {
        peer: NodeId,
        parts: Vec<Part>,
    },
    Hold(Vec<Part>),
    /// These nodes must be asked for their partitions first.
    Ask(Vec<NodeId>),
    /// Nothing to do for now.
    Wait,
}

/// One incoming partition.
#[derive(Debug)]
pub(super) struct IncomingTransfer {
    pub(super) progress: Progress,
    pub(super) state: TransferState,
    pub(super) step: Awaiting,
    pub(super) retry: Retry,
    pub(super) error: Option<String>,
    /// The buckets without a holder in words, unless all are.
    pub(super) lost: Option<String>,
    pub(super) accepted_loss: bool,
    /// Holders whose records of a bucket were all found here, under the current ring.
    pub(super) agreed: BTreeSet<(NodeId, Option<Bucket>)>,
    /// The source or peer of the last failure.
    avoid: Option<NodeId>,
    /// The time when this process began to copy, and the number of records copied before.
    begun: Option<(Mono, u64)>,
}

/// Input for the choice of the next step.
pub(super) struct GainContext<'a, L> {
    /// The parts that are needed and not held.
    pub(super) missing: &'a [(Part, Holders)],
    /// True if a part of the partition is held already.
    pub(super) is_partly_held: bool,
    /// Number of partitions that are being copied from each source.
    pub(super) load: L,
}

impl IncomingTransfer {
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            progress,
            state: TransferState::Waiting,
            step: Awaiting::Idle,
            retry: Retry::default(),
            error: None,
            lost: None,
            accepted_loss: false,
            agreed: BTreeSet::new(),
            avoid: None,
            begun: None,
        }
    }

    /// The node that the partition is copied from or compared with now.
    pub(super) fn peer(&self) -> Option<NodeId> {
        match &self.step {
            Awaiting::Fetch { source }
            | Awaiting::Merge { source, .. }
            | Awaiting::Save { source } => Some(*source),
            Awaiting::Compare { peer, .. } => Some(*peer),
            Awaiting::Idle | Awaiting::Hold { .. } => None,
        }
    }

    /// Decides the next step of an idle transfer, and sets [`IncomingTransfer::state`] to match.
    pub(super) fn next<L: Fn(NodeId) -> usize>(&mut self, context: &GainContext<'_, L>) -> Next {
        let GainContext { missing, is_partly_held, load } = context;
        let unasked: BTreeSet<NodeId> =
            missing.iter().flat_map(|(_, holders)| &holders.unasked).copied().collect();
        if !unasked.is_empty() {
            if self.state != TransferState::NoHolder {
                self.state = TransferState::Offered;
            }
            return Next::Ask(unasked.into_iter().collect());
        }
        let lost = parts(missing, |_, holders| holders.is_empty());
        self.accepted_loss &= !lost.is_empty();
        if self.accepted_loss {
            return Next::Hold(lost);
        }
        if missing.iter().all(|(_, holders)| holders.known.is_empty()) {
            return self.wait(TransferState::Waiting, &lost);
        }
        if !self.progress.copied && !is_partly_held {
            let Some(source) = source(missing, load, TRANSFERS_PER_SOURCE_MAX, self.avoid) else {
                return self.wait(TransferState::Waiting, &[]);
            };
            self.state = TransferState::Copying;
            return Next::Fetch { source, after: self.progress.cursor.clone() };
        }
        self.close(missing).unwrap_or_else(|| self.wait(TransferState::Closing, &lost))
    }

    /// The next comparison, or else the parts that are complete.
    fn close(&mut self, missing: &[(Part, Holders)]) -> Option<Next> {
        self.state = TransferState::Closing;
        let has_agreed = |node, part: &Part| self.agreed.contains(&(node, part.bucket.clone()));
        let open = missing.iter().find_map(|(part, holders)| {
            holders.known.iter().copied().find(|node| !has_agreed(*node, part))
        });
        if let Some(peer) = open {
            let parts = parts(missing, |_, holders| holders.known.contains(&peer));
            return Some(Next::Compare { peer, parts });
        }
        let complete =
            parts(missing, |part, holders| holders.suffice(part.n, |n| has_agreed(n, part)));
        (!complete.is_empty()).then_some(Next::Hold(complete))
    }

    /// Waits in `state`, unless parts are `lost`: that needs an operator.
    fn wait(&mut self, state: TransferState, lost: &[Part]) -> Next {
        self.state = if lost.is_empty() { state } else { TransferState::NoHolder };
        let names: Option<Vec<&str>> =
            lost.iter().map(|part| part.bucket.as_ref().map(Bucket::as_str)).collect();
        self.lost = match names.as_deref() {
            None | Some([]) => None,
            Some([only]) => Some(format!("no node holds it for bucket {only}")),
            Some([first, more @ ..]) => {
                Some(format!("no node holds it for bucket {first} and {} more", more.len()))
            }
        };
        Next::Wait
    }

    /// Notes that the step has begun.
    pub(super) fn begin(&mut self, next: &Next, now: Mono) {
        self.step = match next {
            Next::Fetch { source, .. } => {
                self.begun.get_or_insert((now, self.progress.records));
                if self.progress.source.is_some_and(|before| before != *source) {
                    self.progress.restarts = self.progress.restarts.saturating_add(1);
                }
                self.progress.source = Some(*source);
                Awaiting::Fetch { source: *source }
            }
            Next::Compare { peer, parts } => {
                Awaiting::Compare { peer: *peer, parts: parts.clone() }
            }
            Next::Hold(parts) => Awaiting::Hold { parts: parts.clone() },
            Next::Ask(_) | Next::Wait => Awaiting::Idle,
        };
    }

    /// Takes a page and checks that it continues the copy. If so, it must be merged next.
    pub(super) fn paged(
        &mut self,
        partitions: Partitions,
        partition: PartitionId,
        page: &Page,
    ) -> Result<(), &'static str> {
        let Awaiting::Fetch { source } = self.step else { return Err("no page was requested") };
        let mut last = self.progress.cursor.as_ref();
        for (object, _) in &page.records {
            if partitions.of(object.position()) != partition {
                return Err("the page has an object of another partition");
            }
            if last.is_some_and(|last| scan_order(last, object).is_ge()) {
                return Err("the page is out of order");
            }
            last = Some(object);
        }
        if let Some(next) = &page.next {
            let onward = last.is_none_or(|last| scan_order(last, next).is_le());
            let moves = self.progress.cursor.as_ref() != Some(next);
            if !onward || !moves {
                return Err("the cursor of the page does not advance");
            }
        }
        let bytes = page.records.iter().map(|(_, record)| record.payload_bytes()).sum::<usize>();
        self.step = Awaiting::Merge {
            source,
            next: page.next.clone(),
            records: count(page.records.len()),
            bytes: count(bytes),
            unreadable: page.unreadable,
        };
        Ok(())
    }

    /// The page is merged durably. Returns the progress to be stored; `None` if no page was being
    /// merged.
    pub(super) fn merged(&mut self) -> Option<&Progress> {
        let Awaiting::Merge { source, next, records, bytes, unreadable } =
            std::mem::replace(&mut self.step, Awaiting::Idle)
        else {
            return None;
        };
        let progress = &mut self.progress;
        progress.records = progress.records.saturating_add(records);
        progress.bytes = progress.bytes.saturating_add(bytes);
        progress.unreadable = progress.unreadable.saturating_add(unreadable);
        progress.copied = next.is_none();
        if next.is_some() {
            progress.cursor = next;
        }
        self.step = Awaiting::Save { source };
        Some(&self.progress)
    }

    /// A step succeeded.
    pub(super) fn succeeded(&mut self) {
        self.step = Awaiting::Idle;
        self.retry.succeeded();
        self.avoid = None;
        self.error = None;
    }

    /// The step failed. The next attempt prefers another source.
    pub(super) fn failed(&mut self, reason: String, now: Mono, entropy: &mut impl Entropy) {
        self.avoid = self.peer();
        self.step = Awaiting::Idle;
        self.state = TransferState::Waiting;
        self.error = Some(reason);
        self.retry.failed(now, entropy);
        self.progress.restarts = self.progress.restarts.saturating_add(1);
    }

    /// The ring changed: agreements under the old one no longer count.
    pub(super) fn ring_changed(&mut self) {
        self.agreed.clear();
        self.accepted_loss = false;
        if matches!(self.step, Awaiting::Compare { .. } | Awaiting::Hold { .. }) {
            self.step = Awaiting::Idle;
        }
    }

    /// The store of this node was replaced: the new one has nothing of the partition.
    pub(super) fn store_changed(&mut self, store: StoreId) {
        *self = Self::new(Progress { restarts: self.progress.restarts, ..Progress::new(store) });
    }

    /// Estimated time until everything is copied, from the rate since this process began.
    pub(super) fn eta(&self, total: Option<u64>, now: Mono) -> Option<Duration> {
        let (at, before) = self.begun.filter(|_| !self.progress.copied)?;
        let done = self.progress.records.checked_sub(before).filter(|done| *done > 0)?;
        let left = total?.saturating_sub(self.progress.records);
        let millis = u64::try_from(now.since(at).as_millis()).ok()?;
        Some(Duration::from_millis(millis.saturating_mul(left) / done))
    }
}

fn parts(missing: &[(Part, Holders)], is_meant: impl Fn(&Part, &Holders) -> bool) -> Vec<Part> {
    let meant = missing.iter().filter(|(part, holders)| is_meant(part, holders));
    meant.map(|(part, _)| part.clone()).collect()
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
