//! Blocks of ports on loopback, reserved against all other test processes.

use std::net::TcpListener;

use super::eventually;

/// Ports that one host uses, relative to its first.
const OFFSETS: [u16; 10] = [0, 1, 2, 3, 10, 11, 20, 21, 30, 31];

/// Distance between the first ports of two hosts.
const HOST_STRIDE: u16 = 100;

/// Hosts that a block has room for. All blocks are alike, so that clusters which start at the same time never share a port.
const HOSTS_MAX: u16 = 8;

/// First ports to try lie between this one and [`LAST`], outside the ephemeral range.
const FIRST: u16 = 10_000;
const LAST: u16 = 30_000;

/// The port of a block that no host uses. Whoever listens on it owns the block.
const RESERVATION: u16 = 99;

/// A block of ports. It stays reserved until it is dropped, even while its hosts are stopped.
#[derive(Debug)]
pub(super) struct Ports {
    /// The first port.
    pub(super) base: u16,
    _reservation: TcpListener,
}

fn is_free(base: u16, hosts: u16) -> bool {
    let mut ports =
        (0..hosts).flat_map(|host| OFFSETS.map(|offset| base + host * HOST_STRIDE + offset));
    ports.all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
}

/// Waits for one of the blocks at `bases` that is not reserved and `is_usable`.
fn reserve(mut bases: Vec<u16>, is_usable: impl Fn(u16) -> bool) -> Ports {
    // In random order, so that a block is seldom reused while clients of its last cluster still run.
    bases.sort_by_cached_key(|_| uuid::Uuid::new_v4());
    let take = |&base: &u16| {
        let reservation = TcpListener::bind(("127.0.0.1", base + RESERVATION)).ok()?;
        is_usable(base).then_some(Ports { base, _reservation: reservation })
    };
    let mut ports = None;
    eventually("a block of ports is free", || {
        ports = bases.iter().find_map(take);
        ports.is_some()
    });
    ports.expect("the wait ends with a block")
}

/// Ports for two regions of up to four `hosts`, below all other blocks.
pub(super) fn free_pair(hosts: u16) -> Ports {
    let bases = (3_000..5_000).step_by(usize::from(4 * HOST_STRIDE)).collect();
    reserve(bases, |base| is_free(base, hosts) && is_free(base + 2_000, hosts))
}

/// Ports for `hosts` hosts and one that joins.
pub(super) fn free_block(hosts: u16) -> Ports {
    assert!(hosts < HOSTS_MAX, "a block has no room for {hosts} hosts and one that joins");
    let bases = (FIRST..LAST).step_by(usize::from(HOSTS_MAX * HOST_STRIDE)).collect();
    reserve(bases, |base| is_free(base, hosts + 1))
}
