//! The background work on an index, in short steps. One task of the store plans each step with
//! [`Index::next_step`], and then applies it in a transaction. All progress is in the table.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::form::{Cleared, Entry, Form, Head, Runs, Walks, end_of};
use super::{Index, IndexError, IndexResult, Moment, Table, TableMut};
use crate::id::NodeId;
use crate::key::{Bucket, ObjectKey};
use crate::limits::FEED_CLEARED_ROWS;
use crate::membership::cluster_view::ClusterView;
use crate::repair::transfer::Inventory;
use crate::requests::feed::message::Layout;
use crate::ring::PartitionSet;

/// The part of a feed that a store is to serve.
#[derive(Debug, Clone)]
pub struct Duty {
    pub layout: Layout,
    pub held: PartitionSet,
}

impl Duty {
    /// `None` if the bucket has no feed.
    pub fn of(
        view: &ClusterView,
        me: NodeId,
        inventory: &Inventory,
        bucket: &Bucket,
    ) -> Option<Self> {
        Some(Self {
            layout: Layout::of(view, bucket)?,
            held: inventory.confirmed(view, me, bucket),
        })
    }
}

#[derive(Debug, Clone)]
pub enum Step {
    /// For [`Index::apply`].
    Update(Update),
    /// The store calls [`Index::on_change`] for those of the next keys that the walk includes, and applies
    /// [`Walk::until`] in the same transaction.
    Walk(Walk),
}

#[derive(Debug, Clone)]
pub struct Update(Action);

#[derive(Debug, Clone)]
enum Action {
    Invalidate,
    Clear(Vec<Bytes>),
    /// Removes the last void rows, and may begin a new index.
    Reset(Option<Walks>),
    /// Does nothing if the revision has changed meanwhile.
    Save(Walks),
}

/// A pass over the keys of a bucket, in the order of their bytes.
#[derive(Debug, Clone)]
pub struct Walk(Walks);

impl Walk {
    /// The last key that it has passed; empty at the beginning.
    pub fn after(&self) -> &Bytes {
        &self.0.after
    }

    pub fn includes(&self, object: &ObjectKey) -> bool {
        self.0.walking.contains(self.0.walking.partitions().of(object.position()))
    }

    /// Notes that it has passed the key `last`, or with `None` all keys.
    pub fn until(self, last: Option<Bytes>) -> Update {
        let Self(mut walks) = self;
        if last.is_none() {
            let none = PartitionSet::empty(walks.walking.partitions());
            for partition in std::mem::replace(&mut walks.walking, none).iter() {
                walks.walked.insert(partition);
            }
        }
        Update(Action::Save(Walks { after: last.unwrap_or_default(), ..walks }))
    }
}

impl Walks {
    /// A first walk of all held partitions.
    fn begin(duty: &Duty, revision: u64) -> Self {
        Self {
            revision,
            owners: duty.layout.owners,
            is_lww: duty.layout.is_lww,
            walked: PartitionSet::empty(duty.held.partitions()),
            walking: duty.held.clone(),
            after: Bytes::new(),
        }
    }

    pub(super) fn are_for(&self, layout: Layout) -> bool {
        (self.owners, self.is_lww) == (layout.owners, layout.is_lww)
    }

    fn next_step(self, duty: &Duty) -> Option<Step> {
        let owners = duty.layout.owners;
        let next = if owners < self.owners || duty.layout.is_lww != self.is_lww {
            Self::begin(duty, self.revision)
        } else if owners > self.owners {
            Self { owners, ..self }
        } else if !self.walking.is_empty() {
            return Some(Step::Walk(Walk(self)));
        } else {
            let walking = duty.held.filtered(|partition| !self.walked.contains(partition));
            (!walking.is_empty()).then_some(Self { walking, after: Bytes::new(), ..self })?
        };
        Some(Step::Update(Update(Action::Save(next))))
    }
}

/// The buckets that have rows in `table`.
pub fn indexed_buckets<T: Table>(table: &T) -> Result<BTreeSet<Bucket>, T::Error> {
    let (mut buckets, mut after) = (BTreeSet::new(), Vec::new());
    while let Some((row, _)) = table.range(after, vec![u8::MAX], 1)?.pop() {
        let name = row.split(|byte| *byte == 0).next().unwrap_or_default();
        let bucket = std::str::from_utf8(name).ok().and_then(|name| name.parse().ok());
        after = bucket.as_ref().map_or_else(|| row.to_vec(), end_of);
        buckets.extend(bucket);
    }
    Ok(buckets)
}

impl<T: Table> Index<'_, T> {
    /// `None` if the index serves all of its `duty`, or has neither a duty nor rows.
    pub fn next_step(&self, duty: Option<&Duty>) -> IndexResult<Option<Step>, T> {
        let action = match (self.load::<Head>(&[])?, duty) {
            (Some(_), Some(duty)) => {
                return Ok(self.load::<Walks>(&[])?.ok_or(IndexError::Damaged)?.next_step(duty));
            }
            (Some(_), None) => Some(Action::Invalidate),
            (None, _) => self.next_clearing(duty)?,
        };
        Ok(action.map(|action| Step::Update(Update(action))))
    }

    fn next_clearing(&self, duty: Option<&Duty>) -> IndexResult<Option<Action>, T> {
        let (head, first) = (Head::key(self.bucket, &[]), Entry::key(self.bucket, &[]));
        let cleared = self.load::<Cleared>(&[]).ok().flatten();
        let after = cleared.map_or_else(|| first.clone(), |Cleared(row)| row.to_vec());
        let void = self.table.range(after, end_of(self.bucket), FEED_CLEARED_ROWS)?;
        if !void.is_empty() {
            return Ok(Some(Action::Clear(void.into_iter().map(|(row, _)| row).collect())));
        }
        let is_due = duty.is_some() || !self.table.range(head, first, 1)?.is_empty();
        Ok(is_due.then(|| Action::Reset(duty.map(|duty| Walks::begin(duty, 0)))))
    }
}

impl<T: TableMut> Index<'_, T> {
    pub fn apply(&mut self, Update(action): Update, now: Moment) -> IndexResult<(), T> {
        match action {
            Action::Invalidate => Ok(self.invalidate()?),
            Action::Clear(mut rows) => {
                rows.iter().try_for_each(|row| self.table.remove(row))?;
                self.save(&[], &Cleared(rows.pop().unwrap_or_default()))
            }
            Action::Reset(walks) => {
                self.erase::<Cleared>(&[])?;
                self.erase::<Runs>(&[])?;
                let Some(walks) = walks else { return self.erase::<Walks>(&[]) };
                self.save(&[], &walks)?;
                self.save(&[], &now.begin_run(0))
            }
            Action::Save(walks) => match self.walks()? {
                Some(stored) if stored.revision == walks.revision => self.revise(walks),
                _ => Ok(()),
            },
        }
    }

    /// Forgets the walks of partitions that `inventory` does not hold. That must be durable before the
    /// store holds another one.
    pub fn before_hold(&mut self, inventory: &Inventory) -> IndexResult<(), T> {
        let Some(walks) = self.walks()? else { return Ok(()) };
        let is_held = |partition| inventory.holds(partition, self.bucket);
        let (walked, walking) = (walks.walked.filtered(is_held), walks.walking.filtered(is_held));
        let held = Walks { walked, walking, ..walks.clone() };
        if held == walks { Ok(()) } else { self.revise(held) }
    }

    fn revise(&mut self, walks: Walks) -> IndexResult<(), T> {
        self.save(&[], &Walks { revision: walks.revision + 1, ..walks })
    }
}
