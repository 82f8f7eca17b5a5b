//! Restores a lost history from the file that was set aside, in case no peer has it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::membership::view::{Delta, Membership};

use super::Agent;

/// Pause before each attempt. Peers usually bring the history back sooner.
const RECALL_PAUSE: Duration = Duration::from_secs(3);

impl Agent {
    /// Runs until the history is complete.
    pub async fn recall(self: &Arc<Self>) {
        while self.view().lacks_events() {
            tokio::time::sleep(RECALL_PAUSE).await;
            let agent = Arc::clone(self);
            let read = self.disk_work.spawn_blocking(move || agent.store.read_aside()).await;
            let Ok(Some(delta)) = read else { continue };
            match self.change(|view| Ok::<_, Infallible>(news(view, delta))).await {
                Ok(true) => {
                    tracing::warn!("the membership file is readable again, and was restored")
                }
                Ok(false) => {}
                Err(error) => tracing::error!(%error, "the membership file could not be restored"),
            }
        }
        let agent = Arc::clone(self);
        if let Err(error) = self.blocking(move || agent.store.release_aside()).await {
            tracing::warn!(%error, "the file that was set aside could not be renamed");
        }
    }
}

/// The file counts as one more peer, whose knowledge may be old.
fn news(view: &Membership, delta: Delta) -> Option<Delta> {
    let news = view.judge_again(delta, view.cluster());
    if news.is_empty() { None } else { Some(news) }
}
