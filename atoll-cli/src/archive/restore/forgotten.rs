//! Asks the cluster whether it may have forgotten deletes that the backup lacks
//! ([`dynamo_core::repair::survey::restore::forgotten`]).

use std::cell::Cell;

use atoll_client::Cluster;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::survey::restore::forgotten::Origin;

use super::Job;
use super::clock::wall;
use crate::retry::with_retries;

pub(super) struct Forgotten<'a> {
    job: &'a Job<'a>,
    cluster: Cluster,
    origin: Origin,
    /// The last answer. Once it is true, it stays so.
    answer: Cell<Option<bool>>,
}

impl<'a> Forgotten<'a> {
    pub(super) async fn new(job: &'a Job<'a>, view: &ClusterView) -> Self {
        let backup = &job.source.summary;
        let cluster = job.client.cluster();
        // A restore does not need the membership agent, which has this time.
        let founded_at = cluster.status().await.ok().and_then(|status| status.founded_at_ms);
        let origin = Origin {
            began_at: wall(backup.began()),
            is_complete: backup.is_complete() && backup.hints == Some(0),
            is_related: job.is_related(view) || may_have_later_backup(job, &cluster).await,
            founded_at,
        };
        Self { job, cluster, origin, answer: Cell::new(None) }
    }

    /// Covers the records that were read before the call, because tombstones are also removed during
    /// a restore. An unrelated cluster is asked only once, so that nothing interrupts its filling.
    pub(super) async fn is_possible(&self) -> bool {
        if let Some(answer) = self.answer.get().filter(|it| *it || !self.origin.is_related) {
            return answer;
        }
        // Without a response, the horizon counts as incomplete.
        let horizon = with_retries(|| self.cluster.horizon()).await.unwrap_or_default();
        let answer = self.origin.may_have_forgotten(horizon, self.job.clock.now())
            || self.answer.get() == Some(true);
        self.answer.set(Some(answer));
        answer
    }
}

/// True if the cluster may have been filled from a later backup of the same location.
async fn may_have_later_backup(job: &Job<'_>, cluster: &Cluster) -> bool {
    if job.options.source.is_default() {
        return false;
    }
    let Ok(buckets) = cluster.bucket_list().await else { return true };
    let selected = job.options.bucket.as_ref();
    buckets.list.iter().any(|entry| {
        entry.objects > 0 && selected.is_none_or(|bucket| bucket.as_str() == entry.bucket)
    })
}
