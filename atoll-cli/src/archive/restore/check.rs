//! Reads all that is to be restored before the first write, so that damage is known in advance.

use std::collections::BTreeMap;

use dynamo_core::limits::TREE_LEAF_BITS;
use dynamo_core::repair::merkle::{Leaf, TreeDigest, entry_digest};
use dynamo_core::versions::apply::merge::reconciled;
use dynamo_core::versions::record::digest::RecordDigest;
use futures_util::{StreamExt, TryStreamExt};

use super::Job;
use super::findings::Findings;
use crate::archive::repository::is_damage;
use crate::archive::source::{Entries, Source};
use crate::exit;
use crate::output::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    /// Some records are lost, and their keys are known.
    Records,
    /// Nothing of the part can be used.
    All,
}

/// What is known about a backup after the check.
#[derive(Default)]
pub(super) struct Checked {
    /// The sum of each leaf, over all buckets.
    pub(super) sums: Vec<TreeDigest>,
    pub(super) damage: BTreeMap<usize, Damage>,
    /// The selected objects whose records are lost.
    pub(super) lost: Findings,
    /// The records of all buckets in the parts that cannot be used.
    pub(super) unnamed: u64,
    has_values: bool,
}

impl Checked {
    /// The entries of a part, of all buckets; `None` if it cannot be used.
    pub(super) fn entries<'a>(&self, source: &'a Source, part: usize) -> Option<Entries<'a>> {
        match self.damage.get(&part) {
            None => Some(source.records(part).map_ok(|(key, it)| (key, Some(it))).boxed_local()),
            Some(Damage::Records) => Some(source.salvaged(part)),
            Some(Damage::All) => None,
        }
    }
}

impl Job<'_> {
    pub(super) async fn check(&self) -> Result<Checked, Failure> {
        let sums = vec![TreeDigest::default(); 1 << TREE_LEAF_BITS];
        let mut checked = Checked { sums, ..Checked::default() };
        let progress =
            self.output.progress(Some(self.parts.len() as u64), "checking {bar:30} {eta}");
        for part in self.parts.clone() {
            while let Err(failure) = self.check_part(part, &mut checked).await {
                if !is_damage(&failure) {
                    return Err(failure);
                }
                if !self.options.skip_damaged {
                    let advice = "nothing was changed. --skip-damaged restores the rest";
                    return Err(Failure {
                        message: format!("{}; {advice}", failure.message),
                        ..failure
                    });
                }
                progress.suspend(|| self.output.note(&failure.message));
                let has_keys = match self.source.salvaged(part).try_for_each(async |_| Ok(())).await
                {
                    Err(failure) if !is_damage(&failure) => return Err(failure),
                    read => read.is_ok() && !checked.damage.contains_key(&part),
                };
                checked.damage.insert(part, if has_keys { Damage::Records } else { Damage::All });
                checked.unnamed += if has_keys { 0 } else { self.source.records_in(part) };
            }
            progress.inc(1);
        }
        progress.finish_and_clear();
        // A wrong name or the wrong backup must not empty a bucket.
        let Some(bucket) = self.options.bucket.as_ref().filter(|_| !checked.has_values) else {
            return Ok(checked);
        };
        // These delete only keys that were written in the span, or that the operator has listed.
        let is_limited =
            self.options.undoes() || (self.options.keys.is_some() && self.options.deletes());
        if is_limited && self.has_objects(bucket.as_str()).await? {
            return Ok(checked);
        }
        let (id, what) = (&self.source.summary.id, self.options.describe(bucket));
        if self.options.undoes() {
            let message = format!(
                "neither backup {id} nor the cluster has an object for {what}; nothing was changed. \
                 Check the name with `atoll bucket list`"
            );
            return Err(Failure::new(exit::NOT_FOUND, message));
        }
        let message = format!(
            "backup {id} has no live object for {what}; nothing was changed. Check the name \
             (a prefix has no wildcards), or choose an earlier backup with --backup or --before"
        );
        Err(Failure::new(exit::NOT_FOUND, message))
    }

    /// After damage the sums of the part are wrong. That only makes a rollback compare its keys.
    async fn check_part(&self, part: usize, checked: &mut Checked) -> Result<(), Failure> {
        let Some(mut entries) = checked.entries(self.source, part) else { return Ok(()) };
        while let Some((object, record)) = entries.try_next().await? {
            let is_selected = self.selects(&object);
            if is_selected {
                self.options.found(&object);
            }
            let Some(record) = record else {
                if is_selected {
                    checked.lost.add("damaged", &object, Some(self.output))?;
                }
                continue;
            };
            if self.options.reverts() {
                let sum = &mut checked.sums[usize::from(Leaf::of(object.position()).0)];
                let digest = entry_digest(&object.storage_key(), RecordDigest::of(&record));
                sum.0 = sum.0.wrapping_add(digest);
            }
            if is_selected && !checked.has_values {
                let rule = self.source.buckets.props(object.bucket().as_str()).reconciliation;
                checked.has_values = !reconciled(record, rule).is_deleted(self.saved_at());
            }
        }
        Ok(())
    }
}
