//! `atoll health`.

use std::time::Duration;

use atoll_client::{Client, HostProblem};
use clap::Args;

use crate::cmd::ready::{self, Looks, MetricsTls};
use crate::exit;
use crate::global::Global;
use crate::output::{Done, Output, table};

const MOVES_PENDING: &str = "`atoll transfers` shows the pending moves. If it shows no_holder, they \
    do not end by themselves: see \"Recover lost partitions\" in the manual";

/// Checks that every partition can be read and written. Exit code 0 while healthy or degraded, 75
/// while some partition has no quorum. Lists the hosts that cannot do their job. With --process or --local, checks that single processes are
/// ready.
#[derive(Debug, Args)]
pub struct Health {
    /// Also exit with 75 if the cluster is degraded.
    #[arg(long, conflicts_with_all = ["process", "local"])]
    pub strict: bool,
    /// Check instead that the process with this metrics listener is ready. May be repeated.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "local")]
    pub process: Vec<String>,
    /// Check instead that the processes on this host, on the default ports, are ready.
    #[arg(long)]
    pub local: bool,
    /// Connection to single processes.
    #[command(flatten)]
    pub metrics: MetricsTls,
}

impl Health {
    /// Checks single processes if --process or --local is given.
    pub(crate) async fn of_processes(&self, global: &Global, output: Output) -> Option<Done> {
        let looks = Looks {
            timeout: Duration::from_millis(global.timeout_ms),
            tls_name: self.metrics.metrics_tls.then(|| self.metrics.cluster_name.clone()),
            ca_file: global.ca.clone(),
        };
        if self.local {
            return Some(ready::local(&looks, output).await);
        }
        if self.process.is_empty() {
            return None;
        }
        Some(ready::processes(&self.process, &looks, output).await)
    }

    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let health = client.cluster().health().await?;
        if output.is_json() {
            output.document(&health)?;
        } else {
            let mut rows = table(vec!["STATUS", &health.status]);
            let of = |part: u64, whole: u64| format!("{part} of {whole}");
            rows.add_row(vec!["nodes reachable".into(), of(health.nodes_reachable, health.nodes)]);
            rows.add_row(vec![
                "fully replicated".into(),
                of(health.partitions_all_ok, health.partitions),
            ]);
            rows.add_row(vec![
                "partitions with a quorum".into(),
                of(health.partitions_quorum_ok, health.partitions),
            ]);
            rows.add_row(vec!["pending moves".into(), health.pending_moves.to_string()]);
            let hints =
                health.hints.map_or_else(|| "unknown".to_owned(), |count| count.to_string());
            rows.add_row(vec!["hints".into(), hints]);
            if let Some(ms) = health.more.get("clocks_apart_ms").and_then(serde_json::Value::as_u64)
            {
                rows.add_row(vec!["clock skew".into(), clocks_apart(ms)]);
            }
            output.table(&rows)?;
            host_problems(&health).into_iter().for_each(|problem| output.note(problem.detail));
            if health.pending_moves > 0 {
                output.note(MOVES_PENDING);
            }
            note_warnings(&health, output);
            if health.more.get("upgrade_unfinalized").is_some_and(|flag| *flag == true) {
                output.note(super::upgrade::unfinalized());
            }
        }
        let well = health.status == "healthy" || (health.status == "degraded" && !self.strict);
        Ok(if well { exit::OK } else { exit::UNAVAILABLE })
    }
}

/// The hosts that cannot do their job.
pub(super) fn host_problems(health: &atoll_client::Health) -> Vec<HostProblem> {
    let problems = health.more.get("host_problems").cloned().unwrap_or_default();
    serde_json::from_value(problems).unwrap_or_default()
}

/// Prints which requests fail, a low number of replicas, the problems with other regions, what holds back
/// the settled time, and what expires soon.
pub(super) fn note_warnings(health: &atoll_client::Health, output: Output) {
    [
        "request_failures",
        "replica_warnings",
        "region_warnings",
        "settling_warnings",
        "expiry_warnings",
    ]
    .into_iter()
    .filter_map(|name| health.more.get(name)?.as_array())
    .flatten()
    .filter_map(serde_json::Value::as_str)
    .for_each(|text| output.note(text));
}

/// The nodes respond within a second, so a smaller difference means nothing.
fn clocks_apart(ms: u64) -> String {
    match ms / 1000 {
        0 | 1 => "no".to_owned(),
        seconds => format!("{seconds} s: correct the clock that is wrong"),
    }
}
