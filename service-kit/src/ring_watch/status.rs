//! The status of this host, shared between the ring watch and the rest of a process.
//!
//! Not here: the rule ([`dynamo_core::membership::host_status`]).

use std::sync::Arc;

use dynamo_core::membership::host_status::{HostStatus, ProcessStatus};
use dynamo_core::wire::headers::{CLOCK_SECONDED, HOST_STATUS};
use http::HeaderMap;
use parking_lot::{Mutex, MutexGuard};

use crate::http::error::{ErrorCode, Outcome, Problem};
use crate::time::Clock;

/// Clones share the status.
#[derive(Debug, Clone)]
pub struct OwnStatus {
    clock: Clock,
    known: Arc<Mutex<ProcessStatus>>,
}

impl OwnStatus {
    /// The wait for the agent begins now.
    pub fn new(clock: Clock) -> Self {
        let known = Arc::new(Mutex::new(ProcessStatus::new(clock.mono())));
        Self { clock, known }
    }

    /// Never hold it over an await.
    pub fn known(&self) -> MutexGuard<'_, ProcessStatus> {
        self.known.lock()
    }

    pub fn get(&self) -> HostStatus {
        self.known().status(self.clock.mono())
    }

    /// See [`ProcessStatus::has_cluster_time`].
    pub fn has_cluster_time(&self) -> bool {
        self.known().has_cluster_time()
    }

    /// See [`ProcessStatus::doubts_clock`].
    pub fn doubts_clock(&self) -> bool {
        self.known().doubts_clock()
    }

    /// Fails with `quorum_unavailable` without the cluster's time.
    pub fn require_cluster_time(&self) -> Result<(), Problem> {
        if self.has_cluster_time() {
            return Ok(());
        }
        let detail = "this host has reached too few others to check its clock; try again, or at another host";
        Err(Problem::new(ErrorCode::QuorumUnavailable, detail)
            .retry_after_s(1)
            .outcome(Outcome::NotApplied))
    }
}

/// The status in the headers of a message.
pub fn stated_status(headers: &HeaderMap) -> Option<HostStatus> {
    HostStatus::parse(headers.get(HOST_STATUS)?.as_bytes())
}

/// The [`CLOCK_SECONDED`] header of a message.
pub fn stated_seconded(headers: &HeaderMap) -> Option<bool> {
    Some(headers.get(CLOCK_SECONDED)? == "1")
}

/// The refusal of a request by an [`ExpiryGuard`](dynamo_core::requests::expiry_guard::ExpiryGuard).
pub fn doubted_clock() -> Problem {
    let detail = "this host has reached no other whose clock is within a minute of its own, so it \
        cannot decide an expiry; try another host, or synchronize the clocks";
    Problem::new(ErrorCode::QuorumUnavailable, detail).outcome(Outcome::NotApplied)
}
