//! Decides and publishes the status of this host. Nothing here waits for the disk.
//!
//! Not here: the rule ([`dynamo_core::membership::host_status`]).

use dynamo_core::id::NodeId;
use dynamo_core::membership::host_status::{AgentStatus, HostStatus};
use tokio::sync::watch;

use super::Agent;

impl Agent {
    /// The status and its successors. The time of the host is set before a status is published.
    pub fn statuses(&self) -> watch::Receiver<HostStatus> {
        self.status.subscribe()
    }

    /// Adds evidence with `note`. Then sets the time of the host, and publishes its status.
    pub(crate) fn review(&self, note: impl FnOnce(&mut AgentStatus)) -> HostStatus {
        let view = self.view();
        let mut evidence = self.evidence.lock();
        note(&mut evidence);
        let time = self.time.follow(&view.peers());
        let status = evidence.decide(&view, &time, self.clock.mono());
        self.status.send_if_modified(|before| std::mem::replace(before, status) != status);
        status
    }

    pub(crate) fn status_for_peers(&self) -> HostStatus {
        let status = *self.status.borrow();
        let view = self.view();
        self.evidence.lock().stated_to_peers(&view, status)
    }

    pub(crate) fn peer_to_follow(&self) -> Option<NodeId> {
        self.evidence.lock().peer_to_follow(self.clock.mono())
    }
}
