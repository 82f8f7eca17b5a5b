//! `atoll compact`.

use std::time::{Duration, Instant};

use atoll_client::{Client, CompactionDocument, CompactionEnd, NodeReport};
use clap::Args;

use super::bucket_wait::is_outgoing;
use crate::exit;
use crate::human::bytes;
use crate::output::{Done, Failure, Output, table};

/// Pause between two polls while waiting.
const POLL: Duration = Duration::from_millis(500);

/// Time for which a node may be silent before its compaction counts as interrupted.
const SILENCE_MAX: Duration = Duration::from_secs(60);

type Files = NodeReport<CompactionDocument>;

/// Returns the free space in the files of the storage nodes to the file system, host by host, while
/// the cluster serves. It may be interrupted at any moment. Exit code 1 if a host was not compacted.
#[derive(Debug, Args)]
pub struct Compact {
    /// Only this node, by name or id.
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Only show file sizes, space in use, and the free space that compaction needs.
    #[arg(long)]
    pub dry_run: bool,
}

impl Compact {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let mut nodes = client.cluster().compaction().await?.nodes;
        if let Some(named) = &self.node {
            nodes.retain(|one| one.name == *named || one.node.to_string() == *named);
            if nodes.is_empty() {
                return Err(Failure::new(exit::USAGE, format!("there is no node '{named}'")));
            }
        }
        if self.dry_run && !output.is_json() {
            show(&nodes, output)?;
        }
        if !self.dry_run {
            warn_of_old_copies(client, &nodes, output).await;
        }
        let mut failures = Vec::new();
        for files in &mut nodes {
            let done = match &files.report {
                None => Err(absence(files)),
                Some(_) if self.dry_run => continue,
                Some(_) => compact(client, files, output).await,
            };
            match done {
                Ok(_) if output.is_json() => {}
                Ok(end) => {
                    let (before, after) = (bytes(end.bytes_before), bytes(end.bytes_after));
                    let seconds = end.took_ms.div_ceil(1000);
                    output
                        .line(format!("{}: from {before} to {after} in {seconds} s", files.name))?;
                }
                Err(reason) => failures.push(format!("{}: {reason}", files.name)),
            }
        }
        if output.is_json() {
            output.document(&serde_json::json!({ "nodes": nodes }))?;
        }
        if failures.is_empty() {
            return Ok(exit::OK);
        }
        Err(Failure::new(exit::FAILURE, failures.join("; ")))
    }
}

/// A former replica gets no more deletes, so its copy keeps their values until it is dropped.
async fn warn_of_old_copies(client: &Client, nodes: &[Files], output: Output) {
    let Ok(transfers) = client.cluster().transfers().await else { return };
    for files in nodes {
        let worker = transfers.nodes.iter().find(|worker| worker.node == files.node);
        let report = worker.and_then(|worker| worker.report.as_ref());
        if report.is_some_and(|it| it.partitions.iter().any(|view| is_outgoing(view.state))) {
            output.note(format!(
                "warning: {} still has old copies of partitions, which can hold deleted values; \
                 compact it again when `atoll transfers` shows none",
                files.name
            ));
        }
    }
}

/// Compacts one node and waits for the end. `files` gets its last report.
async fn compact(
    client: &Client,
    files: &mut Files,
    output: Output,
) -> Result<CompactionEnd, String> {
    let (cluster, node) = (client.cluster(), files.node);
    cluster.start_compaction(&node.to_string()).await.map_err(|error| error.to_string())?;
    let progress = output.progress(Some(100), "{bar:30} {pos} % {elapsed} {msg}");
    progress.set_message(files.name.clone());
    let mut heard = Instant::now();
    let ended = loop {
        tokio::time::sleep(POLL).await;
        let all = cluster.compaction().await.into_iter().flat_map(|all| all.nodes);
        let Some(report) = all.filter(|one| one.node == node).find_map(|one| one.report) else {
            if heard.elapsed() > SILENCE_MAX {
                break Err("it stopped responding; compaction may still be running".to_owned());
            }
            continue;
        };
        heard = Instant::now();
        files.report = Some(report.clone());
        match (report.running, report.last) {
            (Some(percent), _) => progress.set_position(percent.into()),
            (None, Some(end)) => break end.error.clone().map_or(Ok(end), Err),
            (None, None) => break Err("it has restarted; nothing is lost, compact it again".into()),
        }
    };
    progress.finish_and_clear();
    ended
}

/// The reason why a node has no report.
fn absence(files: &Files) -> String {
    match files.refused.as_deref() {
        None => "it does not respond".to_owned(),
        Some(code) => format!("request rejected with {code}"),
    }
}

fn show(nodes: &[Files], output: Output) -> std::io::Result<()> {
    let mut rows = table(vec!["NODE", "FILES", "IN USE", "ROOM NEEDED", "ROOM FREE"]);
    for (files, of) in nodes.iter().filter_map(|files| Some((files, files.report.as_ref()?))) {
        let sizes = [of.file_bytes, of.used_bytes, of.room_needed, of.room_free].map(bytes);
        rows.add_row([files.name.clone()].into_iter().chain(sizes));
    }
    output.table(&rows)
}
