//! The syncs of a simulated disk, and the responses that wait for them.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::PutEvent;

use crate::cluster::network::Reply;
use crate::cluster::node::AfterCommit;
use crate::cluster::store::{Flushed, Ticket};
use crate::cluster::world::{Event, World, id_of};
use crate::mutant::Mutant;

/// Longest time that a buffered write stays in memory.
const BUFFER_AGE_MAX: Duration = Duration::from_millis(50);

impl World {
    /// Flushes durable writes one after the other. Buffered writes are flushed with the next
    /// durable write, or when they are old enough.
    pub(crate) fn flush_soon(&mut self, at: usize, ticket: Ticket, durability: Durability) {
        if durability == Durability::Buffered && !self.healed {
            let age = u64::try_from(BUFFER_AGE_MAX.as_micros()).unwrap_or(u64::MAX);
            let when = self.now.plus(Duration::from_micros(self.rng.below(age)));
            let generation = self.nodes[at].generation;
            return self.at(when, Event::Flushed { node: at, generation, ticket });
        }
        let most = if self.healed { 300 } else { self.config.flush_us };
        let takes = Duration::from_micros(100 + self.rng.below(most));
        let node = &mut self.nodes[at];
        node.flush_at = node.flush_at.max(self.now.plus(takes));
        let (when, generation) = (node.flush_at, node.generation);
        self.at(when, Event::Flushed { node: at, generation, ticket });
    }

    /// Notes the records that have reached a disk that never loses data. A hint is dropped after its
    /// delivery, so it is only as safe as the disk of its target. A stray copy is no replica: nothing
    /// reads it, and it counts only once a hint refers to it.
    pub(crate) fn note_durable(&mut self, at: usize, stored: &[Flushed]) {
        if self.config.durability == Durability::Buffered && self.config.amnesiac != Some(at) {
            for (key, record, target) in stored {
                let is_safe = match target {
                    None => !self.is_stray(at, *key, record),
                    Some(_) => *target != self.config.amnesiac.map(id_of),
                };
                if is_safe {
                    self.audit.stored(*key, record);
                } else if target.is_some() {
                    self.covered("hint flushed for a disk that loses data");
                } else {
                    self.covered("stray copy flushed");
                }
            }
        }
    }

    pub(crate) fn when_durable(&mut self, at: usize, ticket: Ticket, then: AfterCommit) {
        if ticket <= self.nodes[at].durable {
            self.then(at, then);
        } else {
            self.nodes[at].waiting.push((ticket, then));
        }
    }

    pub(crate) fn flushed(&mut self, at: usize, ticket: Ticket) {
        if !self.healed && self.rng.chance(self.config.sync_fails, 1_000) {
            self.covered("failed sync");
            if self.config.is(Mutant::CacheTrustedAfterFailedSync) {
                self.nodes[at].store.forget_unflushed();
            } else {
                // The store reads the file as it is on disk, and writes everything in its log once
                // more.
                return self.flush_soon(at, ticket, Durability::Fsync);
            }
        }
        let stored = self.nodes[at].store.flush(ticket);
        self.note_durable(at, &stored);
        let node = &mut self.nodes[at];
        node.durable = node.durable.max(ticket);
        let durable = node.durable;
        let (due, rest) = std::mem::take(&mut node.waiting)
            .into_iter()
            .partition::<Vec<_>, _>(|(number, _)| *number <= durable);
        node.waiting = rest;
        for (_, then) in due {
            self.then(at, then);
        }
    }

    pub(crate) fn then(&mut self, at: usize, then: AfterCommit) {
        match then {
            AfterCommit::Wake(key) => self.wake(at, key),
            AfterCommit::LocalDone(op) => self.put_event(at, op, PutEvent::LocalDone),
            AfterCommit::Acknowledge { to, call } => {
                self.reply(at, to, call, Reply::Merged);
            }
            AfterCommit::Answer { asker, answer } => self.answer(at, asker, answer),
            AfterCommit::Reply { to, call, answer } => {
                self.reply(at, to, call, Reply::Work(answer))
            }
            AfterCommit::FeedPage { to, call, page } => self.reply(at, to, call, Reply::Feed(page)),
            AfterCommit::Worked { job, answer } => self.worked(at, job, answer),
        }
    }
}
