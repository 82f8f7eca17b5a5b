//! The order of the addresses of a name that stands for several routers.
//!
//! A frozen router still accepts connections, so in the resolver's order every hedge could return to
//! it. After an overdue attempt, the name gets a fixed order in which its first address comes last.

use std::collections::HashMap;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use tower_service::Service;

/// The resolver of a client. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct Addresses(Arc<Mutex<HashMap<String, Order>>>);

#[derive(Debug, Default)]
struct Order {
    addresses: Vec<SocketAddr>,
    rotated_at: Option<Instant>,
}

impl Addresses {
    pub(super) async fn look_up(&self, name: &str) -> std::io::Result<Found> {
        let found = tokio::net::lookup_host((name, 0)).await?.collect();
        Ok(Found(self.sort(name, found)))
    }

    /// Sorts the addresses that a lookup of `name` has `found`.
    fn sort(&self, name: &str, mut found: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let mut names = self.0.lock();
        let order = names.entry(name.to_owned()).or_default();
        if order.rotated_at.is_some() {
            found.sort_by_key(|address| order.addresses.iter().position(|known| known == address));
        }
        order.addresses.clone_from(&found);
        found
    }

    /// Notes an overdue attempt at `name`. True if that changes the order. Attempts that have `begun`
    /// before the last change say nothing about it.
    pub(super) fn rotate(&self, name: &str, begun: Instant) -> bool {
        let mut names = self.0.lock();
        let Some(order) = names.get_mut(name) else { return false };
        if order.addresses.len() < 2 || order.rotated_at > Some(begun) {
            return false;
        }
        order.addresses.rotate_left(1);
        order.rotated_at = Some(Instant::now());
        true
    }
}

/// The result of a lookup, as a resolver for hyper.
#[derive(Debug, Clone)]
pub(super) struct Found(pub(super) Vec<SocketAddr>);

impl Service<Name> for Found {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = std::io::Error;
    type Future = Ready<std::io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        ready(Ok(self.0.clone().into_iter()))
    }
}
