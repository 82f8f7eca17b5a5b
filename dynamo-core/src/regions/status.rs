//! The state of a link, as workers report it and operators see it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::mismatched_links::MismatchedLinks;
use super::sync::Backlog;
use crate::by_bucket::BucketSet;
use crate::id::ClusterId;
use crate::limits::{REGION_CLOCK_SKEW_MS_MAX, REGION_LAG_MS_MAX, REGION_TROUBLE_MAX};
use crate::time::WallMs;

/// One link as a host sees it, or all hosts together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionStatus {
    pub region: String,
    /// `None` until it has been linked.
    pub cluster: Option<ClusterId>,
    /// True if the region accepts writes from every host.
    pub reachable: bool,
    /// Why the link is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// True while the region refuses this one because it has forgotten it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forgotten_there: bool,
    /// True while it may lack writes that no outbox has, until a comparison has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub syncing: bool,
    /// True while a host refuses replicated buckets, as its data may be from an old snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recovering: bool,
    /// True if all its [warnings](Self::warnings) are only seconds old.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transient: bool,
    /// Age of the oldest write that is being sent.
    pub lag_ms: u64,
    /// Keys in the outboxes, and whether the region has refused some of them lately.
    pub waiting: u64,
    pub refusing: bool,
    /// A comparison has shown that the region has all that was here at this time.
    pub last_equal_ms: Option<WallMs>,
    /// Tombstones and expired records kept past their grace period because a region is unreachable.
    pub dead_kept: u64,
    /// Buckets with other properties there; `*` for those without properties.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlike: Vec<String>,
    /// Buckets that are not sent to the region until their properties are equal.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub held_back: BTreeSet<String>,
    /// Buckets with these values of `n` lack a quorum there, and are not compared.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_quorum: BTreeSet<u8>,
    /// The hosts in its ring; `None` if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hosts: Option<usize>,
    /// Buckets with custom properties that may not have all their `n` replicas there yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub awaiting_replicas: BTreeSet<String>,
    /// What the last comparison has [omitted](super::mismatch::omitted). Only hosts report it.
    #[serde(default, skip_serializing_if = "BucketSet::is_empty")]
    pub omitted: BucketSet,
    /// How far the region's clock is at least ahead; negative if it is behind, `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_skew_ms: Option<i64>,
    /// True if contexts from the region are refused here, because it has another cluster secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secrets_differ: bool,
    /// Why bucket properties and keys were not exchanged after the last handshake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_problem: Option<String>,
    /// Ids of API keys that are revoked here and valid there.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub revoked_only_here: BTreeSet<String>,
    /// Ids of API keys that are revoked there and valid here.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub revoked_only_there: BTreeSet<String>,
    /// Third regions that are linked with only one of the two.
    #[serde(default, skip_serializing_if = "MismatchedLinks::is_empty")]
    pub mismatched_links: MismatchedLinks,
    /// The hosts whose workers did not respond. Their figures are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// True if a region with these links has been forgotten, and replicates to no other. One that still
/// has a live link may be the survivor, which a lost site has forgotten in turn.
pub fn is_forgotten(links: &[RegionStatus]) -> bool {
    links.iter().any(|link| link.forgotten_there) && !links.iter().any(|link| link.reachable)
}

impl RegionStatus {
    /// The buckets that no comparison with the region covers. No shared bucket settles until one covers all.
    pub fn settling_obstacle(&self) -> Option<String> {
        let paused = self.held_back.iter().map(|bucket| format!("the bucket {bucket}"));
        let too_many = self.without_quorum.iter().map(|n| format!("the buckets with n={n}"));
        let buckets = Vec::from_iter(paused.chain(too_many)).join(", ");
        let region = &self.region;
        (!buckets.is_empty()).then(|| {
            format!(
                "the settled time of all shared buckets stands still until region {region} replicates \
                 {buckets} again; requests are not affected"
            )
        })
    }

    /// What needs the attention of an operator, in sentences.
    pub fn warnings(&self) -> Vec<String> {
        let mut all = Vec::new();
        if let Some(problem) = &self.problem {
            all.push(format!("the link is down, with {} keys waiting: {problem}", self.waiting));
        }
        if self.recovering {
            all.push(format!(
                "hosts here have data older than the tombstone grace period, and serve a replicated \
                 bucket only once it is synced; if the region is permanently lost, run `atoll region forget {}`",
                self.region
            ));
        }
        all.extend(self.without_quorum.iter().map(|n| {
            format!("buckets with n={n} lack a quorum there, and are not fully replicated; check its hosts")
        }));
        if self.refusing && self.held_back.is_empty() && self.without_quorum.is_empty() {
            all.push(
                "it refuses some records; check its health and its value size limit".to_owned(),
            );
        }
        if !self.unlike.is_empty() {
            let names = self.unlike.join(", ");
            all.push(format!("these buckets have different properties there: {names}; make them equal with `atoll bucket set`"));
        }
        all.extend(self.mismatched_links.warnings(&self.region));
        all.extend(self.config_warnings());
        all.iter().map(|warning| format!("region {}: {warning}", self.region)).collect()
    }

    fn config_warnings(&self) -> Vec<String> {
        let lists = [
            (&self.held_back, "buckets are held back until their properties are equal"),
            (&self.revoked_only_here, "API keys are revoked here but valid there"),
            (&self.revoked_only_there, "API keys are revoked there but valid here"),
        ];
        let mut all = Vec::new();
        for (names, what) in lists.into_iter().filter(|(names, _)| !names.is_empty()) {
            all.push(format!("these {what}: {}", Vec::from_iter(names.clone()).join(", ")));
        }
        if let Some(ms) =
            self.clock_skew_ms.filter(|ms| ms.unsigned_abs() > REGION_CLOCK_SKEW_MS_MAX)
        {
            let (seconds, way) =
                (ms.unsigned_abs().div_ceil(1000), if ms > 0 { "ahead" } else { "behind" });
            all.push(format!("its clock is {seconds} s {way}; run NTP in both regions"));
        }
        if self.secrets_differ {
            all.push(
                "it has a different cluster secret, so its contexts are refused here until the \
                 regions have exchanged their keys; if that lasts, use one secret in both"
                    .to_owned(),
            );
        }
        all.extend(
            self.config_problem
                .iter()
                .map(|why| format!("properties and keys are not exchanged: {why}")),
        );
        all
    }

    /// True if the link makes the cluster `degraded`.
    pub fn is_degraded(&self) -> bool {
        !self.transient && !self.warnings().is_empty()
    }

    /// True if the region has all writes that it accepts, apart from the last moments.
    pub fn is_sent(&self) -> bool {
        self.reachable && !self.syncing && self.lag_ms <= REGION_LAG_MS_MAX
    }

    /// True if some records do not reach the region, although the link is up.
    pub fn is_partial(&self) -> bool {
        self.refusing || !self.held_back.is_empty() || !self.without_quorum.is_empty()
    }

    /// Adds the outbox of a host whose worker does not respond.
    pub fn add_unsent(&mut self, host: &str, outbox: Backlog) {
        self.waiting = self.waiting.saturating_add(outbox.waiting);
        self.lag_ms = self.lag_ms.max(outbox.lag_ms);
        if u128::from(outbox.lag_ms) > REGION_TROUBLE_MAX.as_millis() {
            self.problem.get_or_insert_with(|| format!("{host}: its worker does not respond"));
            (self.reachable, self.transient) = (false, false);
        }
    }

    /// The links of a cluster, from the reports of its hosts by name; `None` for one that is silent.
    /// `linked` are the names and clusters in the ring.
    pub fn of_cluster(
        linked: impl IntoIterator<Item = (String, ClusterId)>,
        hosts: &[(String, Option<Vec<Self>>)],
    ) -> Vec<Self> {
        let reported = hosts.iter().flat_map(|(_, reports)| reports).flatten();
        let mut regions: BTreeMap<String, Option<ClusterId>> =
            reported.map(|report| (report.region.clone(), None)).collect();
        regions.extend(linked.into_iter().map(|(name, cluster)| (name, Some(cluster))));
        regions
            .into_iter()
            .map(|(region, cluster)| Self::of_hosts(region, cluster, hosts))
            .collect()
    }

    fn of_hosts(
        region: String,
        cluster: Option<ClusterId>,
        hosts: &[(String, Option<Vec<Self>>)],
    ) -> Self {
        let last_equal_ms = hosts.first().map(|_| WallMs(u64::MAX));
        let mut all = Self { region, cluster, last_equal_ms, ..Self::default() };
        let unset =
            Self { problem: Some("the region is not configured".to_owned()), ..Self::default() };
        let mut is_degraded = false;
        for (host, reports) in hosts {
            let Some(reports) = reports else {
                all.silent.push(host.clone());
                all.last_equal_ms = None;
                continue;
            };
            let report = reports.iter().find(|of| of.region == all.region).unwrap_or(&unset);
            if let (None, Some(problem)) = (&all.problem, &report.problem) {
                all.problem = Some(format!("{host}: {problem}"));
            }
            all.lag_ms = all.lag_ms.max(report.lag_ms);
            all.waiting = all.waiting.saturating_add(report.waiting);
            is_degraded |= report.is_degraded();
            all.forgotten_there |= report.forgotten_there;
            all.syncing |= report.syncing;
            all.recovering |= report.recovering;
            all.refusing |= report.refusing;
            all.without_quorum.extend(&report.without_quorum);
            all.hosts = all.hosts.into_iter().chain(report.hosts).min();
            all.awaiting_replicas.extend(report.awaiting_replicas.iter().cloned());
            all.held_back.extend(report.held_back.iter().cloned());
            let skews = all.clock_skew_ms.into_iter().chain(report.clock_skew_ms);
            all.clock_skew_ms = skews.max_by_key(|skew| skew.unsigned_abs());
            if let (None, Some(problem)) = (&all.config_problem, &report.config_problem) {
                all.config_problem = Some(format!("{host}: {problem}"));
            }
            all.secrets_differ |= report.secrets_differ;
            all.mismatched_links.merge(&report.mismatched_links);
            all.revoked_only_here.extend(report.revoked_only_here.iter().cloned());
            all.revoked_only_there.extend(report.revoked_only_there.iter().cloned());
            if all.unlike.is_empty() {
                all.unlike.clone_from(&report.unlike);
            }
            all.last_equal_ms = all.last_equal_ms.min(report.last_equal_ms);
            all.dead_kept = all.dead_kept.saturating_add(report.dead_kept);
        }
        all.transient = !is_degraded && !all.warnings().is_empty();
        Self { reachable: all.problem.is_none() && all.silent.len() < hosts.len(), ..all }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_equal_only_as_far_as_every_host_has_seen() {
        let report = |waiting, equal| {
            let last_equal_ms = Some(WallMs(equal));
            let status = RegionStatus {
                region: "us".to_owned(),
                waiting,
                last_equal_ms,
                ..RegionStatus::default()
            };
            Some(vec![status])
        };
        let of = |third| {
            let hosts = [("a", report(1, 9)), ("b", report(2, 7)), ("c", third)];
            RegionStatus::of_cluster([], &hosts.map(|(name, of)| (name.to_owned(), of))).remove(0)
        };
        let all = of(report(0, 8));
        assert_eq!((all.reachable, all.waiting, all.last_equal_ms), (true, 3, Some(WallMs(7))));
        let silent = of(None);
        assert_eq!((silent.silent, silent.last_equal_ms), (vec!["c".to_owned()], None));
        let unset = of(Some(Vec::new()));
        assert_eq!((unset.reachable, unset.last_equal_ms), (false, None));
        assert_eq!(unset.problem.unwrap(), "c: the region is not configured");
    }
}
