//! `atoll top`.

use std::io::{self, IsTerminal};
use std::time::Duration;

use atoll_client::{Client, MissingRouter, RequestRates, Top};
use clap::Args;
use dynamo_core::operators::messages::top::{TOP_ROWS_DEFAULT, TOP_ROWS_MAX};
use tokio::task::JoinSet;

use crate::global::Global;
use crate::output::{Done, Failure, Flow, Output, table, trimmed};
use crate::{connection, exit, human};

/// Pause between two updates of `--watch`.
const REFRESH: Duration = Duration::from_secs(2);

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Shows the busiest keys, buckets and API keys.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// Number of rows per list.
    #[arg(long, short = 'n', value_name = "N", default_value_t = TOP_ROWS_DEFAULT,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(TOP_ROWS_MAX)))]
    pub limit: u16,
    /// List only the keys of this bucket.
    #[arg(long)]
    pub bucket: Option<String>,
    /// Update every two seconds, until Ctrl-C.
    #[arg(long)]
    pub watch: bool,
    /// Aggregate only the routers given by --endpoint, instead of all routers.
    #[arg(long)]
    pub direct: bool,
}

impl TopArgs {
    pub(crate) async fn run(self, client: &Client, global: &Global, output: Output) -> Done {
        let clears = self.watch && !output.is_json() && io::stdout().is_terminal();
        if self.bucket.is_some() {
            output.note("--bucket filters only the keys; API keys are ranked across all buckets");
        }
        loop {
            let top = if self.direct {
                self.of_endpoints(global).await
            } else {
                client.cluster().top(self.limit, self.bucket.as_deref()).await.map_err(Into::into)
            };
            match top {
                Ok(top) if print(&top, clears, output)? && self.watch => {}
                Ok(_) => return Ok(exit::OK),
                Err(failure) if self.watch && failure.exit == exit::UNAVAILABLE => {
                    output.failure(&failure);
                }
                Err(failure) => return Err(failure),
            }
            tokio::time::sleep(REFRESH).await;
        }
    }

    async fn of_endpoints(&self, global: &Global) -> Result<Top, Failure> {
        let mut calls = JoinSet::new();
        for name in global.endpoints.iter().cloned() {
            let one = Global { endpoints: vec![name.clone()], ..global.clone() };
            let (client, bucket) = (connection::client(&one)?, self.bucket.clone());
            calls.spawn(
                async move { (name, client.cluster().top_of_router(bucket.as_deref()).await) },
            );
        }
        let (mut top, mut failure) = (Top::default(), None);
        for (name, result) in calls.join_all().await {
            match result {
                Ok(report) => top.include(report),
                Err(error) => {
                    top.missing.push(MissingRouter { name, reason: error.to_string() });
                    failure = Some(error);
                }
            }
        }
        match failure {
            Some(error) if top.routers.is_empty() => Err(error.into()),
            _ => Ok(top.ranked(self.limit)),
        }
    }
}

/// False if the output pipe is closed.
fn print(top: &Top, clears: bool, output: Output) -> io::Result<bool> {
    let text = if output.is_json() { serde_json::to_string(top)? } else { tables(top) };
    if clears {
        output.bytes(CLEAR_SCREEN.as_bytes())?;
    }
    let mut flow = Flow::stdout();
    let is_read = flow.write(format!("{text}\n").as_bytes())? && flow.flush()?;
    for MissingRouter { name, reason } in &top.missing {
        output.note(format!("not included: {name}: {reason}"));
    }
    Ok(is_read)
}

fn tables(top: &Top) -> String {
    let (total, routers) = (top.total.operations_per_s(), top.routers.len() as u64);
    let routers = human::counted(routers, "router");
    let mut parts =
        vec![format!("{} operations/s at {routers} in the last {} s", rate(total), top.window_s)];
    parts.extend((top.requests.per_s > 0.0).then(|| outcomes(top.requests)));
    for (title, list) in [("KEY", &top.keys), ("BUCKET", &top.buckets), ("API KEY", &top.api_keys)]
    {
        // The name comes last: a key may be wider than the terminal.
        let mut rows =
            table(["SHARE", "OPS/S", "READS/S", "WRITES/S", "DELETES/S", "BYTES/S", title]);
        for row in list {
            let traffic = row.traffic;
            rows.add_row([
                format!("{:.1}%", 100.0 * traffic.operations_per_s() / total),
                rate(traffic.operations_per_s()),
                rate(traffic.reads_per_s),
                rate(traffic.writes_per_s),
                rate(traffic.deletes_per_s),
                human::bytes(traffic.bytes_per_s as u64),
                row.name.clone(),
            ]);
        }
        parts.extend((!list.is_empty()).then(|| trimmed(&rows)));
    }
    parts.join("\n\n")
}

fn outcomes(requests: RequestRates) -> String {
    format!(
        "{} client requests/s at {} in the last {} s: {:.2}% failed, {:.2}% abandoned",
        rate(requests.per_s),
        human::counted(requests.routers, "router"),
        requests.window_s,
        100.0 * requests.failed_per_s / requests.per_s,
        100.0 * requests.abandoned_per_s / requests.per_s,
    )
}

fn rate(per_s: f64) -> String {
    if per_s > 0.0 && per_s < 10.0 { format!("{per_s:.2}") } else { format!("{per_s:.0}") }
}
