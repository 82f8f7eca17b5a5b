//! `atoll plan`.

use atoll_client::{Client, PlanDocument};
use dynamo_core::id::NodeId;
use dynamo_core::membership::history::Change;

use atoll_client::{Cluster, CommitDocument, Error};
use dynamo_core::membership::capacity::{FORCE_HINT, can_be_forced};

use crate::exit;
use crate::human;
use crate::output::{Done, Failure, Output, table};

/// Prints the effect of committing the staged changes. Exit code 4 if the commit would be refused.
pub(crate) async fn run(client: &Client, output: Output) -> Done {
    let plan = client.cluster().plan().await?;
    if output.is_json() {
        output.document(&plan)?;
    } else {
        print(&plan, output)?;
        if plan.refusals.is_empty() {
            output.note(format!("commit with: atoll commit {}", plan.plan));
        }
    }
    Ok(if plan.refusals.is_empty() { exit::OK } else { exit::CONFLICT })
}

/// A staged change, in the words of the command that stages it. The founding has a line of its own.
fn staged(change: &Change, plan: &PlanDocument) -> Option<String> {
    let name = |id: &NodeId| {
        let node = plan.nodes.iter().find(|node| node.node == *id);
        node.map_or_else(|| id.to_string(), |node| node.name.clone())
    };
    Some(match change {
        Change::Init { .. } => return None,
        Change::Join { joiner } => format!("join {}", name(&joiner.node)),
        Change::Leave { node, forced: false } => format!("leave {}", name(node)),
        Change::Leave { node, forced: true } => format!("force-remove {}", name(node)),
        Change::Replace { node, joiner } => {
            format!("replace {} --with {}", name(node), name(&joiner.node))
        }
        Change::SetWeight { node, weight } => format!("set {} --weight {weight}", name(node)),
        Change::SetZone { node, zone } => {
            format!("set {} --zone {}", name(node), zone.as_deref().unwrap_or("(unknown)"))
        }
        Change::SetAddress { node, .. } => format!("set the addresses of {}", name(node)),
        Change::RaiseReplicas { n } => format!("raise the default number of replicas to {n}"),
    })
}

/// The plan for people.
pub(crate) fn print(plan: &PlanDocument, output: Output) -> std::io::Result<()> {
    let bytes = plan.bytes.map_or_else(|| "unknown".to_owned(), human::bytes);
    output.line(format!("plan {}  on ring {}", plan.plan, plan.parent))?;
    for change in plan.changes.iter().filter_map(|change| staged(change, plan)) {
        output.line(format!("  {change}"))?;
    }
    if plan.founding {
        output.line("founds the cluster: nothing moves")?;
    }
    output.line(format!(
        "members after {}  moves {}  to copy {bytes}",
        plan.members_after, plan.moves_total
    ))?;
    let load = plan.load_max_milli;
    output.line(format!("highest load {}.{:03} times the mean", load / 1000, load % 1000))?;
    let spread = &plan.spread;
    output.line(if spread.unset {
        "no zones are set: all replicas of a key may share a rack or an availability zone"
            .to_owned()
    } else {
        format!(
            "zones {}  partitions on {} distinct zones: {}, on fewer: {}",
            spread.zones, spread.zones_wanted, spread.partitions_spread, spread.partitions_short
        )
    })?;
    let mut rows = table(vec!["NODE", "OWNS", "AFTER", "REPLICAS", "AFTER", "GAINS", "LOSES"]);
    let mut nodes: Vec<_> = plan.nodes.iter().collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    for node in nodes {
        rows.add_row(vec![
            node.name.clone(),
            node.owned_before.to_string(),
            node.owned_after.to_string(),
            node.replicas_before.to_string(),
            node.replicas_after.to_string(),
            node.gained.to_string(),
            node.lost.to_string(),
        ]);
    }
    output.table(&rows)?;
    for (kind, notes) in [("warning", &plan.warnings), ("refused", &plan.refusals)] {
        for note in notes {
            output.line(format!("{kind} {}: {}", note.code, note.detail))?;
        }
    }
    Ok(())
}

/// Fails if the plan has a refusal that `force` does not override.
pub(crate) fn check(plan: &PlanDocument, force: bool) -> Result<(), Failure> {
    let mut refusals = plan.refusals.iter().filter(|note| !(force && can_be_forced(&note.code)));
    let Some(refusal) = refusals.next() else { return Ok(()) };
    let remedy = if can_be_forced(&refusal.code) { FORCE_HINT } else { "" };
    Err(Failure::new(exit::CONFLICT, format!("the plan is refused: {}{remedy}", refusal.detail)))
}

/// Commits the plan with this ID.
pub(crate) async fn commit(
    cluster: &Cluster,
    id: &str,
    force: bool,
) -> Result<CommitDocument, Error> {
    if force { cluster.force_commit(id).await } else { cluster.commit(id).await }
}
