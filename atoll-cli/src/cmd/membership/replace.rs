//! `atoll replace`.

use std::collections::BTreeSet;

use atoll_client::{Client, ClusterDocument};
use clap::Args;
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::stage::{StageError, meant};
use serde_json::json;

use super::Apply;
use super::commit_alone::{Wish, commit_alone};
use super::leave::unknown;
use super::settle::{Goal, wait_for};
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Puts a new node in the place of a member, which leaves. Every partition of the member moves to
/// the new node, and nothing else moves. The member may be dead: the data comes from the other
/// holders. Both may have one name, for example if a host comes back with an empty disk.
#[derive(Debug, Args)]
pub struct Replace {
    /// The member, by name or id.
    pub node: String,
    /// The replacement node.
    #[arg(long, value_name = "NODE")]
    pub with: String,
    #[command(flatten)]
    pub apply: Apply,
}

impl Replace {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let cluster = client.cluster().status().await?;
        let node = named(&cluster, &self.node, MemberStatus::Member)?;
        let with = named(&cluster, &self.with, MemberStatus::Candidate)?;
        if node == with {
            let message = format!(
                "{:?} is the member itself, and no new node has this name; start the new node \
                 first",
                self.with
            );
            return Err(Failure::new(exit::NOT_FOUND, message));
        }
        let wishes = BTreeSet::from([Wish::Replace { node, with }]);
        let committed = commit_alone(client, &wishes, &self.apply, output).await?;
        if self.apply.wait {
            // A dead node never reports that it holds nothing. So wait until its successor holds
            // everything.
            let goal = Goal { complete: BTreeSet::from([with]), ..Goal::default() };
            wait_for(client, &goal, self.apply.timeout(), output).await?;
            output.note(format!("{} holds all that {} held", self.with, self.node));
            // The id is printed because both nodes may have one name.
            output.note(format!(
                "if the old node will not come back: atoll stage force-remove {node}, atoll \
                 plan, atoll commit"
            ));
        }
        if output.is_json() {
            let (ring, complete) = (committed.version, self.apply.wait);
            let document =
                json!({ "node": node, "with": with, "ring": ring, "complete": complete });
            output.document(&document)?;
        }
        Ok(exit::OK)
    }
}

/// The id of the node with this id or name, in the form that staging takes. If several nodes have
/// the name, the one with the status `wanted` is chosen.
fn named(cluster: &ClusterDocument, name: &str, wanted: MemberStatus) -> Result<NodeId, Failure> {
    let all = || cluster.members.iter();
    if let Some(node) = all().map(|member| member.node).find(|node| node.to_string() == name) {
        return Ok(node);
    }
    let named = all().filter(|member| member.name == name).map(|m| (m.node, m.status));
    meant(named, |status| status == wanted).map_err(|error| match error {
        StageError::Unknown => unknown(name),
        error => Failure::new(exit::CONFLICT, format!("{name:?}: {error}")),
    })
}

#[cfg(test)]
mod tests {
    use dynamo_core::ring::RingVersion;

    use super::*;

    /// Regression: a host that came back with an empty disk could not be named by its name.
    #[test]
    fn the_first_name_is_the_member_and_the_second_the_new_node() {
        let (old, new) = (MemberStatus::Member, MemberStatus::Candidate);
        let member = |(node, name, status): (u128, &str, MemberStatus)| {
            serde_json::json!({
                "node": NodeId(node), "name": name, "status": status, "weight": 100,
                "addresses": {}, "owns": 0, "replicas": 0, "holds": 0, "pending": 0,
            })
        };
        let members = [(1, "a", old), (2, "a", new), (3, "b", old), (4, "c", new), (5, "c", new)];
        let cluster: ClusterDocument = serde_json::from_value(serde_json::json!({
            "version": RingVersion::default(), "staged": 0, "partitions_pending": 0,
            "members": members.map(member),
        }))
        .unwrap();
        let rows = [
            ("a", old, Ok(1)),
            ("a", new, Ok(2)),
            ("b", new, Ok(3)),
            ("00000000000000000000000000000004", new, Ok(4)),
            ("c", new, Err(exit::CONFLICT)),
            ("d", old, Err(exit::NOT_FOUND)),
        ];
        for (name, wanted, expected) in rows {
            let found = named(&cluster, name, wanted).map(|node| node.0);
            assert_eq!(found.map_err(|failure| failure.exit), expected, "{name} {wanted:?}");
        }
    }
}
