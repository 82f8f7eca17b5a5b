//! `atoll leave`.

use std::collections::BTreeSet;

use atoll_client::Client;
use clap::Args;
use dynamo_core::id::NodeId;
use serde_json::json;

use super::commit_alone::commit_alone;
use super::settle::{Goal, wait_for};
use super::wish::Wish;
use super::{Apply, ever_named, find};
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Removes a member, which hands over its partitions first: stages, shows the plan, commits. The
/// node may be switched off when it is no longer listed; --wait waits for that. May be repeated.
#[derive(Debug, Args)]
pub struct Leave {
    /// The member, by name or id.
    pub node: String,
    #[command(flatten)]
    pub apply: Apply,
}

impl Leave {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let node = self.resolve(client).await?;
        let wishes = BTreeSet::from([Wish::Leave { node }]);
        let committed = commit_alone(client, &wishes, &self.apply, output).await?;
        if self.apply.wait {
            let goal = Goal { gone: BTreeSet::from([node]), ..Goal::default() };
            wait_for(client, &goal, self.apply.timeout(), output).await?;
            output.note(format!("{} has left; it may be switched off", self.node));
        }
        if output.is_json() {
            let ring = committed.version;
            output.document(&json!({ "node": node, "ring": ring, "gone": self.apply.wait }))?;
        }
        Ok(exit::OK)
    }

    /// The node, even if it has left already.
    async fn resolve(&self, client: &Client) -> Result<NodeId, Failure> {
        let cluster = client.cluster().status().await?;
        // A host that has left still lists itself.
        let itself = || cluster.members.iter().find(|member| member.name == self.node);
        if let Some(member) = find(&cluster, &self.node).or_else(itself) {
            return Ok(member.node);
        }
        if cluster.cluster.is_none() {
            return Err(unknown(&self.node));
        }
        let removed = ever_named(client, &self.node).await?;
        removed.first().copied().ok_or_else(|| unknown(&self.node))
    }
}

/// The failure for an unknown node.
pub(super) fn unknown(name: &str) -> Failure {
    Failure::new(exit::NOT_FOUND, format!("no node has the name {name:?}"))
}
