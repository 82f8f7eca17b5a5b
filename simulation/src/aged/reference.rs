//! The reference for one object. It keeps every operation as its client saw it, and derives what a
//! read must show once all replicas are equal. It knows nothing of clocks, dots or replicas.
//!
//! Every write that adds something adds an *item* with a name that no other write uses: a member of
//! a set, one piece of a line in a cart, or a value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::time::WallMs;

use crate::regions::cluster::TOUCH_INTERVAL_S;

/// The names of items.
pub type Items = BTreeSet<String>;

/// What a read shows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shown {
    pub items: Items,
    /// Counters that are never removed.
    pub counts: BTreeMap<String, i64>,
}

/// The response to a write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Response {
    #[default]
    Acknowledged,
    /// The write may take effect at any time, or never.
    Unknown,
    NotApplied,
}

/// The items that a write removes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Removal {
    #[default]
    Nothing,
    /// Items that the client has read.
    Seen(Items),
    /// The items of all earlier writes: the last write wins.
    Earlier,
}

/// One write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Operation {
    pub at: WallMs,
    pub response: Response,
    pub adds: Option<String>,
    pub removes: Removal,
    /// The counters that it increments by one.
    pub increments: Vec<String>,
    /// The new expiry of the object. All writes of an object use the same time to live.
    pub expires_at: Option<WallMs>,
    /// The items in the response. The new expiry is promised for these.
    pub returned: Items,
}

/// A difference between a read and the reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// An acknowledged item is missing, although it was not removed and has not expired.
    Lost(String),
    /// An item is there that was removed, has expired, or was never stored.
    Back(String),
    /// A counter is not the sum of its increments.
    Miscounted { name: String, shown: i64, least: i64, most: i64 },
}

/// An item that may be there.
#[derive(Debug, Clone, Copy)]
struct Item {
    is_acknowledged: bool,
    /// True if a removal with an unknown outcome was meant for it.
    may_be_removed: bool,
    /// The time until which it is promised; `None` for ever.
    until: Option<WallMs>,
}

/// The reference for one object.
#[derive(Debug, Default)]
pub struct Reference {
    operations: Vec<Operation>,
    /// Any item that is not here must be absent.
    items: BTreeMap<String, Item>,
    /// The least and the greatest value of each counter.
    counts: BTreeMap<String, (i64, i64)>,
    /// The latest expiry that any write may have set.
    expires_at: Option<WallMs>,
}

impl Reference {
    /// Records a write. Writes come in the order of their times.
    pub fn record(&mut self, operation: Operation) {
        self.expire(operation.at);
        if operation.response != Response::NotApplied {
            self.apply(&operation, operation.response == Response::Acknowledged);
        }
        self.operations.push(operation);
    }

    fn apply(&mut self, operation: &Operation, is_acknowledged: bool) {
        self.items.retain(|name, item| {
            let is_meant = match &operation.removes {
                Removal::Nothing => false,
                Removal::Seen(seen) => seen.contains(name),
                Removal::Earlier => item.is_acknowledged,
            };
            item.may_be_removed |= is_meant;
            !(is_meant && is_acknowledged)
        });
        let until = operation.expires_at;
        if let Some(name) = &operation.adds {
            self.items.insert(name.clone(), Item { is_acknowledged, may_be_removed: false, until });
        }
        for name in &operation.increments {
            let (least, most) = self.counts.entry(name.clone()).or_default();
            (*least, *most) = (*least + i64::from(is_acknowledged), *most + 1);
        }
        self.expires_at = self.expires_at.max(until);
        for name in operation.returned.iter().filter(|_| is_acknowledged && until.is_some()) {
            self.items.entry(name.clone()).and_modify(|item| item.until = until);
        }
    }

    fn expire(&mut self, now: WallMs) {
        if self.expires_at.take_if(|at| *at <= now).is_some() {
            self.items.clear();
        }
    }

    /// True if a write has set an expiry that lies between `now` and `span` later.
    pub fn may_expire_within(&self, now: WallMs, span: Duration) -> bool {
        let expiries = self.operations.iter().rev().filter_map(|operation| operation.expires_at);
        // A skipped touch reports an earlier expiry than the writes before it may have set.
        let interval = Duration::from_secs(TOUCH_INTERVAL_S.into());
        expiries
            .take_while(|at| at.plus(interval) >= now)
            .any(|at| (now..=now.plus(span)).contains(&at))
    }

    /// The items that a read at `now` must show.
    pub fn promised(&self, now: WallMs) -> impl Iterator<Item = &String> {
        let is_promised = move |item: &Item| {
            item.is_acknowledged && !item.may_be_removed && item.until.is_none_or(|at| now < at)
        };
        self.items.iter().filter(move |(_, item)| is_promised(item)).map(|(name, _)| name)
    }

    /// Compares a read at `now` with the reference. Each violation is reported once: the reference
    /// then accepts what the read has shown.
    pub fn compare(&mut self, shown: &Shown, now: WallMs) -> Vec<Violation> {
        self.expire(now);
        let lost = self.promised(now).filter(|name| !shown.items.contains(*name));
        let back = shown.items.iter().filter(|name| !self.items.contains_key(*name));
        let (lost, back): (Items, Items) = (lost.cloned().collect(), back.cloned().collect());
        for name in lost.union(&back) {
            let either = Item { is_acknowledged: true, may_be_removed: true, until: None };
            self.items.insert(name.clone(), either);
        }
        let mut violations: Vec<Violation> = lost.into_iter().map(Violation::Lost).collect();
        violations.extend(back.into_iter().map(Violation::Back));
        for name in shown.counts.keys() {
            self.counts.entry(name.clone()).or_default();
        }
        for (name, range) in &mut self.counts {
            let ((least, most), shown) = (*range, shown.counts.get(name).copied().unwrap_or(0));
            if !(least..=most).contains(&shown) {
                violations.push(Violation::Miscounted { name: name.clone(), shown, least, most });
                *range = (shown, shown + most - least);
            }
        }
        violations
    }

    /// The operations since the one that added `item`, one per line.
    #[must_use]
    pub fn history_of(&self, item: &str) -> String {
        let since = self.operations.iter().skip_while(|op| op.adds.as_deref() != Some(item));
        since.map(|operation| format!("\n{operation:?}")).collect()
    }
}
