//! Limits connections, in total and per address. At a limit, the HTTP connection that has been idle
//! longest makes room. If none is idle, the new connection is refused.
//!
//! Invariants: a limit is never exceeded. Only the task of a connection closes it, after it has seen
//! that no request has begun. A request takes no lock here.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::activity::Activity;
use crate::limits::{REFUSALS_FILE_DIVISOR, REFUSALS_MAX};
use crate::process::file_limit;

/// The free slots for connections of a listener, in total and per address. Loopback is exempt from
/// the limit per address.
#[derive(Debug, Clone)]
pub(crate) struct Slots {
    taken: Arc<Mutex<Taken>>,
    max: usize,
    per_ip_max: usize,
    /// For connections that stay open only until they have their refusal.
    refusals: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct Taken {
    total: usize,
    per_ip: HashMap<IpAddr, usize>,
    /// The connections that can be asked for their slots, by the numbers of these.
    offers: HashMap<u64, Offer>,
    last_number: u64,
}

#[derive(Debug)]
struct Offer {
    ip: IpAddr,
    activity: Arc<Activity>,
    claims: oneshot::Sender<Claim>,
}

/// A request for the slot of a connection. The accept loop waits until it is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    _waiting: oneshot::Sender<()>,
}

/// The limit that a connection exceeds, with its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exceeded {
    Total(usize),
    PerAddress(usize),
}

/// The right to one connection, released when dropped.
#[derive(Debug)]
pub(super) struct Slot {
    taken: Arc<Mutex<Taken>>,
    number: u64,
    ip: IpAddr,
    /// It is dropped after the slot is free.
    granted: Option<Claim>,
}

impl Slots {
    pub(super) fn new(max: usize, per_ip_max: usize) -> Self {
        Self {
            taken: Arc::default(),
            max,
            per_ip_max,
            refusals: Arc::new(Semaphore::new(
                REFUSALS_MAX.min(file_limit() / REFUSALS_FILE_DIVISOR),
            )),
        }
    }

    /// The right to keep a refused connection open for a while. `None` if too many are.
    pub(super) fn take_for_refusal(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.refusals).try_acquire_owned().ok()
    }

    /// A slot for a connection from `ip`. It waits only for the task of an idle connection, never
    /// for a client. A connection without a slot is refused.
    pub(super) async fn take(&self, ip: IpAddr) -> Result<Slot, Exceeded> {
        loop {
            let exceeded = match self.take_free(ip) {
                Ok(slot) => return Ok(slot),
                Err(exceeded) => exceeded,
            };
            // Only one of its own connections makes room for an address at its limit.
            let only_of = matches!(exceeded, Exceeded::PerAddress(_)).then_some(ip);
            let offer = self.taken.lock().remove_longest_idle(only_of).ok_or(exceeded)?;
            let (waiting, decided) = oneshot::channel();
            drop(offer.claims.send(Claim { _waiting: waiting }));
            decided.await.ok();
        }
    }

    fn take_free(&self, ip: IpAddr) -> Result<Slot, Exceeded> {
        let mut taken = self.taken.lock();
        let of_ip = taken.per_ip.get(&ip).copied().unwrap_or(0);
        let is_limited = self.per_ip_max < self.max && !ip.to_canonical().is_loopback();
        if is_limited && of_ip >= self.per_ip_max {
            return Err(Exceeded::PerAddress(self.per_ip_max));
        }
        if taken.total >= self.max {
            return Err(Exceeded::Total(self.max));
        }
        taken.total += 1;
        taken.per_ip.insert(ip, of_ip + 1);
        taken.last_number += 1;
        Ok(Slot { taken: Arc::clone(&self.taken), number: taken.last_number, ip, granted: None })
    }
}

impl Taken {
    fn remove_longest_idle(&mut self, only_of: Option<IpAddr>) -> Option<Offer> {
        let offers = self.offers.iter().filter(|(_, it)| only_of.is_none_or(|ip| it.ip == ip));
        let idle = offers.filter_map(|(number, it)| Some((it.activity.evictable_for()?, *number)));
        let (_, number) = idle.max()?;
        self.offers.remove(&number)
    }
}

impl Slot {
    /// Offers the slot to new connections, for the times at which `activity` is idle. The offer ends
    /// with its first claim, which the connection grants or drops.
    pub(super) fn offer(&self, activity: &Arc<Activity>) -> oneshot::Receiver<Claim> {
        let (claims, claimed) = oneshot::channel();
        let offer = Offer { ip: self.ip, activity: Arc::clone(activity), claims };
        self.taken.lock().offers.insert(self.number, offer);
        claimed
    }

    /// Lets `claim` wait until the slot is free. The connection must end at once.
    pub(super) fn grant(&mut self, claim: Claim) {
        self.granted = Some(claim);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.taken.lock();
        taken.total -= 1;
        taken.offers.remove(&self.number);
        if let Some(count) = taken.per_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                taken.per_ip.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::time::WallMs;
    use futures_util::FutureExt;

    use super::*;
    use crate::limits::IDLE_BEFORE_EVICTION;
    use crate::time::Clock;

    #[test]
    fn slots_are_bounded_in_all_and_per_address() {
        let slots = Slots::new(4, 2);
        let one: IpAddr = [10, 0, 0, 1].into();
        let two: IpAddr = [10, 0, 0, 2].into();
        let first = slots.take_free(one).unwrap();
        let _second = slots.take_free(one).unwrap();
        assert_eq!(slots.take_free(one).unwrap_err(), Exceeded::PerAddress(2));
        drop(first);
        let _third = slots.take_free(one).unwrap();
        let _fourth = slots.take_free(two).unwrap();
        let local = slots.take_free([127, 0, 0, 1].into()).unwrap();
        assert_eq!(slots.take_free(two).unwrap_err(), Exceeded::Total(4));
        drop(local);
        assert!(slots.take_free(two).is_ok());
        assert_eq!(slots.taken.lock().per_ip.len(), 2);
    }

    #[test]
    fn an_address_at_its_limit_claims_only_its_own_idle_connections() {
        let (clock, hand) = Clock::manual(WallMs(0));
        let slots = Slots::new(2, 1);
        let idle_from = |ip: [u8; 4]| {
            let slot = slots.take_free(ip.into()).unwrap();
            let activity = Activity::new(clock.clone());
            activity.request_answered(false);
            let claimed = slot.offer(&activity);
            hand.advance(IDLE_BEFORE_EVICTION);
            (slot, claimed)
        };
        let (_older, mut older_claimed) = idle_from([10, 0, 0, 1]);
        let (mut own, mut own_claimed) = idle_from([10, 0, 0, 2]);
        let mut taking = Box::pin(slots.take([10, 0, 0, 2].into()));
        assert!(taking.as_mut().now_or_never().is_none());
        own.grant(own_claimed.try_recv().unwrap());
        assert!(taking.as_mut().now_or_never().is_none(), "the slot is not free yet");
        drop(own);
        let _new = taking.now_or_never().unwrap().unwrap();
        assert!(older_claimed.try_recv().is_err());

        let mut taking = Box::pin(slots.take([10, 0, 0, 3].into()));
        assert!(taking.as_mut().now_or_never().is_none());
        drop(older_claimed.try_recv().unwrap());
        let refused = taking.now_or_never().unwrap().unwrap_err();
        assert_eq!(refused, Exceeded::Total(2), "the claim was declined");
    }

    #[test]
    fn refusals_have_bounded_slots_of_their_own() {
        let slots = Slots::new(1, 1);
        let held: Vec<_> = (0..=REFUSALS_MAX).map_while(|_| slots.take_for_refusal()).collect();
        assert!((1..=REFUSALS_MAX).contains(&held.len()));
        assert!(slots.take_free([10, 0, 0, 1].into()).is_ok());
        drop(held);
        assert!(slots.take_for_refusal().is_some());
    }
}
