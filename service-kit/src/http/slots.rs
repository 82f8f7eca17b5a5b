//! Limits connections, in total and per address. A connection does not wait for a slot.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{REFUSALS_FILE_DIVISOR, REFUSALS_MAX};
use crate::process::file_limit;

/// Number of connections by address.
type PerIp = Arc<Mutex<HashMap<IpAddr, usize>>>;

/// The free slots for connections of a listener, in total and per address. Loopback is exempt from
/// the limit per address.
#[derive(Debug, Clone)]
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    max: usize,
    per_ip: PerIp,
    per_ip_max: usize,
    /// For connections that stay open only until they have their refusal.
    refusals: Arc<Semaphore>,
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
    _permit: OwnedSemaphorePermit,
    counted: Option<(IpAddr, PerIp)>,
}

impl Slots {
    pub(super) fn new(max: usize, per_ip_max: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS))),
            max,
            per_ip: Arc::default(),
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

    /// A slot for a connection from `ip`. A connection without one is refused.
    pub(super) fn take(&self, ip: IpAddr) -> Result<Slot, Exceeded> {
        let permit = Arc::clone(&self.free).try_acquire_owned();
        let permit = permit.map_err(|_| Exceeded::Total(self.max))?;
        if ip.to_canonical().is_loopback() {
            return Ok(Slot { _permit: permit, counted: None });
        }
        let mut counts = self.per_ip.lock();
        let count = counts.entry(ip).or_insert(0);
        if *count >= self.per_ip_max {
            return Err(Exceeded::PerAddress(self.per_ip_max));
        }
        *count += 1;
        Ok(Slot { _permit: permit, counted: Some((ip, Arc::clone(&self.per_ip))) })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Some((ip, counts)) = &self.counted else { return };
        let mut counts = counts.lock();
        if let Some(count) = counts.get_mut(ip) {
            *count -= 1;
            if *count == 0 {
                counts.remove(ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_bounded_in_all_and_per_address() {
        let slots = Slots::new(4, 2);
        let one: IpAddr = [10, 0, 0, 1].into();
        let two: IpAddr = [10, 0, 0, 2].into();
        let first = slots.take(one).unwrap();
        let _second = slots.take(one).unwrap();
        assert_eq!(slots.take(one).unwrap_err(), Exceeded::PerAddress(2));
        drop(first);
        let _third = slots.take(one).unwrap();
        let _fourth = slots.take(two).unwrap();
        let local = slots.take([127, 0, 0, 1].into()).unwrap();
        assert_eq!(slots.take(two).unwrap_err(), Exceeded::Total(4));
        drop(local);
        assert!(slots.take(two).is_ok());
        assert_eq!(slots.per_ip.lock().len(), 2);
    }

    #[test]
    fn refusals_have_bounded_slots_of_their_own() {
        let slots = Slots::new(1, 1);
        let held: Vec<_> = (0..=REFUSALS_MAX).map_while(|_| slots.take_for_refusal()).collect();
        assert!((1..=REFUSALS_MAX).contains(&held.len()));
        assert!(slots.take([10, 0, 0, 1].into()).is_ok());
        drop(held);
        assert!(slots.take_for_refusal().is_some());
    }
}
