//! A budget for extra work, such as hedges. Extra work helps while few requests cause it. If all
//! did, it would multiply the load of a cluster that is short of capacity already.

use std::time::Duration;

use crate::time::Mono;

/// The size of a [`Budget`].
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    /// Units that may be spent at once after a long time without any.
    pub burst: u32,
    /// Requests that earn one unit.
    pub requests_per_unit: u32,
    /// Units that are earned each second without any traffic.
    pub per_s: u32,
}

/// A token bucket that fills with requests and with time. It begins full.
#[derive(Debug)]
pub struct Budget {
    allowance: Allowance,
    /// Spent tokens. A request earns one, and a unit costs [`Allowance::requests_per_unit`].
    debt: u32,
    refilled: Mono,
}

impl Budget {
    pub const fn new(allowance: Allowance) -> Self {
        Self { allowance, debt: 0, refilled: Mono(0) }
    }

    /// Counts a request.
    pub fn earn(&mut self) {
        self.debt = self.debt.saturating_sub(1);
    }

    /// Takes one unit out of the budget; false if the budget is empty.
    pub fn spend(&mut self, now: Mono) -> bool {
        let Allowance { burst, requests_per_unit: cost, per_s } = self.allowance;
        let interval = Duration::from_secs(1) / (per_s * cost);
        let earned = now.since(self.refilled).as_nanos() / interval.as_nanos();
        if earned > 0 {
            self.debt = self.debt.saturating_sub(u32::try_from(earned).unwrap_or(u32::MAX));
            self.refilled = now;
        }
        let has_room = self.debt + cost <= burst * cost;
        self.debt += if has_room { cost } else { 0 };
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spending_is_limited_by_burst_traffic_and_time() {
        let mut budget = Budget::new(Allowance { burst: 30, requests_per_unit: 20, per_s: 10 });
        let drain = |budget: &mut Budget, s: u64| {
            (0..).take_while(|_| budget.spend(Mono(s * 1_000_000))).count()
        };
        assert_eq!(drain(&mut budget, 1), 30);
        (0..100).for_each(|_| budget.earn());
        assert_eq!(drain(&mut budget, 1), 5);
        assert_eq!(drain(&mut budget, 2), 10);
        assert_eq!(drain(&mut budget, 1_000_000_000), 30);
    }
}
