//! Free ports for `--base-port 0`. Whoever listens on the last port of a host's block owns the
//! block, so clusters that start at the same time never choose the same ports.

use std::net::{Ipv4Addr, TcpListener};

use crate::dev::args::PORTS_PER_HOST;
use crate::dev::regions::PORTS_PER_REGION;
use crate::exit;
use crate::output::Failure;

/// The lowest base port to try.
const FIRST: u16 = 10_000;

/// Number of base ports to try. The largest cluster stays below 32,768, where Linux's ports for
/// outgoing connections begin.
const CANDIDATES: u16 = 180;

/// The ports of a cluster. They are reserved until this is dropped, even while hosts are stopped.
#[derive(Debug)]
pub(super) struct Reservation {
    pub(super) base_port: u16,
    _listeners: Vec<TcpListener>,
}

/// Reserves the ports of `hosts` hosts in each of `regions` regions.
pub(super) fn reserve(hosts: u16, regions: u16) -> Result<Reservation, Failure> {
    // A block is seldom reused while clients of its last cluster still run.
    let start = std::process::id() % u32::from(CANDIDATES);
    let bases = (0..CANDIDATES).map(|block| FIRST + block * PORTS_PER_HOST);
    let mut bases = bases.cycle().skip(start as usize).take(CANDIDATES.into());
    let found = bases.find_map(|base_port| reserve_at(base_port, hosts, regions));
    found.ok_or_else(|| Failure::new(exit::FAILURE, "found no free ports; choose a --base-port"))
}

fn reserve_at(base_port: u16, hosts: u16, regions: u16) -> Option<Reservation> {
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
    let mut listeners = Vec::new();
    for region in 0..regions {
        for host in 0..hosts {
            let first = base_port + region * PORTS_PER_REGION + host * PORTS_PER_HOST;
            let last = first + PORTS_PER_HOST - 1;
            // Reserve first: a probe must not take a port from the block's owner.
            listeners.push(listen(last)?);
            if (first..last).any(|port| listen(port).is_none()) {
                return None;
            }
        }
    }
    Some(Reservation { base_port, _listeners: listeners })
}
