//! Restores the content of a file that was set aside. No peer may have the history, and one that has it
//! may have missed the last changes of buckets and API keys.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::membership::view::{Delta, Membership};

use super::Agent;

/// Pause before each attempt.
const RECALL_PAUSE: Duration = Duration::from_secs(5);

/// Attempts after peers have returned the history: those of an hour. A file that is unreadable for so
/// long is given up, so that the next one can take its place.
const RECALL_ATTEMPTS_MAX: u32 = 720;

impl Agent {
    /// Runs until the file is restored or given up.
    pub async fn recall(self: &Arc<Self>) {
        let agent = Arc::clone(self);
        let has_file = self.disk_work.spawn_blocking(move || agent.store.may_have_aside()).await;
        if !has_file.unwrap_or(true) {
            return;
        }
        let mut attempts = 0;
        while attempts < RECALL_ATTEMPTS_MAX {
            tokio::time::sleep(RECALL_PAUSE).await;
            if self.restore().await {
                break;
            }
            attempts += u32::from(!self.view().lacks_events());
        }
        let agent = Arc::clone(self);
        if let Err(error) = self.blocking(move || agent.store.release_aside()).await {
            tracing::warn!(%error, "the file that was set aside could not be renamed");
        }
    }

    /// True if the current file now has all that the other one has.
    async fn restore(self: &Arc<Self>) -> bool {
        let agent = Arc::clone(self);
        let read = self.disk_work.spawn_blocking(move || agent.store.read_aside()).await;
        let Ok(Some(delta)) = read else { return false };
        let restored = self.change(|view| Ok::<_, Infallible>(news(view, delta))).await;
        match &restored {
            Ok(_) => tracing::warn!("the membership file is readable again, and was restored"),
            Err(error) => tracing::error!(%error, "the membership file could not be restored"),
        }
        restored.is_ok()
    }
}

/// The file counts as one more peer, whose knowledge may be old.
pub(super) fn news(view: &Membership, delta: Delta) -> Option<Delta> {
    let news = view.judge_again(delta, view.cluster());
    if news.is_empty() { None } else { Some(news) }
}
