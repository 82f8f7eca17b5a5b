//! The questions of a restore.
//!
//! Invariant: without consent, a restore overwrites no object, and brings back no value that the
//! cluster may have deleted. `--yes` gives it, and for a merge so does naming one key.

use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::ClusterView;

use super::forgotten::Forgotten;
use super::merge::count_unverified;
use super::{Job, rollback, with_age};
use crate::archive::failed;
use crate::cmd::confirm::{can_ask, is_agreed};
use crate::exit;
use crate::human::counted;
use crate::output::{Failure, complain};

impl Job<'_> {
    /// True if the backup is of this cluster, or the selected objects may be in a linked region.
    pub(super) fn is_related(&self, view: &ClusterView) -> bool {
        let is_local = self.options.bucket.as_ref().is_some_and(|bucket| {
            self.source.buckets.is_local(bucket.as_str()) || self.target.is_local(bucket.as_str())
        });
        self.source.summary.cluster == view.cluster()
            || (view.links().next().is_some() && !is_local)
    }

    /// Refuses to overwrite objects with the backup of another cluster, unless it is named.
    pub(super) async fn check_origin(
        &self,
        bucket: &Bucket,
        view: &ClusterView,
    ) -> Result<(), Failure> {
        let (options, backup) = (self.options, &self.source.summary);
        let (what, id) = (options.describe(bucket), &backup.id);
        if options.reverts() && backup.cluster != view.cluster() && !options.source.is_explicit() {
            let why = format!("backup {id} is of another cluster, {}", backup.cluster);
            if self.has_objects(bucket.as_str()).await? {
                let message = format!("{why}; to overwrite {what} with it, pass --backup {id}");
                return Err(Failure::new(exit::USAGE, message));
            }
            complain(why);
        }
        Ok(())
    }

    /// Asks before an undo, a rollback, a revival, or a copy into a bucket that has objects. Only a new
    /// cluster is filled without a question.
    pub(super) async fn confirm_rewrite(
        &self,
        from: &Bucket,
        view: &ClusterView,
    ) -> Result<(), Failure> {
        let (options, backup) = (self.options, with_age(&self.source.summary, &self.clock));
        let bucket = options.into.as_ref().unwrap_or(from);
        let what = options.describe(bucket);
        let action = if options.yes || options.dry_run {
            return Ok(());
        } else if let Some(span) = &self.span {
            format!(
                "undo all writes to {what}, good ones too, {}",
                span.describe(&backup, &self.clock)
            )
        } else if options.only_revives() {
            format!("make the expired objects of {what} valid again, from {backup}")
        } else if self.has_objects(bucket.as_str()).await? {
            let also = if options.deletes() { ", and delete the keys that it lacks" } else { "" };
            format!("overwrite {what} with {backup}{also}")
        } else if bucket == from
            && (self.is_related(view) || Forgotten::new(self, view).await.is_possible().await)
        {
            format!("bring back the deleted objects of {what}, from {backup}")
        } else {
            return Ok(());
        };
        ask(&format!("{action}: {}", rollback::forecast(self, from, view).await?))
    }

    /// Asks if a merge would bring back values that may have been deleted. Returns true if it may.
    pub(super) async fn confirm_merge(&self, view: &ClusterView) -> Result<bool, Failure> {
        let options = self.options;
        if options.yes || options.dry_run || options.key.is_some() {
            return Ok(true);
        }
        let forgotten = Forgotten::new(self, view).await;
        if !forgotten.is_possible().await {
            return Ok(false);
        }
        let objects = match count_unverified(self, &forgotten).await {
            Ok(0) => return Ok(false),
            Ok(count) => counted(count, "object"),
            // A cluster that has lost disks may take writes where it cannot be read.
            Err(_) => "any objects".to_owned(),
        };
        let id = &self.source.summary.id;
        self.output.note(
            "the cluster may have removed the tombstones of deletes that came after this backup; \
             --partition, --bucket, --prefix and --key restore only a part of it",
        );
        ask(&format!("bring back {objects} that may have been deleted since backup {id}"))?;
        Ok(true)
    }
}

fn ask(action: &str) -> Result<(), Failure> {
    if !can_ask() {
        let message = format!("this would {action}; confirm with --yes, or see --dry-run");
        return Err(Failure::new(exit::USAGE, message));
    }
    if is_agreed(&format!("{action}?"))? { Ok(()) } else { Err(failed("nothing was restored")) }
}
