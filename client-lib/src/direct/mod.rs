//! The modes in which the client knows the ring (paper section 6.4).
//!
//! | module | noun |
//! |---|---|
//! | [`view`] | the ring as last seen, and its refresh |
//! | [`peer`] | the headers that a storage node expects of its callers |
//! | [`coordinated`] | calls sent to a coordinator: partition-aware gets, all puts |
//! | [`client_driven`] | gets coordinated here, over the replicas themselves |
//! | [`replica_call`] | one operation on one replica |
//!
//! Writes are never coordinated here: only a node of the preference list may create a version.

mod client_driven;
mod coordinated;
mod peer;
mod replica_call;
mod view;

use std::sync::Arc;

use tokio::task::JoinSet;

use dynamo_core::params::Reconciliation;

use crate::client::Mode;
use crate::error::Error;
use crate::kv::get::GetResult;
use crate::kv::operation::{GetOperation, PutOperation};
use crate::kv::put::PutResult;
use crate::limits::RING_POLL;
use crate::transport::call::Caller;
use crate::transport::probe::probe_suspects;
use client_driven::ReadDriver;
use peer::Sender;
use view::RingView;

/// A client that knows the ring.
#[derive(Debug)]
pub(crate) struct Direct {
    mode: Mode,
    /// Calls to storage nodes. Their addresses and failures are kept apart from the routers'.
    nodes: Arc<Caller>,
    view: Arc<RingView>,
    sender: Sender,
    reads: ReadDriver,
}

impl Direct {
    /// A client that gets the ring from `routers`.
    pub(crate) fn new(routers: Arc<Caller>, mode: Mode) -> Self {
        let nodes = Arc::new(Caller::new(routers.http.clone(), Arc::default()));
        let view = Arc::new(RingView::new(routers, Arc::clone(&nodes.endpoints)));
        let sender = Sender::new();
        let reads = ReadDriver::new(sender.node());
        Self { mode, nodes, view, sender, reads }
    }

    /// Starts the probes of storage nodes, and the polls of the ring.
    pub(crate) fn spawn_tasks(&self, tasks: &mut JoinSet<()>) {
        tasks.spawn(probe_suspects(Arc::clone(&self.nodes)));
        tasks.spawn(view::poll(
            Arc::downgrade(&self.view),
            Arc::clone(self.view.wake()),
            RING_POLL,
        ));
    }

    pub(crate) fn mode(&self) -> Mode {
        self.mode
    }

    pub(crate) async fn get(&self, operation: &GetOperation) -> Result<GetResult, Error> {
        let mut read = match self.mode {
            Mode::ClientDriven => self.reads.get(self, operation).await?,
            _ => coordinated::get(self, operation).await?,
        };
        let props = self.view.current().await?.bucket(operation.object.bucket());
        read.versions.is_lww = props.reconciliation == Reconciliation::Lww;
        Ok(read)
    }

    pub(crate) async fn put(&self, operation: &PutOperation) -> Result<PutResult, Error> {
        coordinated::put(self, operation).await
    }
}
