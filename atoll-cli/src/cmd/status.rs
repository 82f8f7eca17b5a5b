//! `atoll status`.

use atoll_client::{Client, HostDocument, MemberView};
use dynamo_core::membership::member::MemberStatus;

use crate::output::{Done, Output, table};
use crate::{exit, human};

/// Prints the members with their disks, and the number of nodes that the answering router reaches.
pub(crate) async fn run(client: &Client, output: Output) -> Done {
    let cluster = client.cluster().status().await?;
    if output.is_json() {
        output.document(&cluster)?;
        return Ok(exit::OK);
    }
    let id = cluster.cluster.map_or_else(|| "not founded yet".to_owned(), |id| id.to_string());
    let partitions = cluster.partitions.map_or_else(|| "-".to_owned(), |count| count.to_string());
    output.line(format!("cluster {id}  ring {}  partitions {partitions}", cluster.version))?;
    // Reachability is the router's own view. The members are listed even without it, and without
    // their disks, which earlier releases do not tell.
    let asked = client.cluster();
    let (health, hosts) = tokio::join!(asked.health(), asked.hosts());
    let hosts = hosts.map(|hosts| hosts.nodes).unwrap_or_default();
    if let Ok(health) = health {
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
        let host = hosts.iter().find(|host| host.node == member.node);
        rows.add_row(row(member, host.and_then(|host| host.report.as_ref())));
    }
    output.table(&rows)?;
    for member in cluster.members.iter().filter(|member| member.status == MemberStatus::Removed) {
        let name = &member.name;
        output.note(format!(
            "{name} was removed for good and gets no data; to use its host again, run `atoll \
             set-aside` there"
        ));
    }
    if let Ok(health) = client.cluster().health().await {
        super::health::note_regions(&health, output);
    }
    if cluster.upgrade_unfinalized {
        output.note(super::upgrade::UNFINALIZED);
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

fn row(member: &MemberView, host: Option<&HostDocument>) -> Vec<String> {
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
    vec![
        member.name.clone(),
        member.status.as_str().to_owned(),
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
