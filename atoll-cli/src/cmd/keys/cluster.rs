//! `atoll keys` for the keys of a running cluster.

use std::time::{Duration, Instant};

use atoll_client::Client;
use service_kit::time::Clock;

use super::{Keys, New, Revoke, print_list, print_new, print_revoked};
use crate::connection::{client, with_endpoints};
use crate::exit;
use crate::global::Global;
use crate::output::{Done, Failure, Output, complain};

/// The least timeout. A router waits some seconds for hosts that are down.
const TIMEOUT_MS_MIN: u64 = 10_000;

/// Time for hosts that have just been started to form their cluster.
const FORMATION_TIME_MAX: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Keys {
    pub(crate) async fn run_at_cluster(self, global: &Global, output: Output) -> Done {
        let timeout_ms = global.timeout_ms.max(TIMEOUT_MS_MIN);
        let client = client(&Global { timeout_ms, ..with_endpoints(global) })?;
        match self {
            Self::New(args) => create(args, &client, output).await,
            Self::Revoke(args) => revoke(args, &client, output).await,
            Self::List(_) => {
                let keys = client.cluster().api_keys().await?;
                if output.is_json() {
                    output.document(&serde_json::json!({ "keys": keys }))?;
                    return Ok(exit::OK);
                }
                print_list(&keys, output)
            }
        }
    }
}

async fn create(args: New, client: &Client, output: Output) -> Done {
    let new = args.request(Clock::system().wall());
    let (cluster, deadline) = (client.cluster(), Instant::now() + FORMATION_TIME_MAX);
    let mut has_waited = false;
    let created = loop {
        match cluster.create_api_key(args.id.as_str(), &new).await {
            Err(error) if error.code() == Some("not_ready") && Instant::now() < deadline => {
                if !std::mem::replace(&mut has_waited, true) {
                    output.note(format!("waiting for the cluster: {error}"));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            created => break created?,
        }
    };
    if !created.unreached.is_empty() {
        let hosts = created.unreached.join(", ");
        complain(format!("warning: {hosts} will accept the key only after reaching a peer"));
    }
    print_new(&args.id, created.version, &created.grant, &created.key, output)
}

async fn revoke(args: Revoke, client: &Client, output: Output) -> Done {
    let cluster = client.cluster();
    let done = cluster.revoke_api_key(args.id.as_str(), args.version, args.force).await;
    let done = done?;
    if output.is_json() {
        output.document(&done)?;
    } else {
        print_revoked(&args.id, &done.revoked, output)?;
    }
    if done.unreached.is_empty() {
        return Ok(exit::OK);
    }
    let message = format!(
        "the revocation stands, but {} did not confirm it, and may still accept the key: \
         start or shut down each such host, and run this again with a valid admin key",
        done.unreached.join(", ")
    );
    Err(Failure::new(exit::UNAVAILABLE, message))
}
