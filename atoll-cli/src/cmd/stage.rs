//! `atoll stage`.

use atoll_client::{Client, Stage as Change};
use clap::Subcommand;
use dynamo_core::membership::plan::FORCE_REMOVE_WARNING;
use serde_json::json;

use crate::exit;
use crate::output::{Done, Output};

/// Changes of the membership take effect together, with `atoll commit`. Look at `atoll plan` first.
/// Nodes are named by id or by name.
#[derive(Debug, Subcommand)]
pub enum Stage {
    /// Add a running node
    Join {
        /// The nodes.
        #[arg(required = true)]
        nodes: Vec<String>,
        /// Failure domain; overrides the zone that the node advertises.
        #[arg(long)]
        zone: Option<String>,
        /// Relative capacity; overrides the weight that the node advertises.
        #[arg(long)]
        weight: Option<u32>,
    },
    /// Remove a member, after it has handed over its partitions
    Leave {
        /// The member.
        node: String,
    },
    /// Replace a member with another node
    Replace {
        /// The member.
        node: String,
        /// The replacement node.
        #[arg(long)]
        with: String,
    },
    /// Remove a member that will not come back
    ForceRemove {
        /// The member. Shut it down first: the cluster will refuse its data from now on.
        node: String,
        /// Remove the member even if it holds the last copy of some data.
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Change a member's weight or zone
    Set {
        /// The member.
        node: String,
        /// Its new weight.
        #[arg(long, required_unless_present = "zone", conflicts_with = "zone")]
        weight: Option<u32>,
        /// Its new zone. An empty one means unknown.
        #[arg(long)]
        zone: Option<String>,
    },
    /// Discard all staged changes
    Clear,
}

impl Stage {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let cluster = client.cluster();
        let Some(changes) = self.changes() else {
            cluster.unstage().await?;
            if output.is_json() {
                // The same form as after a change: the changes that are staged now.
                output.document(&json!([{ "staged": [] }]))?;
            } else {
                output.note("all staged changes are dropped");
            }
            return Ok(exit::OK);
        };
        let mut answers = Vec::with_capacity(changes.len());
        for change in &changes {
            answers.push(cluster.stage(change).await?);
        }
        if output.is_json() {
            output.document(&answers)?;
        } else {
            // The plan has the warning too, but it may never be shown.
            if changes.iter().any(|change| matches!(change, Change::ForceRemove { .. })) {
                output.note(FORCE_REMOVE_WARNING);
            }
            output.note("staged; see `atoll plan`, then `atoll commit`");
        }
        Ok(exit::OK)
    }

    /// The changes to stage. `None` drops all staged changes.
    fn changes(self) -> Option<Vec<Change>> {
        Some(match self {
            Self::Join { nodes, zone, weight } => nodes
                .into_iter()
                .map(|node| Change::Join { node, zone: zone.clone(), weight })
                .collect(),
            Self::Leave { node } => vec![Change::Leave { node }],
            Self::Replace { node, with } => vec![Change::Replace { node, with }],
            Self::ForceRemove { node, accept_data_loss } => {
                vec![Change::ForceRemove { node, accept_data_loss }]
            }
            Self::Set { node, weight, zone } => {
                vec![Change::Set { node, weight, zone, addresses: None }]
            }
            Self::Clear => return None,
        })
    }
}
