//! State that the handlers and tasks of one worker share.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::ring::RingVersion;
use service_kit::peer::PeerIdentity;
use service_kit::time::Clock;

use crate::exchange::repairs::Repairs;
use crate::exchange::rounds::Rounds;
use crate::movement::Movement;
use crate::pause::PauseSwitch;
use crate::regions::Regions;

#[derive(Debug)]
pub struct Worker {
    /// The node that it works for.
    pub me: NodeId,
    /// Its identity towards peers.
    pub identity: PeerIdentity,
    pub clock: Clock,
    /// The ring, once known.
    pub view: Arc<ArcSwapOption<ClusterView>>,
    pub pause: PauseSwitch,
    /// The scheduled comparisons.
    pub rounds: Arc<Rounds>,
    /// The comparisons on request.
    pub repairs: Arc<Repairs>,
    /// The transfers of partitions.
    pub movement: Arc<Movement>,
    /// The links with other regions.
    pub regions: Arc<Regions>,
}

impl Worker {
    /// The version of the ring in use.
    pub fn ring(&self) -> Option<RingVersion> {
        self.view.load().as_deref().map(|view| view.version())
    }
}
