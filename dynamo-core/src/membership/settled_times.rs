//! The [settled times](crate::repair::settling) that a process knows.

use serde::{Deserialize, Serialize};

use super::cluster_view::ClusterView;
use crate::time::WallMs;

/// The replicas that a settled time is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// Those of this region.
    Local,
    /// Those of all linked regions.
    Shared,
}

/// One time for each [`Scope`]. It is 0 while nothing is known to have settled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettledTimes {
    pub local: WallMs,
    pub shared: WallMs,
    /// The [`ClusterView::sharing_hash`] under which `shared` holds.
    pub sharing: u64,
}

impl SettledTimes {
    pub fn of(self, scope: Scope) -> WallMs {
        match scope {
            Scope::Local => self.local,
            Scope::Shared => self.shared,
        }
    }

    /// What still holds under `view`. A new region, or a bucket that was local, lacks old writes.
    #[must_use]
    pub fn under(self, view: &ClusterView) -> Self {
        let sharing = view.sharing_hash();
        let shared = if self.sharing == sharing { self.shared } else { WallMs(0) };
        Self { shared, sharing, ..self }
    }

    /// The later times of both. One in the future is dropped: the clocks were set back, so new writes
    /// would count as settled.
    #[must_use]
    pub fn join(self, other: Self, view: &ClusterView, now: WallMs) -> Self {
        let both = [self.under(view), other.under(view)];
        let latest = |scope| {
            let times = both.iter().map(|times| times.of(scope));
            times.filter(|time| *time <= now).max().unwrap_or_default()
        };
        Self {
            local: latest(Scope::Local),
            shared: latest(Scope::Shared),
            sharing: view.sharing_hash(),
        }
    }
}
