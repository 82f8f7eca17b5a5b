//! Limits the rate of requests of each client address, whatever API key they carry.
//!
//! Off by default: clients behind one proxy or one NAT share an address, and only the operator
//! knows how many there are. Loopback is exempt, as for connections.
//!
//! Invariant: a request that cannot be counted is served. A flood from more addresses than the
//! table has room for is limited by the bounds on connections and on requests in flight.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use parking_lot::Mutex;
use prometheus::{IntCounter, Registry};

use super::api_keys::source_of;
use super::budget::Rate;
use super::sources::{Sources, Taken};
use crate::http::entrance::Check;
use crate::http::error::{ErrorCode, Problem};
use crate::limits::RATED_ADDRESSES_MAX;
use crate::metrics::{AddressRateMetrics, MetricsError};
use crate::time::Clock;

/// The rate of each address. Clones share it.
#[derive(Debug, Clone)]
pub struct AddressRate(Arc<AddressBudgets>);

#[derive(Debug)]
struct AddressBudgets {
    addresses: Option<Mutex<Sources>>,
    burst: u32,
    clock: Clock,
    refused: IntCounter,
}

impl AddressRate {
    /// Allows `per_s` requests a second for each address, and as many at once. 0 means no limit.
    ///
    /// Fails if its metric is registered already.
    pub fn register(per_s: u32, clock: Clock, registry: &Registry) -> Result<Self, MetricsError> {
        let AddressRateMetrics { refused } = AddressRateMetrics::register(registry)?;
        let rate = Rate { burst: per_s, per_s };
        let addresses = (per_s > 0).then(|| Mutex::new(Sources::new(rate, RATED_ADDRESSES_MAX)));
        Ok(Self(Arc::new(AddressBudgets { addresses, burst: per_s, clock, refused })))
    }

    /// The most requests that `source` may send at once; `None` if it has no limit.
    pub fn burst(&self, source: IpAddr) -> Option<u32> {
        (self.0.burst > 0 && !source.to_canonical().is_loopback()).then_some(self.0.burst)
    }

    /// Counts a request of `source`.
    ///
    /// Fails with 429 if it has sent too many.
    pub fn admit(&self, source: IpAddr) -> Result<(), Problem> {
        let Some(addresses) = &self.0.addresses else { return Ok(()) };
        if source.to_canonical().is_loopback() {
            return Ok(());
        }
        let now = self.0.clock.mono();
        let taken = addresses.lock().take(source, now);
        match taken {
            Taken::First | Taken::Counted | Taken::NoRoom => Ok(()),
            Taken::Over(wait_s) => {
                self.0.refused.inc();
                let detail = "too many requests per second from this client address";
                Err(Problem::new(ErrorCode::TooManyRequests, detail).retry_after_s(wait_s))
            }
        }
    }
}

/// The address of a request, with its rate: an extension of every request if addresses have a
/// limit. A handler that does several requests at once counts the others with it.
#[derive(Debug, Clone)]
pub struct CountedAddress {
    rate: AddressRate,
    source: IpAddr,
}

impl CountedAddress {
    /// Counts one more request of the address.
    ///
    /// Fails with 429 if it has sent too many.
    pub fn count_request(&self) -> Result<(), Problem> {
        self.rate.admit(self.source)
    }
}

impl Check for AddressRate {
    type Pass = ();

    fn check(&self, mut request: Request) -> Result<(Request, ()), Problem> {
        if self.0.addresses.is_some() {
            let counted = CountedAddress { rate: self.clone(), source: source_of(&request) };
            counted.count_request()?;
            request.extensions_mut().insert(counted);
        }
        Ok((request, ()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dynamo_core::time::WallMs;

    use super::*;

    /// Number of requests of `source` that are served, of 10 sent at once.
    fn served(rate: &AddressRate, source: &str) -> usize {
        (0..10).filter(|_| rate.admit(source.parse().unwrap()).is_ok()).count()
    }

    #[test]
    fn each_address_has_the_rate_and_loopback_none() {
        let (clock, hand) = Clock::manual(WallMs(0));
        let registry = Registry::new();
        let rate = AddressRate::register(3, clock, &registry).unwrap();
        for (source, expected) in [("192.0.2.1", 3), ("192.0.2.2", 3), ("127.0.0.1", 10)] {
            assert_eq!(served(&rate, source), expected, "{source}");
        }
        assert_eq!(rate.0.refused.get(), 14);
        hand.advance(Duration::from_secs(1));
        assert_eq!(served(&rate, "192.0.2.1"), 3);
    }

    #[test]
    fn handlers_can_count_further_requests() {
        let (clock, _hand) = Clock::manual(WallMs(0));
        let rate = AddressRate::register(3, clock, &Registry::new()).unwrap();
        let mut request = Request::new(axum::body::Body::empty());
        let source: std::net::SocketAddr = "192.0.2.1:7".parse().unwrap();
        request.extensions_mut().insert(axum::extract::ConnectInfo(source));
        let (request, ()) = rate.check(request).unwrap();
        let counted = request.extensions().get::<CountedAddress>().unwrap();
        assert_eq!((0..10).filter(|_| counted.count_request().is_ok()).count(), 2);
    }

    #[test]
    fn nothing_is_limited_by_default() {
        let (clock, _hand) = Clock::manual(WallMs(0));
        let rate = AddressRate::register(0, clock, &Registry::new()).unwrap();
        assert_eq!(served(&rate, "192.0.2.1"), 10);
    }
}
