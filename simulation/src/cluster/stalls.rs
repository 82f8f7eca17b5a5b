//! Stalled disks. While a sync hangs, the store applies nothing: puts and merges wait in its queue,
//! and reads go on. A waiting write may be withdrawn, and after a long stall the store refuses writes.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::limits::DISK_STALL_TIME;
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{LocalFailure, PutEffect, PutEvent};
use dynamo_core::requests::write::{STORE_UNAVAILABLE, WriteEvent, WriteFailure, step_deadline};
use dynamo_core::time::Mono;
use dynamo_core::versions::record::Record;

use crate::cluster::faults::Fault;
use crate::cluster::network::{Endpoint, Merge, Reply, Request};
use crate::cluster::node::ProcessState;
use crate::cluster::store::{Key, Ticket};
use crate::cluster::world::{Event, World};
use crate::mutant::Mutant;

#[derive(Debug)]
pub(crate) struct Stall {
    since: Mono,
    queue: Vec<DiskJob>,
}

impl Stall {
    pub(crate) fn new(since: Mono) -> Self {
        Self { since, queue: Vec::new() }
    }
}

/// Work that waits for a stalled disk.
#[derive(Debug)]
pub(crate) enum DiskJob {
    Flush(Ticket),
    /// The local write of the put `put`, which is a step of the write `write`.
    Put {
        write: u64,
        put: u64,
    },
    /// The merge that precedes the put of a write.
    Merge {
        write: u64,
        key: Key,
        record: Record,
    },
    /// A record from another node.
    Replica {
        from: Endpoint,
        call: u64,
        merge: Merge,
    },
}

impl DiskJob {
    fn write(&self) -> Option<u64> {
        match self {
            Self::Put { write, .. } | Self::Merge { write, .. } => Some(*write),
            Self::Flush(_) | Self::Replica { .. } => None,
        }
    }
}

impl World {
    /// Stalls the disk of a node, usually for less than a second.
    pub(crate) fn stall(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if self.healed || node.life != ProcessState::Running || node.stall.is_some() {
            return;
        }
        node.stall = Some(Stall::new(self.now));
        let generation = node.generation;
        let most_ms = if self.rng.chance(1, 12) { 8_000 } else { 800 };
        let lasts = Duration::from_millis(100 + self.rng.below(most_ms));
        self.after(lasts, Event::StallEnd { node: at, generation });
    }

    /// Works off the queue. Often another stall follows at once.
    pub(crate) fn end_stall(&mut self, at: usize) {
        let Some(stall) = self.nodes[at].stall.take() else { return };
        self.note(|| format!("node {at}: the disk resumes"));
        for job in stall.queue {
            if self.nodes[at].life == ProcessState::Running {
                self.run_job(at, job);
            }
        }
        if self.rng.chance(1, 2) {
            let next = self.rng.below(self.nodes.len() as u64) as usize;
            let pause = Duration::from_micros(self.rng.below(50_000));
            self.after(pause, Event::Fault(Fault::Stall(next)));
        }
    }

    pub(crate) fn is_stalled(&self, at: usize) -> bool {
        self.nodes[at].stall.is_some()
    }

    /// True if the disk has been stalled for so long that the store refuses writes.
    pub(crate) fn refuses_writes(&self, at: usize) -> bool {
        self.nodes[at].stall.as_ref().is_some_and(|it| self.now.since(it.since) >= DISK_STALL_TIME)
    }

    /// Runs `job`, unless the disk is stalled.
    pub(crate) fn submit(&mut self, at: usize, job: DiskJob) {
        if self.refuses_writes(at) && !matches!(job, DiskJob::Flush(_)) {
            self.covered("unwritable store refused a write");
            return self.refuse_job(at, job);
        }
        let node = &mut self.nodes[at];
        let Some(stall) = &mut node.stall else { return self.run_job(at, job) };
        let withdrawn = job.write().and_then(|id| Some((id, node.writes.get(&id)?.withdraw_at?)));
        stall.queue.push(job);
        if let Some((write, due)) = withdrawn {
            let event = Event::Withdrawal { node: at, generation: node.generation, write };
            self.at(step_deadline(due, self.now), event);
        }
    }

    /// Withdraws a write, if it still waits for the disk. Its merge may happen all the same.
    pub(crate) fn withdraw(&mut self, at: usize, write: u64) {
        let Some(stall) = &mut self.nodes[at].stall else { return };
        let Some(index) = stall.queue.iter().position(|job| job.write() == Some(write)) else {
            return;
        };
        let is_put = matches!(stall.queue[index], DiskJob::Put { .. });
        let is_removed = is_put && !self.config.is(Mutant::WithdrawnWriteApplied);
        let put = is_removed.then(|| stall.queue.remove(index));
        self.covered("write withdrawn");
        self.fail_write(at, write, WriteFailure::withdrawn());
        if let Some(put) = put {
            self.refuse_job(at, put);
        }
    }

    fn run_job(&mut self, at: usize, job: DiskJob) {
        match job {
            DiskJob::Flush(ticket) => self.flushed(at, ticket),
            DiskJob::Put { put, .. } => {
                let Some(run) = self.nodes[at].puts.remove(&put) else { return };
                self.covered("put waited for a stalled disk");
                self.drive_put(at, put, run, vec![PutEffect::WriteLocal]);
            }
            DiskJob::Merge { write, key, record } => {
                self.merge(at, key, &record, Durability::Buffered);
                self.write_event(at, write, WriteEvent::Merge(Ok(())));
            }
            DiskJob::Replica { from, call, merge } => {
                self.serve_peer(at, from, call, Request::Merge(merge));
            }
        }
    }

    fn refuse_job(&mut self, at: usize, job: DiskJob) {
        let code = STORE_UNAVAILABLE.to_owned();
        match job {
            DiskJob::Flush(_) => {}
            DiskJob::Put { put, .. } => {
                self.put_event(at, put, PutEvent::LocalFailed(LocalFailure::Store { code }));
            }
            DiskJob::Merge { write, .. } => {
                self.write_event(at, write, WriteEvent::Merge(Err(code)));
            }
            DiskJob::Replica { from, call, .. } => self.reply(at, from, call, Reply::Failed),
        }
    }
}
