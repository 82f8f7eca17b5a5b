//! Saves deltas, and brings the view back into line with the file after a commit has failed.
//!
//! Such a commit may be in the file, and would take effect at the next start. A later change that
//! ignored it could give another event the same number, or report a value that the start replaces.
//!
//! Invariant: after a failed commit, nothing is decided or accepted until the view has all that the
//! file has. The states of nodes are exempt: they are repeated, and must spread on a full disk too.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::membership::view::Delta;
use service_kit::disk::state_file::StateFileError;
use tokio::sync::OwnedMutexGuard;

use super::Agent;
use super::recall::news;

/// The right to change the view.
pub(super) type Turn = OwnedMutexGuard<()>;

impl Agent {
    /// Makes a delta durable, applies and publishes it. Runs to its end even if the caller is gone.
    pub(super) async fn take(
        self: &Arc<Self>,
        turn: Turn,
        delta: Delta,
    ) -> Result<(), StateFileError> {
        let agent = Arc::clone(self);
        self.blocking(move || agent.save(&turn, delta)).await
    }

    /// Applies the last failed commit if the file has it.
    ///
    /// Fails while the disk does, and the doubt then remains.
    pub(super) async fn resolve_doubt(
        self: &Arc<Self>,
        turn: Turn,
    ) -> Result<Turn, StateFileError> {
        if !self.is_in_doubt.load(Ordering::Acquire) {
            return Ok(turn);
        }
        let agent = Arc::clone(self);
        self.blocking(move || {
            let stored = agent.store.decisions()?;
            let missed = news(&agent.view(), stored);
            if let Some(delta) = missed {
                // It is written again, because a readable commit need not be durable.
                agent.save(&turn, delta)?;
                tracing::warn!("a change whose commit failed was stored, and has taken effect");
            }
            agent.is_in_doubt.store(false, Ordering::Release);
            Ok(turn)
        })
        .await
    }

    fn save(&self, _turn: &Turn, delta: Delta) -> Result<(), StateFileError> {
        if let Err(error) = self.store.persist(&delta) {
            if delta.must_be_durable() && error.is_in_doubt() {
                self.is_in_doubt.store(true, Ordering::Release);
            }
            // Nodes repeat their own states, so a state is applied even if the disk is too full to
            // keep it.
            if delta.must_be_durable() || !error.is_full() {
                return Err(error);
            }
        }
        let must_publish = self.view().may_change_snapshot(&delta);
        self.apply(delta);
        if must_publish {
            self.publish();
            self.review(|_| ());
        }
        Ok(())
    }
}
