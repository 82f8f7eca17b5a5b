//! Joins the ring automatically, or replaces this host's former self, if configured. Gathers what
//! the core needs to decide, and commits its event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::membership::auto_join::{self, AutoJoin, Waiting};
use dynamo_core::membership::capacity::Disks;
use dynamo_core::membership::cluster_view::{ClusterView, MemberStatus};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::operators::replacement;
use service_kit::peer::PeerClient;
use service_kit::rng::{OsEntropy, jittered};
use service_kit::shutdown::Shutdown;

use crate::agent::{Agent, ChangeError};
use crate::commit::commit;
use crate::config::Config;
use crate::{callback, peers};

/// Pause between two attempts.
const INTERVAL: Duration = Duration::from_millis(500);

/// The same if the last attempt has asked the members, and may need an operator.
const BLOCKED_INTERVAL: Duration = Duration::from_secs(2);

/// Variation of the pause, so that pods that start together do not plan at the same moment.
const JITTER_PERCENT: u32 = 50;

/// Reasons why nothing was committed.
enum Idle {
    Settled,
    Waiting(Waiting),
}

type Attempt = Result<(), ChangeError<Idle>>;

/// The task that brings this node into the ring.
pub(crate) struct Joiner {
    pub(crate) agent: Arc<Agent>,
    pub(crate) client: PeerClient,
    pub(crate) config: Arc<Config>,
}

impl Joiner {
    /// Runs until the node may never join, or until the stop. A member becomes a candidate again if
    /// its event loses against a concurrent one.
    pub(crate) async fn run(self, stop: Shutdown) {
        stop.unless_requested(self.join()).await;
    }

    async fn join(&self) {
        let (mut interval, mut handed_off) = (INTERVAL, BTreeSet::new());
        loop {
            tokio::time::sleep(jittered(interval, JITTER_PERCENT, &mut OsEntropy)).await;
            let attempt = self.attempt(&mut handed_off).await;
            // New hints keep coming, so each node need only be without them once in a row of attempts.
            if !matches!(attempt, Err(ChangeError::Refused(Idle::Waiting(Waiting::Hints(_))))) {
                handed_off.clear();
            }
            match attempt {
                Ok(()) => {
                    let node = self.agent.node();
                    tracing::info!(
                        target: "audit",
                        node = %node.node,
                        name = node.name,
                        ring = %node.version,
                        "joined the ring automatically"
                    );
                }
                Err(ChangeError::Fenced) => return,
                Err(ChangeError::Refused(Idle::Settled)) => {
                    self.agent.set_join_obstacle(None);
                    interval = BLOCKED_INTERVAL;
                }
                Err(ChangeError::Refused(Idle::Waiting(reason))) => {
                    // One line per reason, not one per attempt.
                    if self.agent.set_join_obstacle(Some(reason.to_string())) {
                        tracing::info!(%reason, "not joining the ring yet");
                    }
                    interval = match reason {
                        Waiting::WasLeaving(_) => return,
                        Waiting::OnlyCopy { .. }
                        | Waiting::OtherSilent(_)
                        | Waiting::Unreachable { .. }
                        | Waiting::Refused(_) => BLOCKED_INTERVAL,
                        _ => INTERVAL,
                    };
                }
                Err(ChangeError::Store(error)) => {
                    tracing::error!(%error, "the join could not be saved");
                }
            }
        }
    }

    async fn attempt(&self, handed_off: &mut BTreeSet<NodeId>) -> Attempt {
        let (me, cluster) = {
            let view = self.agent.view();
            if view.status(view.me()) != Some(MemberStatus::Candidate) {
                return Err(ChangeError::Refused(Idle::Settled));
            }
            (view.me(), view.cluster_view())
        };
        let Some(cluster) = cluster else { return self.bootstrap().await };
        let disks = match cluster.namesake(me) {
            Some(old) if self.config.join.replace => {
                return match old.status {
                    MemberStatus::Member => self.replace(&cluster, old.id, me, handed_off).await,
                    _ => Err(waiting(Waiting::WasLeaving(old.id))),
                };
            }
            Some(old) if old.status == MemberStatus::Member => Disks::new(),
            _ => {
                self.check_reachable(&cluster, me).await?;
                peers::disks(&self.agent, &self.client).await
            }
        };
        commit(&self.agent, &self.client, |view| self.decide(view, &disks)).await
    }

    async fn bootstrap(&self) -> Attempt {
        let (config, disks) = (&self.config, Disks::new());
        let decide = |view: &Membership| match view.fold() {
            // The next attempt joins the cluster that has just been found.
            Some(_) => Err(Idle::Waiting(Waiting::History(view.me()))),
            None => self.decide(view, &disks),
        };
        decide(&self.agent.view()).map_err(ChangeError::Refused)?;
        self.check_addresses(&config.join.founders).await?;
        let seeds = peers::seeds(&self.client, &config.seeds, &config.seed_dns).await;
        auto_join::check_seeds(&seeds).map_err(waiting)?;
        commit(&self.agent, &self.client, decide).await
    }

    async fn check_reachable(&self, cluster: &ClusterView, me: NodeId) -> Attempt {
        if !self.config.join.check_address {
            return Ok(());
        }
        auto_join::check_callback(callback::request(cluster, &self.client, me).await)
            .map_err(waiting)
    }

    async fn check_addresses(&self, others: &[String]) -> Attempt {
        if !self.config.join.check_address {
            return Ok(());
        }
        peers::check_addresses(&self.agent, &self.client, others).await.map_err(waiting)
    }

    async fn replace(
        &self,
        cluster: &ClusterView,
        old: NodeId,
        me: NodeId,
        handed_off: &mut BTreeSet<NodeId>,
    ) -> Attempt {
        let agent = &self.agent;
        let keepers =
            replacement::witnesses(cluster, old).filter(|node| !handed_off.contains(&node.id));
        handed_off.extend(peers::handed_off(&self.client, keepers.collect(), old).await);
        let inventories = peers::inventories(cluster, &self.client, old, me).await;
        let (founding, wall, now) = (agent.founding(), agent.clock.wall(), agent.clock.mono());
        let replacing = agent.change(|view| {
            let current = view.cluster_view().ok_or(Waiting::History(me))?;
            replacement::check(&current, old, me, &inventories, handed_off)?;
            auto_join::replace(view, old, founding, wall, now).map(Some)
        });
        replacing.await.map_err(|error| error.map(Idle::Waiting))?;
        tracing::warn!(target: "audit", %old, "replaced and force-removed this host's former node");
        crate::gossip::announce(agent, &self.client).await;
        Ok(())
    }

    fn decide(&self, view: &Membership, disks: &Disks) -> Result<Delta, Idle> {
        let (agent, founders) = (&self.agent, &self.config.join.founders);
        let (founding, wall, now) = (agent.founding(), agent.clock.wall(), agent.clock.mono());
        let new_cluster = ClusterId::random(&mut OsEntropy);
        match auto_join::auto_join(view, founders, founding, disks, new_cluster, wall, now) {
            AutoJoin::Settled => Err(Idle::Settled),
            AutoJoin::Waiting(reason) => Err(Idle::Waiting(reason)),
            AutoJoin::Commit(delta) => Ok(delta),
        }
    }
}

fn waiting(reason: Waiting) -> ChangeError<Idle> {
    ChangeError::Refused(Idle::Waiting(reason))
}
