//! Storage nodes on threads of their own, so that a test can kill one like a process.

use std::net::SocketAddr;
use std::path::PathBuf;

use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::RingSnapshot;
use dynamo_core::params::BucketProps;
use dynamo_core::ring::ReplicaSets;
use prometheus::Registry;
use service_kit::config::Secret;
use service_kit::http::server::ServerLimits;
use service_kit::launch::{RunError, ServiceContext};
use service_kit::readiness::Readiness;
use service_kit::shutdown::Shutdown;
use storage_node::config::StorageConfig;
use storage_node::service::RING_CACHE_FILE;
use storage_node::standing::MEMBER_READY;
use tempfile::TempDir;
use test_support::agent::Agents;
use test_support::wait::{LIMIT, eventually};
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(crate) const PARTITIONS: u32 = 16;

/// The secret of the cluster.
pub(crate) const SECRET: &[u8] = b"the secret of this test";

/// One running node.
pub(crate) struct Running {
    pub(crate) address: SocketAddr,
    pub(crate) registry: Registry,
    pub(crate) readiness: Readiness,
    shutdown: Shutdown,
    ended: JoinHandle<Result<(), RunError>>,
    runtime: Runtime,
}

/// Nodes 1 to `count` with their agents and directories.
pub(crate) struct Cluster {
    pub(crate) agents: Agents,
    pub(crate) nodes: Vec<Option<Running>>,
    agent_addresses: Vec<SocketAddr>,
    /// They refuse connections, and keep other tests from taking the ports of ended nodes.
    closed: Vec<TcpSocket>,
    root: TempDir,
    edit: fn(&mut StorageConfig),
}

impl Cluster {
    /// Starts a cluster. It is founded, and its nodes hold their partitions.
    pub(crate) async fn start(count: usize) -> Self {
        Self::start_with(count, |_| {}).await
    }

    /// The same, with other settings.
    pub(crate) async fn start_with(count: usize, edit: fn(&mut StorageConfig)) -> Self {
        let agents = Agents::founding(count, PARTITIONS);
        let root = tempfile::tempdir().unwrap();
        let agent = |id| {
            let mut config = local(root.path().join(format!("a{id}")));
            edit(&mut config);
            start_agent(&agents, node(id), config)
        };
        let agent_addresses = (1..=count).map(agent).collect();
        let nodes = (0..count).map(|_| None).collect();
        let mut cluster = Self { agents, nodes, agent_addresses, closed: Vec::new(), root, edit };
        for id in 1..=count {
            cluster.start_node(id).await.unwrap();
        }
        cluster.settle().await;
        cluster
    }

    /// Waits until every running node is ready and every node of the ring holds its partitions.
    pub(crate) async fn settle(&self) {
        eventually("every node holds its partitions", async || self.agents.all_hold()).await;
        for running in self.nodes.iter().flatten() {
            tokio::time::timeout(LIMIT, running.readiness.ready()).await.unwrap();
        }
        // A ready node knows a ring. Requests need the ring in which all nodes hold their
        // partitions.
        self.all_have_latest_ring().await;
    }

    pub(crate) async fn all_have_latest_ring(&self) {
        eventually("every node has the latest ring", async || {
            let latest = self.agents.view().version().number as f64;
            let running = self.nodes.iter().zip(1..).filter(|(node, _)| node.is_some());
            running.map(|(_, id)| id).all(|id| self.metric(id, "atoll_ring_version") == latest)
        })
        .await;
    }

    /// Sets the properties of bucket `b`, and waits until every running node uses them.
    pub(crate) async fn set_bucket(&self, props: BucketProps) {
        self.agents.set_bucket("b", props);
        // The same members under a new number, which the nodes show.
        self.agents.set_members(self.nodes.len());
        self.all_have_latest_ring().await;
    }

    /// Waits until node `id` serves. An empty store is never rebuilt here, as there are no workers.
    pub(crate) async fn ready(&self, id: usize) {
        eventually("the node serves", async || {
            self.pending(id).iter().all(|name| *name == MEMBER_READY)
        })
        .await;
    }

    /// The readiness conditions of node `id` that do not hold.
    pub(crate) fn pending(&self, id: usize) -> Vec<&'static str> {
        let pending = self.nodes[id - 1].as_ref().expect("runs").readiness.pending();
        pending.into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn data_dir(&self, id: usize) -> PathBuf {
        self.root.path().join(format!("n{id}"))
    }

    /// Starts node `id`. An error if it refuses to start.
    pub(crate) async fn start_node(&mut self, id: usize) -> Result<(), String> {
        self.launch(id, self.agent_addresses[id - 1]).await?;
        self.agents.set_address(node(id), self.address(id));
        Ok(())
    }

    async fn launch(&mut self, id: usize, agent: SocketAddr) -> Result<(), String> {
        let mut config = StorageConfig {
            membership: agent.to_string(),
            cluster_secret: Secret::new(SECRET),
            ..local(self.data_dir(id))
        };
        config.store.cache_bytes = 4 * 1024 * 1024;
        config.store.damage_s = 1;
        // On a busy machine it would take away the permits of read repairs.
        config.background.controller = false;
        (self.edit)(&mut config);
        let shutdown = Shutdown::new();
        let context = ServiceContext::new("storage-node", config, shutdown.clone()).unwrap();
        let (registry, readiness) = (context.registry.clone(), context.readiness.clone());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        let (bound, address) = oneshot::channel();
        let ended = runtime.spawn(storage_node::service::run(context, move |listeners| {
            bound.send(listeners.api_addr()).unwrap();
        }));
        let Ok(address) = address.await else {
            let error = ended.await.unwrap().unwrap_err().to_string();
            runtime.shutdown_background();
            return Err(error);
        };
        let running = Running { address, registry, readiness, shutdown, ended, runtime };
        self.nodes[id - 1] = Some(running);
        Ok(())
    }

    /// Stops node `id` once it has cached the latest ring. It uses a ring before that.
    pub(crate) async fn stop_with_cached_ring(&mut self, id: usize) {
        let path = self.data_dir(id).join(RING_CACHE_FILE);
        eventually("the ring is cached", async || {
            let cached = serde_json::from_slice(&std::fs::read(&path).unwrap_or_default());
            cached.is_ok_and(|ring: RingSnapshot| ring.version == self.agents.snapshot().version)
        })
        .await;
        self.stop(id).await.unwrap();
    }

    /// Starts node `id` with an agent that refuses connections. No peer learns its address.
    pub(crate) async fn start_without_agent(&mut self, id: usize) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        self.launch(id, socket.local_addr().unwrap()).await.unwrap();
        self.closed.push(socket);
        self.ready(id).await;
    }

    /// Stops node `id` in order.
    pub(crate) async fn stop(&mut self, id: usize) -> Result<(), RunError> {
        self.nodes[id - 1].as_ref().expect("runs").shutdown.request();
        self.ended(id).await
    }

    /// Waits until node `id` has ended by itself.
    pub(crate) async fn ended(&mut self, id: usize) -> Result<(), RunError> {
        let running = self.nodes[id - 1].take().expect("runs");
        let ended = tokio::time::timeout(LIMIT, running.ended).await.unwrap().unwrap();
        running.runtime.shutdown_background();
        self.keep_port(running.address);
        ended
    }

    fn keep_port(&mut self, address: SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        self.closed.extend(socket.bind(address).is_ok().then_some(socket));
    }

    /// Kills node `id`: its tasks stop without notice.
    pub(crate) async fn kill(&mut self, id: usize) {
        let running = self.nodes[id - 1].take().expect("runs");
        let ending = move || running.runtime.shutdown_timeout(LIMIT);
        tokio::task::spawn_blocking(ending).await.unwrap();
        self.keep_port(running.address);
        // The writer threads outlive the runtime for a moment.
        let dir = self.data_dir(id);
        eventually("the files are closed", async || {
            let open = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
            !open.filter_map(|fd| fd.path().read_link().ok()).any(|file| file.starts_with(&dir))
        })
        .await;
    }

    /// Replaces node `id` by a port that accepts connections and never answers, until it is
    /// dropped.
    pub(crate) async fn silence(&mut self, id: usize) -> TcpListener {
        self.kill(id).await;
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.agents.set_address(node(id), silent.local_addr().unwrap());
        self.all_have_latest_ring().await;
        silent
    }

    /// Kills node `id` and lets its address lead to node `other`.
    pub(crate) async fn mistake(&mut self, id: usize, other: usize) {
        self.kill(id).await;
        self.agents.set_address(node(id), self.address(other));
        self.all_have_latest_ring().await;
    }

    pub(crate) fn address(&self, id: usize) -> SocketAddr {
        self.nodes[id - 1].as_ref().expect("runs").address
    }

    /// The value of a metric of node `id`, summed over its labels.
    pub(crate) fn metric(&self, id: usize, name: &str) -> f64 {
        let registry = &self.nodes[id - 1].as_ref().expect("runs").registry;
        let families = registry.gather();
        let family = families.iter().find(|family| family.name() == name);
        let metrics = family.map(|family| family.get_metric()).unwrap_or_default();
        metrics.iter().map(|m| m.get_counter().get_value() + m.get_gauge().get_value()).sum()
    }

    /// The replicas of a key in bucket `b`.
    pub(crate) fn replicas(&self, key: &str) -> ReplicaSets {
        let view = self.agents.view();
        let object = ObjectKey::parse("b", key).unwrap();
        view.replica_sets(&object)
    }

    /// A key whose first primary is node `id`.
    pub(crate) fn key_of(&self, id: usize) -> String {
        (0..)
            .map(|number| format!("key-{number}"))
            .find(|key| self.replicas(key).owners[0] == node(id))
            .unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A runtime must not be dropped inside another.
        for running in self.nodes.drain(..).flatten() {
            running.runtime.shutdown_background();
        }
    }
}

/// Settings of a process with free ports.
fn local(data_dir: PathBuf) -> StorageConfig {
    StorageConfig {
        listen: "127.0.0.1:0".to_owned(),
        metrics_listen: "127.0.0.1:0".to_owned(),
        data_dir,
        ..StorageConfig::default()
    }
}

pub(crate) fn node(id: usize) -> NodeId {
    NodeId(id as u128)
}

/// The number of a node.
pub(crate) fn number(node: NodeId) -> usize {
    usize::try_from(node.0).unwrap()
}

/// Starts the agent of `node` and returns its address. It speaks TLS if `config` says so.
fn start_agent(agents: &Agents, node: NodeId, config: StorageConfig) -> SocketAddr {
    let routes = agents.routes(node);
    let context = ServiceContext::new("agent", config, Shutdown::new()).unwrap();
    let listeners = context.bind().unwrap();
    let address = listeners.api_addr();
    tokio::spawn(async move {
        context.serve_pair(listeners, routes, ServerLimits::peer()).await.unwrap();
    });
    address
}
