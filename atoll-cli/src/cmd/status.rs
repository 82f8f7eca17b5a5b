//! `atoll status`.

use atoll_client::{Client, HostDocument, MemberView, NodeReport};
use dynamo_core::membership::member::MemberStatus;

use crate::output::{Done, Output, table};
use crate::{exit, human};

/// Prints the members with their disks, and the number of nodes that the responding router reaches.
pub(crate) async fn run(client: &Client, output: Output) -> Done {
    let asked = client.cluster();
    let cluster = asked.status().await?;
    // Reachability is the router's own view. The members are listed even without it.
    let (health, hosts) = tokio::join!(asked.health(), asked.hosts());
    let (hosts, problems) = hosts.map(|hosts| (hosts.nodes, hosts.problems)).unwrap_or_default();
    let problems_of = |member: &MemberView| -> Vec<&str> {
        let own = problems.iter().filter(|found| found.node == member.node);
        own.map(|found| found.problem.as_str()).collect()
    };
    let host_of = |member: &MemberView| hosts.iter().find(|host| host.node == member.node);
    if output.is_json() {
        let mut document = serde_json::json!(cluster);
        for (index, member) in cluster.members.iter().enumerate() {
            document["members"][index]["reachable"] = host_of(member).map(|h| h.reachable).into();
            document["members"][index]["problems"] = problems_of(member).into();
        }
        output.document(&document)?;
        return Ok(exit::OK);
    }
    let id = cluster.cluster.map_or_else(|| "not founded yet".to_owned(), |id| id.to_string());
    let partitions = cluster.partitions.map_or_else(|| "-".to_owned(), |count| count.to_string());
    output.line(format!("cluster {id}  ring {}  partitions {partitions}", cluster.version))?;
    if let Ok(health) = &health {
        output.line(format!(
            "{}  {} of {} nodes reachable",
            health.status, health.nodes_reachable, health.nodes
        ))?;
    }
    let mut rows = table(vec![
        "NAME", "STATE", "ZONE", "WEIGHT", "OWNS", "REPLICAS", "HOLDS", "PENDING", "ROUTER",
        "STORAGE", "NODE", "FREE", "DISK",
    ]);
    for member in &cluster.members {
        rows.add_row(row(member, host_of(member), &problems_of(member)));
    }
    output.table(&rows)?;
    for member in cluster.members.iter().filter(|member| member.status == MemberStatus::Removed) {
        let name = &member.name;
        output.note(format!(
            "{name} was permanently removed and gets no data; to use its host again, stop it and \
             run `atoll set-aside DIR` there"
        ));
    }
    problems.iter().for_each(|found| output.note(&found.detail));
    if let Ok(health) = &health {
        super::health::note_warnings(health, output);
    }
    if cluster.upgrade_unfinalized {
        output.note(super::upgrade::unfinalized());
    }
    if cluster.staged > 0 {
        output.note(format!("{} staged changes; see `atoll plan`", cluster.staged));
    }
    if cluster.partitions_pending > 0 {
        output.note(format!(
            "{} partitions are still being copied to an owner",
            cluster.partitions_pending
        ));
    }
    Ok(exit::OK)
}

fn row(
    member: &MemberView,
    host: Option<&NodeReport<HostDocument>>,
    problems: &[&str],
) -> Vec<String> {
    let mut state = vec![member.status.as_str()];
    if host.is_some_and(|host| !host.reachable) {
        state.push("down");
    } else if member.status.may_hold() {
        state.extend(problems);
    }
    let host = host.and_then(|host| host.report.as_ref());
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
    vec![
        member.name.clone(),
        // Without a space, so that scripts find the other columns in their places.
        state.join(","),
        text(&member.zone),
        member.weight.to_string(),
        member.owns.to_string(),
        member.replicas.to_string(),
        member.holds.to_string(),
        member.pending.to_string(),
        text(&member.addresses.router),
        text(&member.addresses.storage),
        member.node.to_string(),
        text(&host.and_then(|host| host.free_bytes).map(human::bytes)),
        text(&host.and_then(|host| host.disk_bytes).map(human::bytes)),
    ]
}
