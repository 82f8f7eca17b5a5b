//! Attributes violations to known issues. A violation counts as known only if the cause of that
//! issue was seen at a write of the same item. Nothing here influences the workload or the reference.

use std::collections::BTreeMap;

use dynamo_core::time::WallMs;
use dynamo_core::versions::crdt::stored::is_crdt;
use dynamo_core::versions::record::Record;

use super::reference::{Items, Operation, Removal, Response, Violation};
use super::shop::Kind;
use crate::checks::known::KnownIssue;

/// The items of one object that a known issue may have harmed.
#[derive(Debug, Default)]
pub(super) struct Causes {
    lost: BTreeMap<String, KnownIssue>,
    back: BTreeMap<String, KnownIssue>,
    /// The latest acknowledged expiry, and the items that it was set for and that were not removed.
    renewed: Option<(WallMs, Items)>,
}

/// The circumstances of a write.
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances<'a> {
    /// The record to which its coordinator applied it.
    pub(super) before: &'a Record,
    /// True if the clock of the object was ever truncated.
    pub(super) is_truncated: bool,
    /// True if the upgrade is not finalized, or the context is from before that.
    pub(super) is_first: bool,
}

impl Causes {
    /// Looks at a write.
    pub(super) fn observe(
        &mut self,
        kind: Kind,
        operation: &Operation,
        Circumstances { before, is_truncated, is_first }: Circumstances<'_>,
    ) {
        if operation.response == Response::NotApplied {
            return;
        }
        let had = kind.shown(before, operation.at).items;
        let mut received = had.clone();
        for expired in
            before.siblings().filter(|s| is_first && is_crdt(s) && !s.is_live(operation.at))
        {
            let alone = Record::new(before.clock().clone(), [expired.clone()]);
            let items = kind.shown(&alone, expired.stamp.wall()).items;
            received.extend(items.iter().cloned());
            self.lost.extend(items.into_iter().map(|item| (item, KnownIssue::MinorityEmptiesCart)));
        }
        if is_first && kind == Kind::Cart {
            self.observe_renewal(operation, &received);
        }
        if let Removal::Seen(seen) = &operation.removes
            && is_first
            && kind != Kind::Note
        {
            for item in seen {
                if !had.contains(item) {
                    self.back.insert(item.clone(), KnownIssue::RemoveAfterFailover);
                } else if is_truncated {
                    self.back.insert(item.clone(), KnownIssue::RemoveFromOldList);
                }
            }
        }
    }

    /// Looks for a renewal after the expiry, at a coordinator that has not `received` all that expired.
    fn observe_renewal(&mut self, operation: &Operation, received: &Items) {
        if let Some((expired_at, items)) = &mut self.renewed {
            if let Removal::Seen(seen) = &operation.removes {
                items.retain(|item| !seen.contains(item));
            }
            if *expired_at <= operation.at && operation.expires_at.is_some() {
                let missed = items.difference(received).cloned();
                self.back.extend(missed.map(|item| (item, KnownIssue::MissedItemsOutliveExpiry)));
            }
        }
        if let (Response::Acknowledged, Some(at)) = (operation.response, operation.expires_at) {
            self.renewed = Some((at, operation.returned.clone()));
        }
    }

    /// The known issue that has caused a violation.
    pub(super) fn of(&self, violation: &Violation) -> Option<KnownIssue> {
        match violation {
            Violation::Lost(item) => self.lost.get(item).copied(),
            Violation::Back(item) => self.back.get(item).copied(),
            Violation::Miscounted { .. } => None,
        }
    }
}
