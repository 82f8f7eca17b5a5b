//! The last-write-wins versions that have just lost at a replica.
//!
//! A merge reports a loss ([`Merged::later`]) only when the replica first sees the version. After
//! that the record does not show if the version lost against an earlier write, or was replaced by a
//! client that had read it. In the second case it must not be written again. So the replica
//! remembers its response, and repeats it if the merge is resent, or if a repair was faster.

use std::collections::VecDeque;
use std::time::Duration;

use crate::id::KeyHash;
use crate::limits::{LOST_WRITE_MEMORY_MS, LOST_WRITES_MAX};
use crate::time::Mono;
use crate::versions::apply::merge::Merged;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::record::Record;

const MEMORY: Duration = Duration::from_millis(LOST_WRITE_MEMORY_MS);

#[derive(Debug)]
struct Loss {
    at: Mono,
    key: KeyHash,
    dot: Dot,
    later: Hlc,
}

/// The recent losses at one replica, oldest first.
#[derive(Debug, Default)]
pub struct LostWrites(VecDeque<Loss>);

impl LostWrites {
    /// The stamp to report for the merge of `incoming` into `local`: [`Merged::later`], or the stamp
    /// that was reported when the version first arrived.
    pub fn report(
        &mut self,
        key: KeyHash,
        local: &Record,
        incoming: &Record,
        merged: &Merged,
        now: Mono,
    ) -> Option<Hlc> {
        let mut reported = merged.later;
        let dots = incoming.siblings().map(|sibling| sibling.dot);
        for dot in dots.filter(|dot| merged.record.sibling(dot).is_none()) {
            if local.clock().covers(&dot) {
                let mut recent = self.0.iter().rev().take_while(|loss| now.since(loss.at) < MEMORY);
                let loss = recent.find(|loss| loss.key == key && loss.dot == dot);
                reported = reported.max(loss.map(|loss| loss.later));
            } else if let Some(later) = merged.later {
                if self.0.len() == LOST_WRITES_MAX {
                    self.0.pop_front();
                }
                self.0.push_back(Loss { at: now, key, dot, later });
            }
        }
        reported
    }
}
