//! Free blocks of ports on loopback.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// Ports that one host uses, relative to its first.
const OFFSETS: [u16; 10] = [0, 1, 2, 3, 10, 11, 20, 21, 30, 31];

/// Distance between the first ports of two hosts.
const HOST_STRIDE: u16 = 100;

/// Hosts that a block has room for. All blocks are alike, so that clusters which start at the same time never share a port.
const HOSTS_MAX: u16 = 8;

/// First ports to try lie between this one and [`LAST`], outside the ephemeral range.
const FIRST: u16 = 10_000;
const LAST: u16 = 30_000;

fn is_free(base: u16, hosts: u16) -> bool {
    let mut ports =
        (0..hosts).flat_map(|host| OFFSETS.map(|offset| base + host * HOST_STRIDE + offset));
    ports.all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
}

/// The first port of two regions of up to four `hosts`, below all blocks.
///
/// # Panics
/// If no such ports are free.
pub(super) fn free_pair(hosts: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let bases = (0..5).map(|_| 3_000 + 400 * (NEXT.fetch_add(1, Ordering::Relaxed) % 5));
    let free = bases.into_iter().find(|base| is_free(*base, hosts) && is_free(base + 2_000, hosts));
    free.expect("free ports for two regions")
}

/// The first port of a block in which every port of `hosts` hosts is free now.
///
/// # Panics
/// If no such block exists.
pub(super) fn free_block(hosts: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    assert!(hosts < HOSTS_MAX, "a block has no room for {hosts} hosts and one that joins");
    let block = HOST_STRIDE * HOSTS_MAX;
    let blocks = (LAST - FIRST) / block;
    let start = u16::try_from(std::process::id() % u32::from(blocks)).unwrap_or(0);
    for _ in 0..blocks {
        let index = (start + NEXT.fetch_add(1, Ordering::Relaxed)) % blocks;
        let base = FIRST + index * block;
        if is_free(base, hosts + 1) {
            return base;
        }
    }
    panic!("no free block of ports for {hosts} hosts");
}
