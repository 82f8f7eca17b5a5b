//! The verified IP addresses of other hosts.
//!
//! A restarted host may have a new address while DNS still returns the old one. An agent therefore
//! contacts each member once at startup. When it receives a message from a new address, it probes
//! the host there, and records the address if the host responds.
//!
//! Invariant: an address is recorded only after a response from it. Behind NAT, nothing may be
//! listening on a message's source address.
//!
//! Not here: host names. They are used for the first contact, and if a known address does not
//! respond.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use super::gossip::Peer;
use super::member::MemberStatus;
use super::view::Membership;
use crate::id::NodeId;
use crate::time::Mono;

/// Time before a host is asked at another address again. Without it a host that speaks from two
/// addresses in turn would change the published ones all the time.
const SETTLED: Duration = Duration::from_secs(10);

/// A node at an address.
#[derive(Debug, Clone, Copy)]
struct At {
    ip: IpAddr,
    /// Time at which the node was asked there; `None` before that.
    asked: Option<Mono>,
}

/// The addresses of one agent's peers.
#[derive(Debug, Clone, Default)]
pub(super) struct HostAddresses {
    known: BTreeMap<NodeId, At>,
    /// Addresses that messages came from. The node has not responded there yet.
    heard: BTreeMap<NodeId, At>,
    /// The member contacted last. Members are contacted in ID order.
    announced_to: Option<NodeId>,
}

impl HostAddresses {
    /// A message of `node` came from `ip`.
    pub(super) fn hear(&mut self, view: &Membership, node: NodeId, ip: IpAddr, now: Mono) {
        let recent = |at: &At| at.asked.is_none_or(|asked| now.since(asked) < SETTLED);
        let known = self.known.get(&node).is_some_and(|at| at.ip == ip || recent(at));
        let heard = self.heard.get(&node).is_some_and(|at| at.ip == ip && recent(at));
        if known || heard || port_behind_name(view, node).is_none() {
            return;
        }
        self.heard.insert(node, At { ip, asked: None });
    }

    /// The next host to probe at the source address of its message, or else to contact for the
    /// first time.
    pub(super) fn next(&mut self, view: &Membership, now: Mono) -> Option<Peer> {
        self.ask(view, now).or_else(|| self.announce(view))
    }

    fn ask(&mut self, view: &Membership, now: Mono) -> Option<Peer> {
        let (node, at) = self.heard.iter_mut().find(|(_, at)| at.asked.is_none())?;
        at.asked = Some(now);
        let port = port_behind_name(view, *node)?;
        Some(Peer { address: SocketAddr::new(at.ip, port).to_string(), node: Some(*node) })
    }

    fn announce(&mut self, view: &Membership) -> Option<Peer> {
        // If this node's address is an IP address, its peers look up no name: it need not contact
        // them.
        port_behind_name(view, view.me())?;
        let after = self.announced_to.map_or(Unbounded, Excluded);
        let mut members = view.fold()?.members.range((after, Unbounded));
        let (node, _) = members.find(|(node, _)| **node != view.me())?;
        self.announced_to = Some(*node);
        Some(Peer { address: view.agent_address(*node)?.to_owned(), node: Some(*node) })
    }

    /// `node` has answered what was sent to `peer`. Returns true if its address is new.
    pub(super) fn answered(&mut self, peer: &Peer, node: NodeId, now: Mono) -> bool {
        let (true, Ok(address)) = (peer.node == Some(node), peer.address.parse::<SocketAddr>())
        else {
            return false;
        };
        // An address is only noted in `heard` if the node's own address is a name.
        if self.heard.remove(&node).is_none() {
            return false;
        }
        let at = At { ip: address.ip(), asked: Some(now) };
        self.known.insert(node, at).is_none_or(|before| before.ip != at.ip)
    }

    /// The known addresses by the names of the hosts.
    pub(super) fn by_name(&self, view: &Membership) -> BTreeMap<String, IpAddr> {
        let present = self.known.iter().filter(|(node, _)| {
            view.status(**node).is_some_and(|status| status != MemberStatus::Removed)
        });
        let named = present.filter_map(|(node, at)| {
            let (host, _) = named_host(view.agent_address(*node)?)?;
            Some((host.to_owned(), at.ip))
        });
        named.collect()
    }

    /// Forgets nodes that the view has forgotten.
    pub(super) fn prune(&mut self, view: &Membership) {
        for addresses in [&mut self.known, &mut self.heard] {
            addresses.retain(|node, _| view.status(*node).is_some());
        }
    }
}

fn port_behind_name(view: &Membership, node: NodeId) -> Option<u16> {
    named_host(view.agent_address(node)?).map(|(_, port)| port)
}

/// Host and port of an address, if the host is a name.
fn named_host(address: &str) -> Option<(&str, u16)> {
    if address.parse::<SocketAddr>().is_ok() {
        return None;
    }
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}
