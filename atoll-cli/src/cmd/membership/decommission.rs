//! `atoll decommission`.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::{Client, ClusterDocument, MemberView};
use clap::{ArgGroup, Args};
use dns_lookup::LookupErrorKind;
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;
use serde_json::json;

use super::commit_alone::commit_alone;
use super::settle::{Goal, wait_for};
use super::wish::Wish;
use super::{Apply, find};
use crate::exit;
use crate::output::{Done, Output, complain};

/// Number of ordinals whose pods are looked for. A larger scale-down has one among these.
const ORDINALS_MAX: u64 = 16;

/// Time after which a cluster that has not reported its health counts as unavailable.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of lookups before hosts count as absent, and the pause between them. The names of pods that
/// restart are gone for a moment.
const ABSENT_TRIES: usize = 5;
const ABSENT_PAUSE: Duration = Duration::from_secs(2);

/// Removes several members at once, in one plan. May be repeated after an abort: it waits for nodes
/// that are leaving, and skips nodes that have left or never joined, with a warning.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["nodes", "prefix"])))]
pub struct Decommission {
    /// The members, by name or id.
    pub nodes: Vec<String>,
    /// Remove all members whose name is this prefix and a number from --ordinals-from on.
    #[arg(long, requires = "ordinals_from")]
    pub prefix: Option<String>,
    /// Lowest number to remove. Members with lower numbers stay.
    #[arg(long, value_name = "NUMBER", requires = "prefix")]
    pub ordinals_from: Option<u64>,
    /// Succeed if no endpoint's hostname resolves, because there is no cluster yet.
    #[arg(long)]
    pub absent_ok: bool,
    /// Succeed if the cluster is unavailable and no host to remove resolves as NAME.DOMAIN, so that
    /// a hook does not block a repair that deletes no pod.
    #[arg(long, value_name = "DOMAIN", env = "ATOLL_POD_DOMAIN", requires = "prefix")]
    pub pod_domain: Option<String>,
    #[command(flatten)]
    pub apply: Apply,
}

impl Decommission {
    /// True if --absent-ok applies.
    pub(crate) async fn has_no_cluster(&self, endpoints: &[String]) -> bool {
        let host = |url: &String| Some(reqwest::Url::parse(url).ok()?.host_str()?.to_owned());
        let Some(hosts) = endpoints.iter().map(host).collect::<Option<Vec<_>>>() else {
            return false;
        };
        self.absent_ok && are_absent(&hosts).await
    }

    /// True if --pod-domain applies.
    async fn would_block_repair(&self, client: &Client) -> bool {
        let (Some(prefix), Some(from), Some(domain)) =
            (&self.prefix, self.ordinals_from, &self.pod_domain)
        else {
            return false;
        };
        let health = tokio::time::timeout(HEALTH_TIMEOUT, client.cluster().health()).await;
        if matches!(health, Ok(Ok(health)) if health.status != "unavailable") {
            return false;
        }
        let ordinals = from..from.saturating_add(ORDINALS_MAX);
        let pods: Vec<_> = ordinals.map(|n| format!("{prefix}{n}.{domain}")).collect();
        are_absent(&pods).await
    }

    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        if self.would_block_repair(client).await {
            output.note("nothing to do: the cluster is unavailable, and none of these pods runs");
            return Ok(exit::OK);
        }
        let cluster = client.cluster().status().await?;
        let named = self.named(&cluster);
        let is_member = |name: &str| find(&cluster, name).is_some_and(|it| it.status.may_hold());
        let skipped: Vec<&str> =
            self.nodes.iter().map(String::as_str).filter(|name| !is_member(name)).collect();
        for name in &skipped {
            complain(format!(
                "warning: skipping {name}, which is not a member; see `atoll status`"
            ));
        }
        let in_state = |state| {
            let of = named.iter().filter(move |member| member.status == state);
            of.map(|member| member.node).collect::<BTreeSet<NodeId>>()
        };
        let (members, leaving) = (in_state(MemberStatus::Member), in_state(MemberStatus::Leaving));
        if !members.is_empty() {
            let wishes = members.iter().map(|node| Wish::Leave { node: *node }).collect();
            commit_alone(client, &wishes, &self.apply, output).await?;
        }
        let gone: BTreeSet<NodeId> = members.union(&leaving).copied().collect();
        if output.is_json() {
            output.document(&json!({ "leaving": gone, "skipped": skipped }))?;
        } else if gone.is_empty() {
            output.note("nothing to do: none of them is a member");
        }
        if self.apply.wait && !gone.is_empty() {
            let left = named.iter().filter(|member| gone.contains(&member.node));
            let names = Vec::from_iter(BTreeSet::from_iter(left.map(|it| it.name.as_str())));
            let goal = Goal { gone, ..Goal::default() };
            wait_for(client, &goal, self.apply.timeout(), output).await?;
            output.note(format!("left the cluster, and may be switched off: {}", names.join(", ")));
        }
        Ok(exit::OK)
    }

    /// The nodes that the options name, as far as the cluster knows them.
    fn named<'d>(&self, cluster: &'d ClusterDocument) -> Vec<&'d MemberView> {
        let Some(prefix) = &self.prefix else {
            return self.nodes.iter().filter_map(|name| find(cluster, name)).collect();
        };
        let from = self.ordinals_from.unwrap_or(0);
        let is_meant =
            |member: &&MemberView| ordinal(&member.name, prefix).is_some_and(|n| n >= from);
        cluster.members.iter().filter(is_meant).collect()
    }
}

/// True if name servers say on every attempt that none of these hosts exists.
async fn are_absent(hosts: &[String]) -> bool {
    for attempt in 0..ABSENT_TRIES {
        if attempt > 0 {
            tokio::time::sleep(ABSENT_PAUSE).await;
        }
        for host in hosts {
            let host = host.clone();
            let answer =
                tokio::task::spawn_blocking(move || dns_lookup::lookup_host(&host).map(drop));
            let Ok(Err(error)) = answer.await else { return false };
            if !matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData) {
                return false;
            }
        }
    }
    true
}

/// The number behind `prefix`, in plain digits.
fn ordinal(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if plain { digits.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinals_are_plain_numbers_behind_the_prefix() {
        let rows = [
            ("atoll-3", Some(3)),
            ("atoll-12", Some(12)),
            ("atoll-", None),
            ("atoll--3", None),
            ("atoll-3a", None),
            ("atoll-+3", None),
            ("other-3", None),
            ("atoll-x-3", None),
        ];
        for (name, expected) in rows {
            assert_eq!(ordinal(name, "atoll-"), expected, "{name}");
        }
    }
}
