//! Selects the objects of a *revival*: a rollback of only those that have expired since the backup.

use crate::time::WallMs;
use crate::versions::apply::delete_wins::REAPER;
use crate::versions::apply::merge::reconciled;
use crate::versions::crdt::stored::{is_crdt, joined};
use crate::versions::record::{Record, Sibling};

use super::rollback::Rollback;

/// What has become of an object since its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It had no value in the backup.
    NotSaved,
    Live,
    /// It was deleted, got other content, or an earlier expiry.
    Changed,
    /// It has expired with the saved content.
    Expired,
    /// Its saved expiry has passed, and its record is gone. It may have been changed or deleted first.
    Reaped,
}

impl Fate {
    pub fn is_revived(self) -> bool {
        matches!(self, Self::Expired | Self::Reaped)
    }
}

impl Rollback {
    /// The arguments are those of [`Self::step`]. `present` must have every acknowledged write.
    pub fn fate(&self, present: &Record, saved: &Record, now: WallMs) -> Fate {
        let present = reconciled(present.clone(), self.rule);
        let saved = reconciled(saved.clone(), self.saved_rule);
        if saved.visible(self.saved_at).is_empty() {
            Fate::NotSaved
        } else if !present.visible(now).is_empty() {
            Fate::Live
        } else if !saved.visible(now).is_empty() {
            Fate::Changed
        } else if present.siblings().all(|version| version.dot.actor.node == REAPER) {
            Fate::Reaped
        } else if has_same_crdt(&present, &saved)
            && has_same_values(&present, &saved, self.saved_at)
        {
            Fate::Expired
        } else {
            Fate::Changed
        }
    }
}

fn has_same_crdt(present: &Record, saved: &Record) -> bool {
    match (joined(present), joined(saved)) {
        (Some(present), Some(saved)) => {
            (present.kind(), present.to_change()) == (saved.kind(), saved.to_change())
                && present.expires_at() >= saved.expires_at()
        }
        (present, saved) => present.is_none() && saved.is_none(),
    }
}

/// True if the plain versions are the saved ones, or renewals of them.
fn has_same_values(present: &Record, saved: &Record, saved_at: WallMs) -> bool {
    let renews = |new: &Sibling, old: &Sibling| {
        new.content.is_same_object(&old.content) && present.expiry_of(new) >= saved.expiry_of(old)
    };
    let values = Vec::from_iter(saved.visible(saved_at).into_iter().filter(|it| !is_crdt(it)));
    let shown = || present.siblings().filter(|it| !is_crdt(it) && !present.is_stale_touch(it));
    let mut later = shown().filter(|it| saved.sibling(&it.dot).is_none());
    later.all(|new| values.iter().any(|old| renews(new, old)))
        && values.iter().all(|old| shown().any(|new| renews(new, old)))
}
