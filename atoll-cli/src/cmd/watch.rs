//! `atoll watch`.

use std::io;

use atoll_client::{Client, GetResult, Quorum};
use clap::Args;
use serde_json::json;
use service_kit::telemetry::{self, LogFormat, TelemetryConfig};

use crate::cmd::object::{listing, version_json};
use crate::exit;
use crate::output::{Done, Flow, Output, complain};
use crate::text::Key;

/// Options of `atoll watch`.
#[derive(Debug, Args)]
pub struct Watch {
    /// Bucket
    pub bucket: String,
    /// Key
    pub key: Key,
    /// Exit after this many updates, counting the initial value.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Read quorum: a number, one, quorum or all.
    #[arg(long)]
    pub r: Option<Quorum>,
}

impl Watch {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        // The client retries indefinitely, and logs the cause.
        let config = TelemetryConfig {
            level: "warn".to_owned(),
            format: LogFormat::Text,
            ..TelemetryConfig::default()
        };
        let _log = telemetry::init(&config, "atoll").ok();
        let mut watch = client.bucket(&self.bucket).watch(&self.key);
        if let Some(r) = self.r {
            watch = watch.r(r);
        }
        let mut flow = Flow::stdout();
        let mut left = self.count.unwrap_or(u64::MAX);
        while left > 0 {
            let state = watch.next().await?;
            let is_read = if output.is_json() {
                self.print_json(&state, &mut flow)?
            } else {
                self.print(&state, &mut flow)?
            };
            if !(is_read && flow.flush()?) {
                break;
            }
            left -= 1;
        }
        Ok(exit::OK)
    }

    fn print(&self, state: &GetResult, flow: &mut Flow) -> io::Result<bool> {
        if let Some(version) = state.versions.only() {
            let is_ended = version.value.ends_with(b"\n");
            return Ok(flow.write(&version.value)? && (is_ended || flow.write(b"\n")?));
        }
        let count = state.versions.len();
        let what = match (count, state.deleted) {
            (0, true) => "deleted".to_owned(),
            (0, false) => "not found".to_owned(),
            _ => format!("{count} concurrent versions\n{}", listing(&state.versions)),
        };
        complain(format!("{}/{}: {what}", self.bucket, self.key));
        Ok(true)
    }

    fn print_json(&self, state: &GetResult, flow: &mut Flow) -> io::Result<bool> {
        let versions: Vec<_> = state.versions.iter().map(version_json).collect();
        let document = json!({
            "bucket": self.bucket,
            "versions": versions,
            "deleted": state.deleted,
            "etag": state.etag,
            "context": state.context,
        });
        let document = self.key.added_to(document);
        flow.write(format!("{document}\n").as_bytes())
    }
}
