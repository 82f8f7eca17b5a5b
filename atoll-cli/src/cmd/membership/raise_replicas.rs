//! `atoll raise-replicas`. [`dynamo_core::membership::raising`] has the rules.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::{BucketPatch, Client};
use clap::Args;
use dynamo_core::id::NodeId;
use dynamo_core::key::Bucket;
use dynamo_core::membership::buckets::quorums::Steps;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::raising::{self, Obstacle, RAISED_N};
use serde_json::json;

use super::Apply;
use super::commit_alone::commit_alone;
use super::settle::{Goal, wait_for};
use super::wish::Wish;
use crate::cmd::bucket_wait::LaterQuorums;
use crate::cmd::confirm::{can_ask, is_agreed};
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Time to wait for a ring with a host that has just joined, and the pause between two looks.
const RING_WAIT: Duration = Duration::from_secs(3);
const RING_POLL: Duration = Duration::from_millis(100);

/// Raises the default n, the spread over zones, and every bucket with a lower n to three replicas.
/// Lists these buckets first, waits until the data has moved, and then raises their strict quorums.
/// Requests are served meanwhile. Needs three hosts, also in every linked region. May be repeated.
#[derive(Debug, Default, Args)]
pub struct RaiseReplicas {
    /// A bucket that keeps its lower n. May be repeated.
    #[arg(long, value_name = "BUCKET")]
    pub keep: Vec<Bucket>,
    /// Do not ask for confirmation. Implied when input is not a terminal.
    #[arg(long, short)]
    pub yes: bool,
    /// Proceed even if too little disk space would remain.
    #[arg(long)]
    pub force: bool,
    /// Maximum seconds for each wait [default: 3600].
    #[arg(long, value_name = "SECONDS")]
    pub timeout_s: Option<u64>,
}

impl RaiseReplicas {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let view = current_view(client).await?;
        let buckets = self.changes(&view)?;
        let raises_default = raising::is_default_low(&view);
        let apply = Apply { yes: true, force: self.force, wait: true, timeout_s: self.timeout_s };
        if raises_default || !buckets.is_empty() {
            check(client, &view).await?;
            self.confirm(client, &view, &buckets, output).await?;
        }
        if raises_default {
            commit_alone(client, &BTreeSet::from([Wish::RaiseReplicas]), &apply, output).await?;
        }
        raise_buckets(client, &buckets, apply.timeout().as_secs(), output).await?;
        let goal = Goal { complete: view.members().map(|it| it.id).collect(), ..Goal::default() };
        wait_for(client, &goal, apply.timeout(), output).await?;
        if output.is_json() {
            let names = Vec::from_iter(buckets.iter().map(|(name, _)| name.as_str()));
            output.document(&json!({ "default_raised": raises_default, "buckets": names }))?;
        }
        let but = if self.keep.is_empty() { "" } else { ", except those of --keep" };
        output.note(format!("all buckets have at least {RAISED_N} replicas{but}"));
        for link in view.links().filter(|_| raises_default) {
            output.note(format!(
                "run this command in the region {} too, unless you have; buckets with the default \
                 properties are replicated only between regions with the same n",
                link.name
            ));
        }
        Ok(exit::OK)
    }

    /// The buckets with custom properties that have a step left.
    fn changes(&self, view: &ClusterView) -> Result<Vec<(Bucket, Steps)>, Failure> {
        let has_own = |name: &Bucket| view.buckets().any(|(own, _)| own == name);
        if let Some(name) = self.keep.iter().find(|name| !has_own(name)) {
            let message = format!(
                "--keep: no bucket with custom properties is named {name}; see `atoll bucket list`. \
                 A bucket with the default properties keeps its n only if you first set that with \
                 `atoll bucket set`"
            );
            return Err(Failure::new(exit::NOT_FOUND, message));
        }
        let patch = BucketPatch { n: Some(RAISED_N), ..BucketPatch::default() };
        let mut changes = Vec::new();
        for (name, props) in view.buckets().filter(|(name, _)| !self.keep.contains(name)) {
            let steps = Steps::of(&patch, &props, view.delete_wins(name));
            if props.n < RAISED_N || (props.n == RAISED_N && steps.waits_for_move) {
                changes.push((name.clone(), steps));
            }
        }
        Ok(changes)
    }

    async fn confirm(
        &self,
        client: &Client,
        view: &ClusterView,
        buckets: &[(Bucket, Steps)],
        output: Output,
    ) -> Result<(), Failure> {
        let rise = |what: String, n: u8| format!("{what} rises from n={n} to n={RAISED_N}");
        let mut lines = Vec::new();
        if raising::is_default_low(view) {
            let n = view.defaults().n;
            lines.push(rise("the default for new buckets".to_owned(), n));
            let plain = client.cluster().bucket_list().await?.list.into_iter().filter(|it| !it.own);
            lines.extend(plain.map(|it| rise(format!("the bucket {}", it.bucket), n)));
        }
        lines.extend(buckets.iter().map(|(name, _)| match view.bucket(name).n {
            RAISED_N => format!("the bucket {name} gets its strict quorums"),
            n => rise(format!("the bucket {name}"), n),
        }));
        if self.yes || !can_ask() {
            lines.iter().for_each(|line| output.note(line));
            return Ok(());
        }
        if is_agreed(&format!("{}\nkeep {RAISED_N} replicas from now on?", lines.join("\n")))? {
            return Ok(());
        }
        Err(Failure::new(exit::CONFLICT, "nothing was changed"))
    }
}

async fn current_view(client: &Client) -> Result<ClusterView, Failure> {
    let view = ClusterView::from_snapshot(client.cluster().ring().await?);
    view.map_err(|error| Failure::new(exit::UNAVAILABLE, error.to_string()))
}

/// Refuses a change that cannot end, or during which requests would fail.
async fn check(client: &Client, view: &ClusterView) -> Result<(), Failure> {
    let refused = |obstacle: Obstacle| Failure::new(exit::CONFLICT, obstacle.to_string());
    let cluster = client.cluster();
    raising::check_cluster(view.cluster_version(), view.ring().nodes().len()).map_err(refused)?;
    for region in cluster.regions().await?.iter().filter(|region| region.cluster.is_some()) {
        raising::check_region(&region.region, region.hosts).map_err(refused)?;
    }
    let health = cluster.health().await?;
    if health.nodes_reachable < health.nodes {
        let message = "a host is down, so reads could fail during the change; see `atoll health`";
        return Err(Failure::new(exit::UNAVAILABLE, message));
    }
    Ok(())
}

/// All buckets begin to move before the first is waited for.
async fn raise_buckets(
    client: &Client,
    buckets: &[(Bucket, Steps)],
    timeout_s: u64,
    output: Output,
) -> Result<(), Failure> {
    let cluster = client.cluster();
    let mut later = Vec::new();
    let mut done = Vec::new();
    for (name, steps) in buckets {
        let bucket = cluster.patch_bucket(name.as_str(), &steps.first, false).await?;
        if steps.waits_for_move {
            later.push(LaterQuorums::announce(bucket, steps.quorums, output));
        } else {
            done.push(bucket);
        }
    }
    for change in later {
        change.await_move(client, timeout_s, output).await?;
        done.push(cluster.patch_bucket(&change.bucket.bucket, &change.quorums, false).await?);
    }
    for bucket in done {
        for warning in &bucket.warnings {
            output.note(format!("warning: bucket {}: {warning}", bucket.bucket));
        }
    }
    Ok(())
}

/// Names the command after a join, if the cluster has grown enough for it. A person who has not turned
/// questions off is asked whether to run it.
pub(super) async fn offer(client: &Client, joined: NodeId, apply: &Apply, output: Output) {
    // A router gets the new ring a moment after its agent.
    let with_joiner = async {
        loop {
            match current_view(client).await {
                Ok(view) if view.members().any(|member| member.id == joined) => return view,
                _ => tokio::time::sleep(RING_POLL).await,
            }
        }
    };
    let Ok(view) = tokio::time::timeout(RING_WAIT, with_joiner).await else { return };
    let Some(warning) = raising::warning(&view) else { return };
    output.note(format!("warning: {warning}"));
    if apply.yes || output.is_json() || !can_ask() {
        return;
    }
    let command = RaiseReplicas { timeout_s: apply.timeout_s, ..RaiseReplicas::default() };
    // The join has succeeded, whatever becomes of the offer.
    if let Err(failure) = command.run(client, output).await {
        output.note(failure.message);
    }
}
