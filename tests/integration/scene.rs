//! The clusters of the scenarios.

use tests::harness::Cluster;

/// The binary under test.
pub(crate) const ATOLL: &str = env!("CARGO_BIN_EXE_atoll-under-test");

/// Starts a cluster for one scenario, on free ports.
pub(crate) fn scene(hosts: u16) -> Cluster {
    Cluster::start(ATOLL, hosts)
}

/// Like [`scene`], with TLS and keys.
pub(crate) fn secure_scene(hosts: u16) -> Cluster {
    Cluster::start_secure(ATOLL, hosts)
}

/// Like [`scene`], with variables in the environment of every process.
pub(crate) fn scene_in(hosts: u16, env: Vec<(&'static str, String)>) -> Cluster {
    Cluster::start_in(ATOLL, hosts, env)
}
