//! `atoll kube-zone`: asks Kubernetes for the zone of a node. From version 1.35 on a pod has its
//! node's zone as a label, so this command is not needed there.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use service_kit::disk::datadir::write_atomic;
use service_kit::kubernetes::{ACCOUNT_DIR, Kubernetes};

use crate::exit;
use crate::output::{Done, Failure, Output};

/// Response timeout. The caller starts the command again if it fails.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Reads a label of a Kubernetes node, with the rights of this pod's service account. Writes it
/// into a file for the setting `zone_file` of the membership agent. The file is empty if the node
/// has no such label. Exit code 75 if Kubernetes does not respond with the node.
#[derive(Debug, Args)]
pub struct KubeZone {
    /// The node.
    pub node: String,
    /// The label with the zone.
    #[arg(long)]
    pub label: String,
    /// The file to write.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// Directory with `token` and `ca.crt` of the service account.
    #[arg(
        long,
        value_name = "DIR",
        default_value = ACCOUNT_DIR
    )]
    pub account: PathBuf,
    /// URL of the Kubernetes API, in place of the one in the pod's environment.
    #[arg(long, value_name = "URL")]
    pub server: Option<String>,
}

impl KubeZone {
    pub(crate) async fn run(self, output: Output) -> Done {
        let node = self.ask().await.map_err(|error| Failure::new(exit::UNAVAILABLE, error))?;
        let zone = label_of(&node, &self.label).unwrap_or_default();
        write_atomic(&self.out, zone.as_bytes())?;
        let shown = if zone.is_empty() { "unknown" } else { zone };
        output.note(format!("the zone of {} is {shown}", self.node));
        Ok(exit::OK)
    }

    /// The node as Kubernetes describes it.
    async fn ask(&self) -> Result<Value, String> {
        let api = Kubernetes::new(self.server.as_deref(), &self.account, TIMEOUT)?;
        let path = format!("/api/v1/nodes/{}", self.node);
        api.get(&path).await?.ok_or_else(|| format!("{path}: 404 Not Found"))
    }
}

fn label_of<'n>(node: &'n Value, label: &str) -> Option<&'n str> {
    node.get("metadata")?.get("labels")?.get(label)?.as_str()
}
