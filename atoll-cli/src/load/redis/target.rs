//! Stores the keys of a Redis.
//!
//! Invariant: a key is stored only if Atoll has no value, no tombstone and no receipt for it.
//! Tombstones are removed after their grace period. Receipts stay, in the bucket `BUCKET.imported`,
//! so that a run weeks later still undoes no logout.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use atoll_client::{
    Bucket, BucketPatch, Client, Error, GetResult, Keys, Put, PutResult, Reconciliation,
};
use bytes::Bytes;
use request_router::limits::TTL_S_MAX;
use request_router::redis::key_matches;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::report::{Fate, Report};
use super::source::{BATCH_KEYS_MAX, Entry, Source};
use crate::cmd::confirm::Interrupt;
use crate::exit;
use crate::load::args::Options;
use crate::load::object::Object;
use crate::load::repeat::put_all;
use crate::output::{Failure, complain};
use crate::reading::BatchReader;
use crate::retry::{next_key, with_retries};

/// Says that an import has handled a key.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Receipt {
    /// The server that had the key; `None` for a set, and once its delete there has been applied.
    source: Option<String>,
    /// Its expiry there, in seconds since 1970.
    expires_at_s: Option<u64>,
    /// The [`digest`] of its value there; absent before 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    digest: Option<u32>,
}

/// Expiries are read as the time left, so those of two runs differ a little.
const EXPIRY_TOLERANCE_S: u64 = 2;

impl Receipt {
    fn of(read: &GetResult) -> impl Iterator<Item = Self> {
        read.versions.iter().filter_map(|version| version.json().ok())
    }

    /// True if `object` is known to have changed in the source.
    fn is_outdated_by(&self, object: &Object) -> bool {
        let [then, now] =
            [self.expires_at_s, object.expires_at.map(seconds)].map(|at| at.unwrap_or(0));
        self.digest
            .is_some_and(|old| old != digest(object) || then.abs_diff(now) > EXPIRY_TOLERANCE_S)
    }
}

/// A checksum of a value that does not depend on the order in which the source lists its entries.
fn digest(object: &Object) -> u32 {
    let change = object.is_change.then(|| serde_json::from_slice::<Value>(&object.value).ok());
    let Some(mut change) = change.flatten() else { return crc32c::crc32c(&object.value) };
    change.sort_all_objects();
    if let Some(members) = change.get_mut("add").and_then(Value::as_array_mut) {
        members.sort_by_cached_key(Value::to_string);
    }
    crc32c::crc32c(change.to_string().as_bytes())
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

pub(super) struct Target<'a> {
    client: &'a Client,
    bucket: Bucket,
    receipts: Bucket,
    source: &'a str,
    options: &'a Options,
    reader: BatchReader,
    /// Another address that a receipt has named.
    other_source: OnceLock<String>,
}

impl<'a> Target<'a> {
    pub(super) fn new(
        client: &'a Client,
        bucket: &str,
        source: &'a str,
        options: &'a Options,
    ) -> Result<Self, Failure> {
        let receipts = format!("{bucket}.imported");
        for name in [bucket, &receipts] {
            let parsed: Result<dynamo_core::key::Bucket, _> = name.parse();
            parsed.map_err(|error| Failure::new(exit::USAGE, format!("{name}: {error}")))?;
        }
        let (bucket, receipts) = (client.bucket(bucket), client.bucket(&receipts));
        let (reader, other_source) = (BatchReader::new(client), OnceLock::new());
        Ok(Self { client, bucket, receipts, source, options, reader, other_source })
    }

    /// The name of the bucket of receipts.
    pub(super) fn receipts(&self) -> &str {
        self.receipts.name()
    }

    pub(super) fn other_source(&self) -> Option<&String> {
        self.other_source.get()
    }

    /// True if `receipt` names this source. Another one is noted.
    fn is_own(&self, receipt: &Receipt) -> bool {
        let Some(source) = &receipt.source else { return false };
        if source != self.source {
            self.other_source.get_or_init(|| source.clone());
        }
        source == self.source
    }

    /// Gives an unused bucket the properties of a Redis database.
    pub(super) async fn set_up(&self) -> Result<(), Failure> {
        let (cluster, name) = (self.client.cluster(), self.bucket.name());
        let ring = cluster.ring().await?;
        let own = ring.buckets.get(name).copied();
        if own.unwrap_or(ring.defaults).reconciliation == Reconciliation::Lww {
            return Ok(());
        }
        let first_key = || async { self.bucket.keys().page_size(1).next().await };
        if own.is_some() || with_retries(first_key).await?.is_some() {
            let message = format!(
                "the bucket '{name}' is in use and keeps siblings; choose another, or run: atoll \
                 bucket set {name} --delete-wins"
            );
            return Err(Failure::new(exit::FAILURE, message));
        }
        let patch = BucketPatch {
            reconciliation: Some(Reconciliation::Lww),
            delete_wins: Some(true),
            ..BucketPatch::default()
        };
        let document = cluster.patch_bucket(name, &patch, false).await.map_err(|error| {
            Failure::new(exit::of(&error), format!("cannot set up the bucket '{name}': {error}"))
        })?;
        for warning in document.warnings {
            complain(format!("warning: bucket {name}: {warning}"));
        }
        Ok(())
    }

    /// Reads `keys`, and keeps what `pick` takes from each result.
    async fn read<T>(
        &self,
        bucket: &Bucket,
        keys: &[Bytes],
        pick: impl Fn(GetResult) -> T,
    ) -> Result<Vec<T>, Error> {
        let get = |key: &Bytes| bucket.get(key).notfound_ok(false);
        let mut all = Vec::with_capacity(keys.len());
        while all.len() < keys.len() {
            for result in self.reader.read_first(&keys[all.len()..], get).await {
                let key = &keys[all.len()];
                all.push(pick(match result {
                    Err(error) if error.retryable() => {
                        with_retries(|| get(key).into_future()).await?
                    }
                    result => result?,
                }));
            }
        }
        Ok(all)
    }

    fn with_options(&self, put: Put) -> Put {
        let put = self.options.w.into_iter().fold(put, Put::w);
        self.options.durability.into_iter().fold(put, Put::durability)
    }

    /// Makes writes that are safe to repeat, and waits out an overload.
    async fn write<T>(&self, items: &[T], put: impl Fn(&T) -> Put) -> Result<(), Error> {
        let put = |item: &T| self.with_options(put(item));
        for (item, result) in items.iter().zip(put_all(self.client, items, put).await) {
            match result {
                Err(error) if error.retryable() => with_retries(|| put(item).into_future()).await?,
                result => result?,
            };
        }
        Ok(())
    }

    fn create(&self, object: &Object) -> Put {
        let put = self.with_options(object.put(&self.bucket)).if_never_written();
        object.time_left(SystemTime::now()).into_iter().fold(put, Put::ttl)
    }

    /// A further attempt reads again, as the key may have been deleted since the first.
    async fn create_again(&self, object: &Object) -> Result<Fate, Error> {
        if is_known(self.bucket.get(&object.key).notfound_ok(false).await?) {
            return Ok(Fate::Kept);
        }
        fate_of(self.create(object).await)
    }

    fn put_receipt(&self, key: &[u8], receipt: &Receipt) -> Put {
        // A default time to live of the cluster must not apply.
        let never = Duration::from_secs(TTL_S_MAX);
        self.receipts.put(key, serde_json::json!(receipt).to_string()).ttl(never)
    }

    pub(super) async fn store(&self, batch: Vec<Entry>) -> Result<Vec<(Bytes, Fate)>, Failure> {
        let keys = |objects: &[Object]| objects.iter().map(|o| o.key.clone()).collect::<Vec<_>>();
        let (mut fates, mut objects) = (Vec::new(), Vec::new());
        for (key, object) in batch {
            match object {
                Ok(object) => objects.push(object),
                Err(fate) => fates.push((key, fate)),
            }
        }
        let receipts = self.read(&self.receipts, &keys(&objects), |read| read).await?;
        let earlier =
            take(&mut objects, receipts.iter().map(|read| !read.versions.is_empty()).collect());
        for (object, read) in
            earlier.into_iter().zip(receipts.iter().filter(|it| !it.versions.is_empty()))
        {
            let differs = Receipt::of(read).any(|receipt| {
                self.is_own(&receipt);
                receipt.is_outdated_by(&object)
            });
            fates.push((object.key, if differs { Fate::Differs } else { Fate::Earlier }));
        }
        let known = self.read(&self.bucket, &keys(&objects), is_known).await?;
        let mut handled = take(&mut objects, known);
        let now = SystemTime::now();
        let expired = objects.extract_if(.., |object| object.has_expired(now));
        fates.extend(expired.map(|object| (object.key, Fate::Expired)));
        fates.extend(handled.iter().map(|object| (object.key.clone(), Fate::Kept)));

        let results = put_all(self.client, &objects, |object| self.create(object)).await;
        let mut failure = None;
        for (object, result) in objects.into_iter().zip(results) {
            let fate = match fate_of(result) {
                Err(error) if error.retryable() && failure.is_none() => {
                    with_retries(|| self.create_again(&object)).await
                }
                fate => fate,
            };
            match fate {
                Ok(fate @ Fate::Skipped(_)) => fates.push((object.key, fate)),
                Ok(fate) => {
                    fates.push((object.key.clone(), fate));
                    handled.push(object);
                }
                Err(error) => failure = Some(error),
            }
        }
        let receipt = |object: &Object| {
            // A set may index sessions. It can be empty in the source, and have new members here.
            let is_set = object.is_change && object.value.starts_with(br#"{"add""#);
            let (source, expires_at_s) =
                ((!is_set).then(|| self.source.to_owned()), object.expires_at.map(seconds));
            self.put_receipt(
                &object.key,
                &Receipt { source, expires_at_s, digest: Some(digest(object)) },
            )
        };
        self.write(&handled, receipt).await?;
        failure.map_or(Ok(fates), |error| Err(error.into()))
    }

    /// The next keys with receipts that match `pattern`; none at the end.
    async fn next_receipts(listing: &mut Keys, pattern: &str) -> Result<Vec<Bytes>, Failure> {
        let mut keys = Vec::new();
        while keys.len() < BATCH_KEYS_MAX
            && let Some(key) = next_key(listing).await?
        {
            let matches = key_matches(pattern.as_bytes(), &key)
                .ok_or_else(|| Failure::new(exit::USAGE, "the --match pattern is too long"))?;
            keys.extend(matches.then_some(key));
        }
        Ok(keys)
    }

    /// True if the source should still have the key of these receipts. One that has merely expired
    /// there may have been renewed in Atoll.
    fn is_expected(&self, read: &GetResult) -> bool {
        let now = seconds(SystemTime::now());
        Receipt::of(read).any(|it| it.expires_at_s.is_none_or(|at| now < at) && self.is_own(&it))
    }

    /// The expected ones of `keys` that the source lacks, and the number that it has.
    async fn missing(
        &self,
        keys: Vec<Bytes>,
        source: &Source,
    ) -> Result<(Vec<(Bytes, GetResult)>, usize), Failure> {
        let receipts = self.read(&self.receipts, &keys, |read| read).await?;
        let mut missing: Vec<_> =
            keys.into_iter().zip(receipts).filter(|(_, read)| self.is_expected(read)).collect();
        let keys: Vec<_> = missing.iter().map(|(key, _)| key.clone()).collect();
        let present = take(&mut missing, source.has(&keys).await?);
        // Again, for those that expired while the source was asked.
        missing.retain(|(_, read)| self.is_expected(read));
        Ok((missing, present.len()))
    }

    /// The numbers of keys that [`Self::sync_deletes`] would delete, and would keep.
    pub(super) async fn count_missing(
        &self,
        source: &Source,
        pattern: &str,
    ) -> Result<(usize, usize), Failure> {
        let (mut listing, mut counts) = (self.receipts.keys(), (0, 0));
        loop {
            let keys = Self::next_receipts(&mut listing, pattern).await?;
            if keys.is_empty() {
                return Ok(counts);
            }
            let (missing, present) = self.missing(keys, source).await?;
            counts = (counts.0 + missing.len(), counts.1 + present);
        }
    }

    /// Deletes the imported keys that have left the source before their expiry, each only once.
    pub(super) async fn sync_deletes(
        &self,
        source: &Source,
        pattern: &str,
        report: &mut Report,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let mut listing = self.receipts.keys();
        while !interrupt.came() {
            let keys = Self::next_receipts(&mut listing, pattern).await?;
            if keys.is_empty() {
                break;
            }
            self.delete(self.missing(keys, source).await?.0, report).await?;
        }
        Ok(())
    }

    async fn delete(
        &self,
        missing: Vec<(Bytes, GetResult)>,
        report: &mut Report,
    ) -> Result<(), Failure> {
        self.write(&missing, |(key, _)| self.bucket.delete(key)).await?;
        for (key, _) in &missing {
            report.add(key, Fate::Deleted);
        }
        let settle = |(key, read): &(Bytes, GetResult)| {
            self.put_receipt(key, &Receipt::default()).context(read.context.clone())
        };
        Ok(self.write(&missing, settle).await?)
    }
}

/// Removes and returns the items whose flag is set.
fn take<T>(items: &mut Vec<T>, flags: Vec<bool>) -> Vec<T> {
    let mut flags = flags.into_iter();
    items.extract_if(.., |_| flags.next() == Some(true)).collect()
}

/// True if the key has a value or a tombstone.
fn is_known(read: GetResult) -> bool {
    read.deleted || !read.versions.is_empty()
}

/// An error if the import cannot continue.
fn fate_of(result: Result<PutResult, Error>) -> Result<Fate, Error> {
    let Err(error) = result else { return Ok(Fate::Stored) };
    match error.problem().map(|problem| problem.status) {
        Some(412) => Ok(Fate::Kept),
        Some(409) if error.code() == Some("key_deleted") => Ok(Fate::Kept),
        Some(413 | 422) => Ok(Fate::Skipped(error.to_string())),
        _ => Err(error),
    }
}
