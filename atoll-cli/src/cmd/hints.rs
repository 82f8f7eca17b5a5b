//! `atoll hints`.

use std::time::{Duration, Instant};

use atoll_client::Client;
use clap::Args;
use serde_json::{Value, json};

use super::obstacles::Obstacles;
use crate::exit;
use crate::output::{Done, Output, cell, table};

/// Pause between two polls while waiting.
const POLL: Duration = Duration::from_millis(200);

/// Hints that wait for delivery.
#[derive(Debug, Args)]
pub struct Hints {
    /// Wait until the hints that exist now have been delivered. Exit code 75 if they have not been
    /// within --wait-s.
    #[arg(long)]
    pub wait: bool,
    /// Maximum time to wait, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    pub wait_s: u64,
}

impl Hints {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        if self.wait {
            return self.wait_for_drain(client, output).await;
        }
        let hints = client.cluster().hints().await?;
        if output.is_json() {
            output.document(&hints)?;
            return Ok(exit::OK);
        }
        let mut rows = table(vec!["NODE", "REACHABLE", "HINTS", "BYTES", "FOR"]);
        let empty = Vec::new();
        let nodes = hints["nodes"].as_array().unwrap_or(&empty);
        for node in nodes {
            let report = &node["report"];
            let targets = report["targets"].as_array().unwrap_or(&empty);
            let targets: Vec<String> = targets.iter().map(|to| target(to, nodes)).collect();
            rows.add_row(vec![
                cell(&node["name"]),
                cell(&node["reachable"]),
                cell(&report["hints"]),
                cell(&report["bytes"]),
                targets.join(" "),
            ]);
        }
        output.line(format!("{} hints, {} bytes", cell(&hints["hints"]), cell(&hints["bytes"])))?;
        output.table(&rows)?;
        Ok(exit::OK)
    }

    async fn wait_for_drain(&self, client: &Client, output: Output) -> Done {
        let cluster = client.cluster();
        let point = cluster.hint_sync_point().await?;
        let id = cell(&point["id"]);
        let progress = output.progress(None, "{spinner} waiting for hints {elapsed} {msg}");
        let (started, mut obstacles) = (Instant::now(), Obstacles::of_hosts(client, output));
        loop {
            let status = cluster.hint_sync_status(&id).await?;
            if status["done"] == json!(true) {
                progress.finish_and_clear();
                if output.is_json() {
                    output.document(&status)?;
                } else {
                    output.line("delivered")?;
                }
                return Ok(exit::OK);
            }
            if started.elapsed() >= Duration::from_secs(self.wait_s) {
                progress.finish_and_clear();
                let nodes = status["nodes"].as_array().into_iter().flatten();
                let pending: Vec<_> = nodes
                    .filter(|node| node["state"] != "drained")
                    .map(|node| format!("{} is {}", cell(&node["name"]), cell(&node["state"])))
                    .collect();
                let message = format!(
                    "some hints are still undelivered after {} s: {}",
                    self.wait_s,
                    pending.join(", ")
                );
                return Err(obstacles.timed_out(message).await);
            }
            progress.set_message(format!("{} left", cell(&status["hints"])));
            progress.tick();
            obstacles.report(&progress).await;
            tokio::time::sleep(POLL).await;
        }
    }
}

/// A node that hints wait for, and the number of these hints.
fn target(target: &Value, nodes: &[Value]) -> String {
    let id = &target["node"];
    let name = nodes.iter().find(|node| node["node"] == *id).map_or(id, |node| &node["name"]);
    format!("{}:{}", cell(name), cell(&target["hints"]))
}
