//! Returns objects to their state in a backup by ordinary writes, each with the context of a read.
//! So they supersede what is there, and replicate like any write, also to other regions.
//!
//! Invariant: an object is written only if it differs, and a CRDT is created only on an absent key,
//! as an initial value. So a repeated rollback counts nothing twice.

use std::cell::RefCell;
use std::time::{Duration, Instant, SystemTime};

use atoll_client::{Bucket, BucketProps, Context, Error, Put, Siblings};
use bytes::Bytes;
use dynamo_core::key::{Bucket as BucketName, ObjectKey};
use dynamo_core::repair::survey::restore::{has_expired, rollback_quorum, saved_versions};
use dynamo_core::versions::record::Record;
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use serde::Serialize;
use serde_json::json;
use tokio::sync::Mutex;

use super::saved_keys::SavedKeys;
use super::{Job, now};
use crate::archive::{HINTS_WAIT_S, POLL, failed, undelivered_hints};
use crate::exit;
use crate::load::exported::{NO_TYPE, check_new_state};
use crate::load::object::Object;
use crate::output::{Done, Failure, complain};
use crate::patience::patiently;
use crate::text::Key;

/// Objects in flight for each unit of `--concurrency`. Their writes share commits.
const OBJECTS_AT_ONCE: usize = 8;

/// Attempts for an object that applications change at the same time.
const CONFLICTS_MAX: u32 = 8;

/// Expiries that differ by less are equal. A write states a time to live in whole seconds.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(5);

/// The time to live of an object without an expiry, in a bucket where every write gets one.
const PERMANENT: Duration = Duration::from_secs(request_router::limits::TTL_S_MAX);

/// Time to wait for rebalancing. Restoring the `n` of a deleted bucket starts a short one.
const REBALANCING_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Serialize)]
struct Counts {
    restored: u64,
    deleted: u64,
    identical: u64,
    expired: u64,
    failed: u64,
}

struct Rollback<'a> {
    job: &'a Job<'a>,
    from: &'a BucketName,
    bucket: Bucket,
    props: BucketProps,
    /// The replicas that each read waits for.
    quorum: u8,
    counts: RefCell<Counts>,
    progress: ProgressBar,
}

/// Also deletes the keys that are not `saved`, if these are given.
pub(super) async fn run(job: &Job<'_>, from: &BucketName, saved: Option<SavedKeys>) -> Done {
    let into = job.options.into.as_ref().unwrap_or(from).as_str();
    let (bucket, props) = (job.client.bucket(into), job.target.props(into));
    let progress = job.output.progress(None, "{spinner} {pos} objects {elapsed}");
    let hosts = if job.options.rollback { settled_hosts(job).await } else { None };
    let (quorum, counts) = (rollback_quorum(props, hosts), RefCell::default());
    let rollback = Rollback { job, from, bucket, props, quorum, counts, progress };
    rollback.check_permissions(saved.is_some()).await?;
    if !job.options.dry_run {
        match patiently(|| async { job.client.cluster().audit_rollback(into).await }).await {
            // Releases before 0.4.0 lack the route.
            Err(error) if status(&error) != 404 => return Err(error.into()),
            _ => {}
        }
    }
    let done = async {
        let records = stream::iter(job.parts.clone()).flat_map(|part| job.records(part));
        records.try_for_each_concurrent(rollback.width(), |it| rollback.restore(it)).await?;
        match saved {
            Some(saved) => rollback.delete_others(saved).await,
            None => Ok(()),
        }
    };
    done.await.map_err(|failure| Failure {
        message: format!("{}; the restore is incomplete: run it again", failure.message),
        ..failure
    })?;
    rollback.progress.finish_and_clear();
    let counts = rollback.counts.take();
    let Counts { restored, deleted, identical, expired, failed } = counts;
    let text = format!(
        "{into}: {restored} restored, {deleted} deleted, {identical} identical, {expired} expired, \
         {failed} failed"
    );
    job.report(json!(counts), &text)?;
    if restored + deleted + failed == 0 {
        job.output.note("nothing differs from this backup; --before selects an earlier one");
    }
    let is_unconfirmed = job.options.rollback && hosts.is_none();
    if is_unconfirmed {
        complain(
            "the result may be incomplete: later writes can still arrive from hints, unreachable \
             hosts or regions, or rebalancing. Run this again when `atoll health --strict` and \
             `atoll hints --wait` succeed",
        );
    }
    Ok(match failed {
        0 if is_unconfirmed => exit::UNAVAILABLE,
        0 => exit::OK,
        _ => exit::FAILURE,
    })
}

/// The number of hosts, if every earlier write is on a replica that responds. Waits a while for that.
async fn settled_hosts(job: &Job<'_>) -> Option<usize> {
    let (cluster, began) = (job.client.cluster(), Instant::now());
    undelivered_hints(&cluster, HINTS_WAIT_S).await.filter(|hints| *hints == 0)?;
    let mut health = patiently(|| cluster.health()).await.ok()?;
    if health.pending_moves > 0 {
        job.output.note("waiting for rebalancing");
    }
    while health.pending_moves > 0 && began.elapsed() < REBALANCING_WAIT {
        tokio::time::sleep(POLL).await;
        health = patiently(|| cluster.health()).await.ok()?;
    }
    // A cluster with fewer hosts than replicas is never healthy.
    let is_settled = health.status == "healthy"
        || (health.nodes_reachable == health.nodes
            && health.pending_moves == 0
            && !health.more.contains_key("region_warnings"));
    usize::try_from(health.nodes).ok().filter(|_| is_settled)
}

fn status(error: &Error) -> u16 {
    error.problem().map_or(0, |problem| problem.status)
}

impl Rollback<'_> {
    fn width(&self) -> usize {
        usize::from(self.job.options.concurrency) * OBJECTS_AT_ONCE
    }

    /// An API key that may delete but not write would only destroy CRDTs. The probes have a
    /// condition that does not hold.
    async fn check_permissions(&self, lists: bool) -> Result<(), Error> {
        if lists {
            patiently(|| async { self.bucket.keys().page_size(1).next().await }).await?;
        }
        if self.job.options.dry_run {
            return Ok(());
        }
        let key = uuid::Uuid::new_v4().to_string();
        for probe in [self.bucket.put(&key, ""), self.bucket.delete(&key)] {
            match probe.if_exists().await {
                Err(error) if matches!(status(&error), 401 | 403) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn restore(&self, (object, record): (ObjectKey, Record)) -> Result<(), Failure> {
        let (now, key) = (now(), object.key());
        let is_expired = has_expired(&record, now);
        let now = if is_expired { self.job.saved_at() } else { now };
        let rules = [self.job.source.buckets.props(self.from.as_str()), self.props];
        let versions = saved_versions(record, rules.map(|props| props.reconciliation), now);
        let time = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let versions = versions.into_iter().map(|(view, value)| Object {
            key: key.clone(),
            value,
            is_change: view.kind.is_some(),
            content_type: view.content_type,
            meta: view.meta.into_iter().collect(),
            expires_at: view.expires_at.map(|at| time(at.0)),
        });
        let mut versions: Vec<Object> = versions.collect();
        let exists = self.keep_renewal(key, &mut versions, is_expired).await?;
        if is_expired && !exists {
            self.counts.borrow_mut().expired += 1;
            return Ok(());
        }
        if versions.is_empty() { Ok(()) } else { self.settle(key, &versions).await }
    }

    /// Extends expiring versions to the current expiry of their key, so that a rollback does not
    /// end a cart or session that is in use. True if they expire, and the key exists.
    async fn keep_renewal(
        &self,
        key: &Bytes,
        versions: &mut [Object],
        is_expired: bool,
    ) -> Result<bool, Error> {
        let expiries: Option<Vec<_>> = versions.iter().map(|version| version.expires_at).collect();
        let Some(saved) = expiries.into_iter().flatten().max() else { return Ok(false) };
        let get = || async { self.bucket.get(key).r(self.quorum).notfound_ok(false).await };
        let present = patiently(get).await?.versions;
        let expiry = (0..present.len()).filter_map(|at| present.expiry(at)).max();
        if is_expired || expiry > Some(saved + EXPIRY_TOLERANCE) {
            versions.iter_mut().for_each(|version| version.expires_at = expiry);
        }
        Ok(!present.is_empty())
    }

    async fn delete_others(&self, mut saved: SavedKeys) -> Result<(), Failure> {
        let mut keys = self.bucket.keys().r(self.quorum);
        if let Some(prefix) = &self.job.options.prefix {
            keys = keys.prefix(prefix);
        }
        let keys = &Mutex::new(keys);
        let others = stream::try_unfold(&mut saved, |saved| async move {
            while let Some(key) = patiently(|| async { keys.lock().await.next().await }).await? {
                let object = ObjectKey::new(self.from.clone(), key.clone()).map_err(failed)?;
                if !saved.contains(&object)? {
                    return Ok(Some((key, saved)));
                }
            }
            Ok(None)
        });
        others.try_for_each_concurrent(self.width(), async |key| self.settle(&key, &[]).await).await
    }

    /// Gives a key these versions, and counts the result. A refusal of this object alone does not
    /// stop the others.
    async fn settle(&self, key: &Bytes, versions: &[Object]) -> Result<(), Failure> {
        let mut attempt = 1;
        let result = loop {
            match patiently(|| self.write(key, versions)).await {
                Err(e) if matches!(status(&e), 409 | 412) && attempt < CONFLICTS_MAX => {
                    attempt += 1
                }
                result => break result,
            }
        };
        self.progress.inc(1);
        let (counts, key) = (&mut *self.counts.borrow_mut(), Key(key.clone()));
        let (count, verb) = match result {
            Ok(true) if versions.is_empty() => (&mut counts.deleted, Some("delete")),
            Ok(true) => (&mut counts.restored, Some("restore")),
            Ok(false) => (&mut counts.identical, None),
            Err(e) if matches!(exit::of(&e), exit::USAGE | exit::CONFLICT) || status(&e) == 413 => {
                self.progress.suspend(|| complain(format!("{key} was not restored: {e}")));
                (&mut counts.failed, None)
            }
            Err(error) => return Err(error.into()),
        };
        *count += 1;
        let output = self.job.output;
        if let Some(verb) = verb.filter(|_| self.job.options.dry_run && !output.is_json()) {
            self.progress.suspend(|| output.line(format!("{verb} {key}")))?;
        }
        Ok(())
    }

    /// False if the key has these versions already.
    async fn write(&self, key: &Bytes, versions: &[Object]) -> Result<bool, Error> {
        let get = self.bucket.get(key).as_change().r(self.quorum).notfound_ok(false);
        // A fallback host does not have the versions of the replica that it replaces.
        let present = get.pr(self.quorum).await?;
        let is_present = |version| self.is_among(version, &present.versions);
        if versions.len() == present.versions.len() && versions.iter().all(is_present) {
            return Ok(false);
        }
        let (crdt, plain): (Vec<_>, Vec<_>) = versions.iter().partition(|it| it.is_change);
        for crdt in &crdt {
            // Merges can take a CRDT beyond what a write accepts. That must show before the delete.
            let checked = (*crdt).clone().check(self.bucket.name()).map_err(|e| e.to_string());
            checked
                .and_then(|crdt| check_new_state(&crdt.value))
                .map_err(|reason| Error::Parameter { name: "value".to_owned(), reason })?;
        }
        if self.job.options.dry_run {
            return Ok(true);
        }
        let (mut context, mut exists) = (present.context, !present.versions.is_empty());
        for version in crdt.iter().filter(|_| exists) {
            // This fails its condition, unless a limit of the router refuses it first.
            match self.put(version, None).await {
                Err(error) if !matches!(status(&error), 409 | 412) => return Err(error),
                _ => {}
            }
        }
        if let (None, [_], [first, ..]) = (&context, &crdt[..], &plain[..]) {
            // A plain value becomes the sibling of a CRDT only with a context from before that.
            (context, exists) = (self.put(first, None).await?.context, true);
        }
        if exists && (plain.is_empty() || !crdt.is_empty()) {
            self.bucket.delete(key).context(context.clone()).await?;
        }
        for version in crdt {
            self.put(version, None).await?;
        }
        for version in plain {
            self.put(version, context.clone()).await?;
        }
        Ok(true)
    }

    fn put(&self, version: &Object, context: Option<Context>) -> Put {
        let put = version.put(&self.bucket).context(context);
        // The time to live of a bucket overrides an expiry, but not the time to live of a put.
        match version.time_left(SystemTime::now()) {
            Some(left) if version.is_change || self.props.ttl_s > 0 => put.ttl(left),
            None if self.props.ttl_s > 0 => put.ttl(PERMANENT),
            _ => put,
        }
    }

    fn is_among(&self, saved: &Object, present: &Siblings) -> bool {
        present.iter().enumerate().any(|(at, version)| {
            let types = [&saved.content_type, &version.content_type];
            let [one, other] = types.map(|name| name.as_deref().unwrap_or(NO_TYPE));
            let expires_alike = match (saved.expires_at, present.expiry(at)) {
                (Some(a), Some(b)) => a.max(b) < a.min(b) + EXPIRY_TOLERANCE,
                (None, Some(at)) => self.props.ttl_s > 0 && at > SystemTime::now() + PERMANENT / 2,
                (saved, None) => saved.is_none(),
            };
            (&saved.value, &saved.meta, one) == (&version.value, &version.meta, other)
                && saved.is_change == present.kind(at).is_some()
                && expires_alike
        })
    }
}
