//! Stores the lines of some keys, one batch after the other.
//!
//! Invariants: all lines with the same key use the same lane. A line is sent only after the
//! previous write of its key has completed. Each put has a random idempotency key, so separate runs
//! are never deduplicated against each other.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::SystemTime;

use atoll_client::{
    Bucket, BucketProps, Client, Context, Error, Outcome, Put, PutResult, Reconciliation,
};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use super::args::Options;
use super::object::{KeyHash, Object};
use super::repeat::put_all;
use super::report::Counts;
use super::source::Entry;
use crate::reading::BatchReader;

/// A lane has the contexts of at least this many of its last puts, and at most twice as many. Older
/// puts have had the time to reach all replicas.
const RECENT_PUTS: usize = 4096;

/// States that a lane makes at the same time. Each takes requests of its own.
const STATES_AT_ONCE: usize = 16;

/// Shared by all lanes of one command.
pub(super) struct Job {
    pub(super) client: Client,
    pub(super) bucket: Bucket,
    /// `None` if the cluster does not report them. Then any of them may be set.
    pub(super) props: Option<BucketProps>,
    /// True for an import into a session bucket without `--replace`. It stores only the keys that the
    /// bucket does not know, so it undoes no logout or save.
    pub(super) only_new: bool,
    pub(super) reader: BatchReader,
    pub(super) options: Options,
    /// For `import --replace`: the keys whose former versions are gone. Further lines of such a key
    /// are concurrent versions, wherever they are in the file.
    pub(super) replaced: Option<Mutex<HashSet<KeyHash>>>,
    pub(super) counts: Mutex<Counts>,
}

impl Job {
    /// True if a line supersedes the line of its key before it.
    fn is_last_line_wins(&self) -> bool {
        self.props.is_some_and(|props| props.reconciliation == Reconciliation::Lww)
            || (self.options.replace && self.replaced.is_none())
    }

    /// True if a line must supersede the versions that its key has now.
    async fn must_replace(&self, hash: KeyHash) -> bool {
        match &self.replaced {
            Some(replaced) => !replaced.lock().await.contains(&hash),
            None => self.options.replace,
        }
    }

    /// The contexts of the present versions of `objects`.
    async fn read(&self, objects: &[&Object]) -> Vec<Result<Option<Context>, Error>> {
        let may_hide_versions = self.props.is_none_or(|props| props.notfound_ok);
        let get = |object: &&Object| {
            let get = self.bucket.get(&object.key);
            if may_hide_versions { get.notfound_ok(false) } else { get }
        };
        let mut contexts = Vec::with_capacity(objects.len());
        while contexts.len() < objects.len() {
            let reads = self.reader.read_first(&objects[contexts.len()..], get).await;
            contexts.extend(reads.into_iter().map(|read| Ok(read?.context)));
        }
        contexts
    }

    fn put(&self, object: &Object, context: Option<Context>) -> Put {
        let mut put = match context {
            Some(context) => object.put(&self.bucket).context(context),
            None if self.only_new => object.put(&self.bucket).if_never_written(),
            None => object.put(&self.bucket),
        };
        // A change takes no absolute expiry.
        if object.is_change
            && let Some(left) = object.time_left(SystemTime::now())
        {
            put = object.with_origin(put.ttl(left));
        }
        self.with_options(put)
    }

    /// Makes a counter, set, register or map. A key that has versions is left as it is, unless they are
    /// to be replaced. `None` if it has another value.
    async fn make_state(&self, entry: &Entry) -> Result<Option<PutResult>, Error> {
        let object = &entry.object;
        if self.only_new {
            return self.put_state(object).await;
        }
        let present = self.bucket.get(&object.key).as_change().notfound_ok(false).await?;
        let versions = &present.versions;
        if !versions.is_empty() && self.must_replace(entry.hash).await {
            self.with_options(self.bucket.delete(&object.key)).context(present.context).await?;
            return self.put_state(object).await;
        }
        let mut states = versions.iter().enumerate().filter(|(at, _)| versions.kind(*at).is_some());
        if states.any(|(_, state)| state.value == object.value) {
            if versions.len() == 1 && (object.expires_at.is_some() || object.never_expires) {
                return self.set_expiry(object).await.map(Some);
            }
            return Ok(Some(PutResult::default()));
        }
        if !versions.is_empty() {
            return Ok(None);
        }
        self.put_state(object).await
    }

    async fn put_state(&self, object: &Object) -> Result<Option<PutResult>, Error> {
        let done = put_all(&self.client, &[object], |object| self.put(object, None)).await.pop();
        if object.never_expires && matches!(done, Some(Ok(_))) {
            self.set_expiry(object).await?;
        }
        done.transpose()
    }

    async fn set_expiry(&self, object: &Object) -> Result<PutResult, Error> {
        let touch = self.bucket.touch(&object.key, object.time_left(SystemTime::now()));
        self.with_options(object.with_origin(touch)).await
    }

    async fn count(&self, entry: &Entry, done: &Result<PutResult, Error>) {
        let is_known = |error: &Error| {
            matches!(error.code(), Some("precondition_failed" | "key_deleted"))
                && error.outcome() == Outcome::NotApplied
        };
        let mut counts = self.counts.lock().await;
        if self.only_new && done.as_ref().is_err_and(is_known) {
            counts.skipped += 1;
        } else {
            counts.add_put(entry, done);
        }
    }

    fn with_options(&self, mut put: Put) -> Put {
        if let Some(w) = self.options.w {
            put = put.w(w);
        }
        if let Some(durability) = self.options.durability {
            put = put.durability(durability);
        }
        put
    }
}

/// The state of one lane.
pub(super) struct Lane {
    job: Arc<Job>,
    /// Contexts of recent puts. The next line of a key sends it, and so follows that put even if
    /// its coordinator, or a read, does not know the put yet.
    recent: HashMap<KeyHash, Context>,
    /// The former content of `recent`.
    older: HashMap<KeyHash, Context>,
}

impl Lane {
    /// Stores `entries` in batches of at most `lines_max`, until they end.
    pub(super) async fn run(job: Arc<Job>, mut entries: mpsc::Receiver<Entry>, lines_max: usize) {
        let mut lane = Self { job, recent: HashMap::new(), older: HashMap::new() };
        let mut waiting = Vec::with_capacity(lines_max);
        while entries.recv_many(&mut waiting, lines_max).await > 0 {
            while !waiting.is_empty() {
                let mut batch = lane.next_batch(&mut waiting).await;
                lane.make_states(batch.extract_if(.., |entry| entry.object.is_change).collect())
                    .await;
                let batch = lane.with_contexts(batch).await;
                lane.store(batch).await;
            }
        }
    }

    /// Takes the first line of each key out of `waiting`. Drops lines that need no put.
    async fn next_batch(&self, waiting: &mut Vec<Entry>) -> Vec<Entry> {
        let now = SystemTime::now();
        let mut counts = self.job.counts.lock().await;
        waiting.retain(|entry| !counts.stops_before(entry.number));
        let expired = waiting.extract_if(.., |entry| entry.object.has_expired(now));
        counts.expired += expired.count() as u64;
        let mut keys = HashSet::new();
        waiting.extract_if(.., |entry| keys.insert(entry.hash)).collect()
    }

    /// Gives each line the context of its put. A line fails if that cannot be read.
    async fn with_contexts(&mut self, entries: Vec<Entry>) -> Vec<(Entry, Option<Context>)> {
        let (mut ready, mut unread) = (Vec::with_capacity(entries.len()), Vec::new());
        for entry in entries {
            let context = self.recent.remove(&entry.hash).or(self.older.remove(&entry.hash));
            if context.is_none() && self.job.must_replace(entry.hash).await {
                unread.push(entry);
            } else {
                ready.push((entry, context));
            }
        }
        let objects: Vec<_> = unread.iter().map(|entry| &entry.object).collect();
        let contexts = self.job.read(&objects).await;
        for (entry, context) in unread.into_iter().zip(contexts) {
            match context {
                Ok(context) => ready.push((entry, context)),
                Err(error) => self.job.counts.lock().await.add_unread(&entry, &error),
            }
        }
        ready
    }

    async fn make_states(&self, entries: Vec<Entry>) {
        let mut running = JoinSet::new();
        for entry in entries {
            if running.len() == STATES_AT_ONCE {
                running.join_next().await.transpose().expect("a line does not panic");
            }
            let job = Arc::clone(&self.job);
            running.spawn(async move {
                let Some(done) = job.make_state(&entry).await.transpose() else {
                    return job.counts.lock().await.add_taken(&entry);
                };
                job.count(&entry, &done).await;
                if let (Some(replaced), Ok(_)) = (&job.replaced, done) {
                    replaced.lock().await.insert(entry.hash);
                }
            });
        }
        running.join_all().await;
    }

    async fn store(&mut self, lines: Vec<(Entry, Option<Context>)>) {
        let job = &self.job;
        let put =
            |(entry, context): &(Entry, Option<Context>)| job.put(&entry.object, context.clone());
        let results = put_all(&job.client, &lines, put).await;
        for ((entry, _), done) in lines.into_iter().zip(results) {
            job.count(&entry, &done).await;
            let Ok(done) = done else { continue };
            if let Some(replaced) = &job.replaced {
                replaced.lock().await.insert(entry.hash);
            }
            if let Some(context) = done.context.filter(|_| job.is_last_line_wins()) {
                self.recent.insert(entry.hash, context);
            }
        }
        if self.recent.len() >= RECENT_PUTS {
            self.older = std::mem::take(&mut self.recent);
        }
    }
}
