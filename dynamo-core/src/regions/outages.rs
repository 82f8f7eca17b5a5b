//! When two regions must be compared because of a third.
//!
//! Regions do not forward each other's writes. A region that is lost may have sent its last writes
//! to only some of the others, and only a comparison brings them to the rest.
//!
//! Invariant: while a link is down, the other regions are compared again and again, as that region
//! may still send over the opposite direction until it is lost. Beyond those regular comparisons,
//! a link that stays down or flaps causes at most [`REGION_FLAPS_MAX`].

use std::collections::BTreeMap;
use std::time::Duration;

use crate::id::ClusterId;
use crate::limits::{REGION_FLAPS_MAX, REGION_OUTAGE_COMPARE_INTERVAL, REGION_STABLE_AFTER};
use crate::membership::cluster_view::ClusterView;
use crate::time::Mono;

/// The outages of links that one worker has seen.
#[derive(Debug, Default)]
pub struct Outages {
    links: BTreeMap<ClusterId, History>,
}

#[derive(Debug, Default)]
struct History {
    is_up: bool,
    /// The last handshake that failed.
    failed_at: Mono,
    /// The outages that count, in total and since the link was last stable.
    total: u64,
    recent: u32,
}

impl Outages {
    /// Notes the result of a handshake with a linked region.
    pub fn note_handshake(&mut self, region: ClusterId, is_up: bool, now: Mono) {
        let link = self.links.entry(region).or_default();
        if link.is_up && !is_up {
            if now.since(link.failed_at) >= REGION_STABLE_AFTER {
                link.recent = 0;
            }
            if link.recent < REGION_FLAPS_MAX {
                link.recent += 1;
                link.total += 1;
            }
        }
        if !is_up {
            link.failed_at = now;
        }
        link.is_up = is_up;
    }

    /// A number that grows when a region other than `with` becomes unreachable or is forgotten.
    /// `with` is then not known to be in sync until the next comparison.
    pub fn losses(&self, view: &ClusterView, with: ClusterId) -> u64 {
        let thirds = self.links.iter().filter(|(region, _)| **region != with);
        thirds.map(|(_, link)| link.total).sum::<u64>() + view.forgotten_links().count() as u64
    }

    /// True if an outage calls for another comparison with `with`, `idle` after the last one ended.
    pub fn is_comparison_due(&self, view: &ClusterView, with: ClusterId, idle: Duration) -> bool {
        let is_down = |region| self.links.get(&region).is_some_and(|link| !link.is_up);
        idle >= REGION_OUTAGE_COMPARE_INTERVAL
            && view.links().any(|link| link.cluster != with && is_down(link.cluster))
    }
}
