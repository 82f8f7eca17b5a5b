//! The background work of a client: probes, failback, polls of the ring, and the expiry of idle
//! connections. A client may outlive its runtime, as one in a `static` does between two
//! `#[tokio::test]`s. The work then starts again in the runtime of the next call.

use std::sync::Arc;

use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};

use crate::direct::Direct;
use crate::regions::Regions;

/// The tasks end when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Background(RwLock<Option<Running>>);

#[derive(Debug)]
struct Running {
    /// Every client has this task, and it ends only with its runtime.
    expiry: AbortHandle,
    _tasks: JoinSet<()>,
}

impl Background {
    /// Starts the tasks in the current runtime, unless they are running.
    pub(crate) fn ensure_running(&self, regions: &Arc<Regions>, direct: Option<&Direct>) {
        if is_alive(self.0.read().as_ref()) || Handle::try_current().is_err() {
            return;
        }
        let mut running = self.0.write();
        if is_alive(running.as_ref()) {
            return;
        }
        let mut tasks = JoinSet::new();
        regions.spawn_tasks(direct.is_some(), &mut tasks);
        if let Some(direct) = direct {
            direct.spawn_tasks(&mut tasks);
        }
        let expiry = tasks.spawn(regions.first.http.clone().keep_expiring());
        *running = Some(Running { expiry, _tasks: tasks });
    }
}

fn is_alive(running: Option<&Running>) -> bool {
    running.is_some_and(|running| !running.expiry.is_finished())
}
