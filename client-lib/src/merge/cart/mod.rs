//! A shopping cart in which deleted items stay deleted: an observed-remove map, stored as JSON.
//!
//! Every add is an event with a unique name (actor, number). A cart remembers the events that it
//! has seen and, for each item, those that are still in force. Merging keeps an event if both sides
//! have it in force. It also keeps an event that one side has in force and the other has never
//! seen. So removing an item removes the adds that the remover had seen, even from siblings that
//! still show them. A concurrent add, which the remover had not seen, stays: a customer's click is
//! never lost (add wins).
//!
//! Size: one entry per add in force, and about thirty bytes per actor that ever edited the cart.
//! Keep one [`CartActor`] per process, not one per request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

use super::seen::Seen;
use crate::error::Error;
use crate::kv::update::Update;
use crate::kv::version::Siblings;

/// Version of the JSON form.
const FORMAT: u32 = 1;

/// An editor of carts. It has a unique name and never uses a number twice. Make one per process and
/// share it.
#[derive(Debug)]
pub struct CartActor {
    name: String,
    next: AtomicU64,
}

impl Default for CartActor {
    fn default() -> Self {
        Self::new()
    }
}

impl CartActor {
    /// An actor with a fresh random name.
    #[must_use]
    pub fn new() -> Self {
        let name = uuid::Uuid::new_v4().simple().to_string().split_off(16);
        Self { name, next: AtomicU64::new(1) }
    }

    /// The number of the actor's next event. It is above all its earlier ones.
    fn mint(&self, at_least: u64) -> u64 {
        self.next.fetch_max(at_least, Ordering::Relaxed);
        self.next.fetch_add(1, Ordering::Relaxed)
    }
}

/// An add that is in force: actor, number, quantity.
type Add = (String, u64, u64);

/// Items and their quantities, merged by the client.
///
/// Superseded by [`Change`](crate::Change). It remains for carts that are stored in this format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cart {
    cart: u32,
    seen: Seen,
    items: BTreeMap<String, BTreeSet<Add>>,
}

impl Default for Cart {
    fn default() -> Self {
        Self { cart: FORMAT, seen: Seen::default(), items: BTreeMap::new() }
    }
}

impl Cart {
    /// The merged cart of all `versions`. Empty if there is none.
    ///
    /// Fails with [`Error::Merge`] if a version is not a cart in a format that this build knows.
    pub fn of(versions: &Siblings) -> Result<Self, Error> {
        let mut merged = Self::default();
        for version in versions {
            let mut cart: Self = version.json()?;
            if cart.cart != FORMAT {
                return Err(Error::Merge(format!("cart format {} is not known", cart.cart)));
            }
            cart.seen = std::mem::take(&mut cart.seen).normalized();
            merged.merge(&cart);
        }
        Ok(merged)
    }

    /// Adds `quantity` of `item` to the present quantity. Concurrent adds add up. Zero does
    /// nothing.
    pub fn add(&mut self, actor: &CartActor, item: &str, quantity: u64) {
        if quantity == 0 {
            return;
        }
        let number = actor.mint(self.seen.highest(&actor.name) + 1);
        self.seen.insert(&actor.name, number);
        let adds = self.items.entry(item.to_owned()).or_default();
        adds.insert((actor.name.clone(), number, quantity));
    }

    /// Sets the quantity of `item`, in place of the quantity that this cart shows. A concurrent add
    /// is added to it. Zero removes the item.
    pub fn set(&mut self, actor: &CartActor, item: &str, quantity: u64) {
        self.remove(item);
        self.add(actor, item, quantity);
    }

    /// Removes `item` as far as this cart shows it. True if it was there.
    pub fn remove(&mut self, item: &str) -> bool {
        self.items.remove(item).is_some()
    }

    /// Items and quantities, sorted by item.
    pub fn items(&self) -> impl Iterator<Item = (&str, u64)> {
        self.items.iter().map(|(item, adds)| {
            let quantity = adds.iter().fold(0u64, |sum, (_, _, count)| sum.saturating_add(*count));
            (item.as_str(), quantity)
        })
    }

    /// The quantity of `item`.
    #[must_use]
    pub fn quantity(&self, item: &str) -> u64 {
        self.items().find(|(name, _)| *name == item).map_or(0, |(_, quantity)| quantity)
    }

    /// Merges another cart into this one. The merge is a join, so order and repetition do not
    /// matter.
    pub fn merge(&mut self, other: &Self) {
        let names: BTreeSet<String> =
            self.items.keys().chain(other.items.keys()).cloned().collect();
        let none = BTreeSet::new();
        let mut items = BTreeMap::new();
        for item in names {
            let own = self.items.get(&item).unwrap_or(&none);
            let their = other.items.get(&item).unwrap_or(&none);
            let kept = |adds: &BTreeSet<Add>, there: &BTreeSet<Add>, seen: &Seen| {
                adds.iter()
                    .filter(|add| there.contains(*add) || !seen.contains(&add.0, add.1))
                    .cloned()
                    .collect::<BTreeSet<Add>>()
            };
            let mut adds = kept(own, their, &other.seen);
            adds.extend(kept(their, own, &self.seen));
            if !adds.is_empty() {
                items.insert(item, adds);
            }
        }
        self.items = items;
        self.seen.merge(&other.seen);
    }

    /// The cart in the form that an [`update`](crate::Bucket::update) writes.
    ///
    /// Fails with [`Error::Merge`], in theory only: a cart can always be written as JSON.
    pub fn into_update(self) -> Result<Update, Error> {
        Update::json(&self)
    }
}

#[cfg(test)]
mod tests;
