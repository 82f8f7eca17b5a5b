//! Stores the keys of a Redis.
//!
//! Invariant: a key is stored only if Atoll has no value, no tombstone and no receipt for it.
//! Tombstones are removed after their grace period. Receipts stay, in the bucket `BUCKET.imported`,
//! so that a run weeks later still undoes no logout.

use std::time::{Duration, SystemTime};

use atoll_client::{Bucket, Client, Error, GetResult, Put, PutResult, Reconciliation};
use bytes::Bytes;
use request_router::limits::TTL_S_MAX;
use request_router::redis::{DatabaseSetup, key_matches};
use serde::{Deserialize, Serialize};

use super::report::{Fate, Report};
use super::source::{BATCH_KEYS_MAX, Entry, Source};
use crate::cmd::confirm::Interrupt;
use crate::exit;
use crate::load::args::Options;
use crate::load::object::Object;
use crate::load::repeat::put_all;
use crate::output::Failure;
use crate::patience::{next_key, patiently};
use crate::reading::BatchReader;

/// Says that an import has handled a key.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Receipt {
    /// The server that had the key; `None` for a set, and once its delete there has been applied.
    source: Option<String>,
    /// Its expiry there, in seconds since 1970.
    expires_at_s: Option<u64>,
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
        Ok(Self { client, bucket, receipts, source, options, reader: BatchReader::new(client) })
    }

    /// Gives an unused bucket the properties of a Redis database.
    pub(super) async fn set_up(&self) -> Result<(), Failure> {
        let (cluster, name) = (self.client.cluster(), self.bucket.name());
        let ring = cluster.ring().await?;
        let own = ring.buckets.get(name).copied();
        if own.unwrap_or(ring.defaults).reconciliation == Reconciliation::Lww {
            return Ok(());
        }
        let setup = DatabaseSetup::new(ring.defaults, ring.cluster_version);
        let first_key = || async { self.bucket.keys().page_size(1).next().await };
        if own.is_some() || patiently(first_key).await?.is_some() {
            let message = format!(
                "the bucket '{name}' is in use and keeps siblings; choose another, or run: atoll \
                 bucket set {name} {}",
                setup.flag()
            );
            return Err(Failure::new(exit::FAILURE, message));
        }
        cluster.set_bucket(name, &setup.props, setup.delete_wins.then_some(true)).await.map_err(
            |error| {
                Failure::new(
                    exit::of(&error),
                    format!("cannot set up the bucket '{name}': {error}"),
                )
            },
        )?;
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
                    Err(error) if error.retryable() => patiently(|| get(key).into_future()).await?,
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
                Err(error) if error.retryable() => patiently(|| put(item).into_future()).await?,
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
        let has_value = |read: GetResult| !read.versions.is_empty();
        let has_receipt = self.read(&self.receipts, &keys(&objects), has_value).await?;
        let earlier = take(&mut objects, has_receipt);
        let known = self.read(&self.bucket, &keys(&objects), is_known).await?;
        let mut handled = take(&mut objects, known);
        let now = SystemTime::now();
        let expired = objects.extract_if(.., |object| object.has_expired(now));
        fates.extend(expired.map(|object| (object.key, Fate::Expired)));
        fates.extend(earlier.into_iter().map(|object| (object.key, Fate::Earlier)));
        fates.extend(handled.iter().map(|object| (object.key.clone(), Fate::Kept)));

        let results = put_all(self.client, &objects, |object| self.create(object)).await;
        let mut failure = None;
        for (object, result) in objects.into_iter().zip(results) {
            let fate = match fate_of(result) {
                Err(error) if error.retryable() && failure.is_none() => {
                    patiently(|| self.create_again(&object)).await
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
            self.put_receipt(&object.key, &Receipt { source, expires_at_s })
        };
        self.write(&handled, receipt).await?;
        failure.map_or(Ok(fates), |error| Err(error.into()))
    }

    /// Deletes the imported keys that have left the source before their expiry, each only once.
    pub(super) async fn sync_deletes(
        &self,
        source: &Source,
        pattern: &str,
        report: &mut Report,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let (mut listing, mut keys) = (self.receipts.keys(), Vec::new());
        while !interrupt.came()
            && let Some(key) = next_key(&mut listing).await?
        {
            let matches = key_matches(pattern.as_bytes(), &key)
                .ok_or_else(|| Failure::new(exit::USAGE, "the --match pattern is too long"))?;
            keys.extend(matches.then_some(key));
            if keys.len() == BATCH_KEYS_MAX {
                self.delete_missing(std::mem::take(&mut keys), source, report).await?;
            }
        }
        self.delete_missing(keys, source, report).await
    }

    async fn delete_missing(
        &self,
        keys: Vec<Bytes>,
        source: &Source,
        report: &mut Report,
    ) -> Result<(), Failure> {
        // A key that has merely expired in the source may have been renewed in Atoll.
        let is_expected = |read: &GetResult| {
            let now = seconds(SystemTime::now());
            read.versions.iter().filter_map(|version| version.json().ok()).any(
                |receipt: Receipt| {
                    receipt.source.as_deref() == Some(self.source)
                        && receipt.expires_at_s.is_none_or(|at| now < at)
                },
            )
        };
        let receipts = self.read(&self.receipts, &keys, |read| read).await?;
        let mut missing: Vec<_> =
            keys.into_iter().zip(receipts).filter(|(_, read)| is_expected(read)).collect();
        let keys: Vec<_> = missing.iter().map(|(key, _)| key.clone()).collect();
        take(&mut missing, source.has(&keys).await?);
        // Again, for those that expired while the source was asked.
        missing.retain(|(_, read)| is_expected(read));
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
