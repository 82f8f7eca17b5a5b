//! The first steps of a start: finding the node's identity, and opening its data directory.

use std::sync::Arc;

use dynamo_core::id::NodeId;
use service_kit::config::Invalid;
use service_kit::disk::damage::Examined;
use service_kit::disk::datadir::create_private_dir;
use service_kit::launch::{RunError, ServiceContext};

use crate::cluster::{anonymous, learn_node, until_upgraded};
use crate::config::StorageConfig;
use crate::data_dir::{OpenError, OpenedDir, open_data_dir};
use crate::engine::custody::Custody;
use crate::engine::space::Space;
use crate::last_copy::start::Start;
use crate::metrics::Metrics;
use crate::node_file::{NodeFile, examine_node_file};
use crate::readiness::STORE_READY;

type Context = ServiceContext<StorageConfig>;

/// Opens the data directory. `None` if the process is asked to stop first.
pub(crate) async fn open(
    context: &Context,
    metrics: &Metrics,
    custody: &Arc<Custody>,
) -> Result<Option<(OpenedDir, Space)>, RunError> {
    let of_space = metrics.space.clone();
    of_space.checked.set(1.0);
    let Some(me) = identity_of(context).await? else { return Ok(None) };
    let config = Arc::clone(&context.config);
    let clock = context.clock.clone();
    let mut entropy = context.entropy;
    let start = Start::new(context, Arc::clone(custody));
    let retrying = Arc::clone(&start);
    let open = move || {
        let dir = &config.data_dir;
        let attempt = || {
            // Opening writes a little, so the reserve for a full disk is prepared first.
            let space = Space::of_dir(dir.clone(), of_space.clone(), clock.mono());
            let checked = Some(&of_space.checked);
            Ok((open_data_dir(dir, me, &config.store, clock.wall(), &mut entropy, checked)?, space))
        };
        retrying.retry(attempt).map_err(|error| open_failure(&error))
    };
    let opening = context.open_files(STORE_READY, &context.config.data_dir, open);
    start.accompany(context, me, metrics, opening).await?
}

/// The identity of this host's node, from the data directory. If that is new or its node file is
/// damaged, the local agent is asked. If the cluster must be upgraded as a whole, this waits until the
/// agent has done that, so that no file is changed before.
async fn identity_of(context: &Context) -> Result<Option<NodeId>, RunError> {
    let dir = context.config.data_dir.clone();
    let read = move || {
        create_private_dir(&dir).map_err(|error| RunError::io(dir.display().to_string(), error))?;
        examine_node_file(&dir).map_err(|error| open_failure(&error.into()))
    };
    let known = match context.open_files(STORE_READY, &context.config.data_dir, read).await? {
        None => return Ok(None),
        Some(Examined::Intact(file)) => file,
        Some(Examined::Damaged(_)) => None,
    };
    if let Some(file) = known.filter(|file| !awaits_upgrade(file)) {
        return Ok(Some(file.node_id));
    }
    context.readiness.clear(STORE_READY, "waiting for the membership agent");
    let client = context.peer_client(anonymous(context));
    let agent = &context.config.membership;
    let of_agent = learn_node(&client, agent, &context.shutdown).await;
    let Some(file) = known else { return Ok(of_agent) };
    let upgraded = context.shutdown.unless_requested(until_upgraded(&client, agent)).await;
    Ok(upgraded.map(|()| file.node_id))
}

fn awaits_upgrade(file: &NodeFile) -> bool {
    file.cluster_id.is_some() && !file.cluster_version.is_current()
}

pub(crate) fn open_failure(error: &OpenError) -> RunError {
    if error.is_refusal() {
        RunError::Config(Invalid::new("data_dir", error.to_string()))
    } else {
        RunError::Failed(error.to_string())
    }
}
