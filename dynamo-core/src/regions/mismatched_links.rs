//! Third regions on which two linked regions disagree.
//!
//! Every pair of regions needs a link. Otherwise writes are not sent between that pair, and no
//! region removes tombstones ([`admit`](super::far::admit)). Two regions without a link do not know
//! of each other, so the gap shows only on their links with a third.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::messages::HandshakeResponse;
use crate::limits::LINKS_MAX;
use crate::membership::cluster_view::ClusterView;

/// The regions that only one end of a link is linked with, by their names at that end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MismatchedLinks {
    /// Linked there, and unknown here.
    pub missing_here: BTreeSet<String>,
    /// Linked here, and unknown there.
    pub missing_there: BTreeSet<String>,
    /// Linked there, and forgotten here.
    pub forgotten_here: BTreeSet<String>,
    /// Linked here, and forgotten there.
    pub forgotten_there: BTreeSet<String>,
}

impl MismatchedLinks {
    /// Compares by cluster, as names are local.
    pub fn new(view: &ClusterView, there: &HandshakeResponse) -> Self {
        let mut all = Self::default();
        let theirs = &there.links;
        for link in view.links().filter(|link| link.cluster != there.cluster) {
            match theirs.iter().find(|their| their.cluster == link.cluster) {
                None => all.missing_there.insert(link.name.clone()),
                Some(their) => their.forgotten && all.forgotten_there.insert(link.name.clone()),
            };
        }
        let thirds = theirs.iter().filter(|link| !link.forgotten && link.cluster != view.cluster());
        for link in thirds.take(LINKS_MAX) {
            let mut ours = view.links().chain(view.forgotten_links());
            match ours.find(|our| our.cluster == link.cluster) {
                None => all.missing_here.insert(link.name.clone()),
                Some(our) => our.forgotten && all.forgotten_here.insert(link.name.clone()),
            };
        }
        all
    }

    pub fn len(&self) -> usize {
        self.missing_here.len()
            + self.missing_there.len()
            + self.forgotten_here.len()
            + self.forgotten_there.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds the report of another host.
    pub(super) fn merge(&mut self, other: &Self) {
        self.missing_here.extend(other.missing_here.iter().cloned());
        self.missing_there.extend(other.missing_there.iter().cloned());
        self.forgotten_here.extend(other.forgotten_here.iter().cloned());
        self.forgotten_there.extend(other.forgotten_there.iter().cloned());
    }

    /// One sentence for each third region, about the link with `region`.
    pub(super) fn warnings(&self, region: &str) -> Vec<String> {
        let mut all = Vec::new();
        all.extend(self.missing_here.iter().map(|third| {
            format!(
                "it is linked with {third}, but this region is not, and misses its writes; run \
                 `atoll region link {third} URL` here, or, if {third} is permanently lost, \
                 `atoll region forget {third}` in {region}"
            )
        }));
        all.extend(self.missing_there.iter().map(|third| {
            format!(
                "it is not linked with {third}, and misses its writes; run \
                 `atoll region link {third} URL` in {region}, or, if {third} is permanently lost, \
                 `atoll region forget {third}` here"
            )
        }));
        all.extend(self.forgotten_here.iter().map(|third| {
            format!(
                "it is still linked with {third}, which this region has forgotten, so tombstones \
                 are kept; run `atoll region forget {third}` in {region}"
            )
        }));
        all.extend(self.forgotten_there.iter().map(|third| {
            format!(
                "it has forgotten {third}, but this region has not, so tombstones are kept; run \
                 `atoll region forget {third}` here"
            )
        }));
        all
    }
}
