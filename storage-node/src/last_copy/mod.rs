//! Gives up damaged records, and only while other hosts have them. [`dynamo_core::operators::last_copy`]
//! has the rule. This module asks the other hosts, answers the [`Custody`] of the store, and deletes
//! stores that were set aside.
//!
//! | module | subject |
//! |---|---|
//! | [`commands`] | an operator's decisions |
//! | `start` | a start whose records cannot be opened |
//!
//! Invariant: apart from an operator, nothing else gives up a damaged store or deletes its files.

pub mod commands;
pub(crate) mod start;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::{ClusterView, NodeInfo};
use dynamo_core::operators::last_copy::{Inquiry, Obstacle, Step, Witness};
use dynamo_core::operators::messages::hosts::{HOST_PATH, HostDocument};
use dynamo_core::repair::messages::partition::PARTITIONS_PATH;
use dynamo_core::repair::messages::reap::{HorizonResponse, REAP_HORIZON_PATH};
use serde::de::DeserializeOwned;
use service_kit::peer::{PeerClient, PeerRequest};
use service_kit::time::Clock;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

use crate::engine::aside::{files_aside, remove, surplus};
use crate::engine::custody::{Answer, Custody};
use crate::limits::{INQUIRY_INTERVAL, INQUIRY_TIMEOUT};
use crate::store::RECORDS_FILE;

/// A waiting host's response to the age check of a peer: that of an empty store, for now. Without
/// one, the last holder would never vouch after a cold start.
pub(crate) fn empty_horizon(clock: &Clock) -> HorizonResponse {
    let clock = Some(clock.own_wall());
    HorizonResponse { clock, is_empty: true, is_damaged: true, ..HorizonResponse::default() }
}

/// Decides on the damaged records of one data directory.
pub(crate) struct Custodian {
    pub(crate) me: NodeId,
    pub(crate) data_dir: PathBuf,
    pub(crate) custody: Arc<Custody>,
    pub(crate) client: PeerClient,
    /// The newest ring. A failed store cannot adopt it.
    pub(crate) rings: watch::Receiver<Option<Arc<ClusterView>>>,
}

impl Custodian {
    /// Runs until it is dropped.
    pub(crate) async fn run(self, lacks_room: impl Fn() -> bool) {
        let mut of_store = None;
        let mut of_files = None;
        loop {
            tokio::time::sleep(INQUIRY_INTERVAL).await;
            self.decide_on_store(&mut of_store).await;
            let obstacle = self.decide_on_files(lacks_room(), &mut of_files).await;
            self.custody.set_space_obstacle(obstacle);
        }
    }

    /// `inquiry` has the number of its case.
    async fn decide_on_store(&self, inquiry: &mut Option<(u64, Inquiry)>) {
        let Some(case) = self.custody.case() else { return };
        let dir = self.data_dir.clone();
        if spawn_blocking(move || commands::take_order(&dir)).await.unwrap_or(false) {
            tracing::warn!("an operator has given up the store");
            return self.custody.answer(&case, Answer::Ordered);
        }
        inquiry.take_if(|(number, _)| *number != case.number);
        let begin = || (case.number, Inquiry::new(self.me, Step::SetAside));
        let (_, inquiry) = inquiry.get_or_insert_with(begin);
        let answer = match self.ask(inquiry, case.since).await {
            Ok(()) => Answer::Vouched,
            Err(obstacle) => Answer::Refused(format!(
                "it keeps its damaged files and retries, because {obstacle}. Check its disk and the \
                 other hosts. Only to give up its data, run `atoll damaged set-aside {}` there",
                self.data_dir.display()
            )),
        };
        self.custody.answer(&case, answer);
    }

    /// Deletes the stores that were set aside if the disk lacks room, and otherwise the surplus ones.
    /// Returns the reason why they still take room that is needed.
    async fn decide_on_files(
        &self,
        lacks_room: bool,
        inquiry: &mut Option<(Instant, Inquiry)>,
    ) -> Option<String> {
        let path = self.data_dir.join(RECORDS_FILE);
        let list = move || if lacks_room { files_aside(&path) } else { surplus(&path) };
        // The store reports a disk that fails.
        let files = spawn_blocking(list).await.ok().and_then(Result::ok).unwrap_or_default();
        if files.is_empty() {
            *inquiry = None;
            return None;
        }
        let begin = || (Instant::now(), Inquiry::new(self.me, Step::Delete));
        let (since, inquiry) = inquiry.get_or_insert_with(begin);
        match self.ask(inquiry, *since).await {
            Ok(()) => {
                if let Ok(Err(error)) = spawn_blocking(move || remove(&files)).await {
                    tracing::warn!(%error, "files that were set aside could not be removed");
                }
                None
            }
            Err(obstacle) if lacks_room => Some(format!(
                "it keeps files that were set aside, because {obstacle}. Enlarge its disk, or to \
                 delete them for good, run `atoll damaged delete {}` there",
                self.data_dir.display()
            )),
            Err(_) => None,
        }
    }

    async fn ask(&self, inquiry: &mut Inquiry, since: Instant) -> Result<(), Obstacle> {
        let view = self.rings.borrow().clone();
        let age = since.elapsed();
        // Spares the other hosts a question that they cannot change.
        let view = inquiry.begin_round(view.as_deref(), age)?;
        let mut asking = JoinSet::new();
        for peer in view.nodes().filter(|peer| peer.id != self.me && peer.status.may_hold()) {
            asking.spawn(witness(self.client.clone(), peer.clone()));
        }
        let witnesses = asking.join_all().await.into_iter().flatten().collect();
        inquiry.judge(view, &witnesses, age)
    }
}

/// `None` if `peer` does not respond, or has no open store.
async fn witness(client: PeerClient, peer: NodeInfo) -> Option<(NodeId, Witness)> {
    let HostDocument { store, .. } = get(&client, &peer, HOST_PATH).await?;
    let horizon: HorizonResponse = get(&client, &peer, REAP_HORIZON_PATH).await?;
    let partitions = get(&client, &peer, PARTITIONS_PATH).await?;
    Some((peer.id, Witness { store, is_checked: horizon.can_vouch(), partitions }))
}

async fn get<T: DeserializeOwned>(client: &PeerClient, peer: &NodeInfo, path: &str) -> Option<T> {
    let address = peer.addresses.storage.as_deref()?;
    let response = client.call(PeerRequest::get(address, path, INQUIRY_TIMEOUT).to(peer.id)).await;
    serde_json::from_slice(&response.ok()?.into_success().ok()?.body).ok()
}
