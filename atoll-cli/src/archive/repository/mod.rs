//! The files of all backups at one location.
//!
//! | name | content |
//! |---|---|
//! | `REPOSITORY` | marks the location, and shows if the encryption key is right |
//! | `backups/ID` | a [`snapshot`]: the layers of each shard. Written last |
//! | `copies/ID` | the same again, in case one of the two is damaged |
//! | `data/LAYER/…` | a [`layer`]: the changes of one shard. Never modified |
//! | `heads/CLUSTER-SHARD` | the newest layers of a shard, also of an interrupted backup. Only a cache |
//! | `locks/…` | the commands that are running ([`lock`]) |
//!
//! Invariants:
//! - A layer is deleted only under the exclusive lock, after all snapshots that reference it.
//! - Damage to one file outside `data` loses nothing. Inside, it loses the records of that file.

mod envelope;
pub(super) mod layer;
mod location;
pub(super) mod lock;
pub(super) mod snapshot;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::io::Read;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures_util::{Stream, TryStreamExt};
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::task::spawn_blocking;

use self::envelope::EnvelopeError;
pub(crate) use self::location::Location;
use super::failed;
use crate::exit;
use crate::output::{Failure, complain};

const MARKER: &str = "REPOSITORY";

/// The wait for the store after which a command says, once, why it waits.
const WAIT_REPORTED: Duration = Duration::from_secs(10);

/// Bytes of an encryption key. It is not stretched, so a short password would be guessed.
const SECRET_BYTES: std::ops::Range<usize> = 32..4096;

#[derive(Debug, Default, Args)]
pub(crate) struct Encryption {
    /// File containing the backup encryption key. Generate a key with `openssl rand -hex 32`.
    #[arg(long, value_name = "FILE", env = "ATOLL_BACKUP_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
}

impl Encryption {
    fn secret(&self) -> Result<Option<Bytes>, Failure> {
        let Some(path) = &self.encryption_key_file else { return Ok(None) };
        let refused = |why: &dyn Display| {
            Failure::new(exit::USAGE, format!("--encryption-key-file: {}: {why}", path.display()))
        };
        let mut text = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(SECRET_BYTES.end as u64).read_to_end(&mut text))
            .map_err(|error| refused(&error))?;
        if !SECRET_BYTES.contains(&text.trim_ascii().len()) {
            return Err(refused(&"a key has 32 to 4095 bytes; use `openssl rand -hex 32`"));
        }
        Ok(Some(Bytes::copy_from_slice(text.trim_ascii())))
    }
}

/// Marks a failure as caused by the content or the absence of a file, not by the way to it.
pub(super) fn damage(failure: Failure) -> Failure {
    Failure { details: Some(json!({ "damaged": true })), ..failure }
}

pub(super) fn is_damage(failure: &Failure) -> bool {
    failure.details.as_ref().is_some_and(|details| details["damaged"] == true)
}

#[derive(Clone)]
pub(crate) struct Repository {
    pub(super) location: Location,
    store: Arc<dyn ObjectStore>,
    /// The store for writes, once it has refused one without a checksum. Object Lock needs checksums,
    /// and some other stores refuse them.
    with_checksums: Arc<OnceLock<Arc<dyn ObjectStore>>>,
    secret: Option<Bytes>,
}

impl Repository {
    /// Connects, and does not look at the content.
    pub(super) fn at(location: &Location, key: &Encryption, create: bool) -> Result<Self, Failure> {
        let (secret, store) = (key.secret()?, location.connect(create)?);
        Ok(Self { location: location.clone(), store, with_checksums: Arc::default(), secret })
    }

    pub(super) async fn open(location: &Location, key: &Encryption) -> Result<Self, Failure> {
        let repository = Self::at(location, key, false)?;
        if repository.has_marker().await? || repository.has_snapshot().await? {
            return Ok(repository);
        }
        Err(failed(format!("{location} has no backups: there is no {MARKER} file")))
    }

    /// A new repository needs an empty location, because a prune deletes what it does not know.
    pub(super) async fn create(location: &Location, key: &Encryption) -> Result<Self, Failure> {
        let repository = Self::at(location, key, true)?;
        let names = repository.children("").await?;
        if !repository.has_marker().await? {
            let is_empty = names.iter().all(|name| name == "lost+found");
            if !is_empty && !repository.has_snapshot().await? {
                let message = format!(
                    "{location} has other files, or a backup of an earlier release; choose an \
                     empty location"
                );
                return Err(Failure::new(exit::USAGE, message));
            }
            repository.write(MARKER, Bytes::new()).await?;
        }
        Ok(repository)
    }

    async fn has_marker(&self) -> Result<bool, Failure> {
        match self.read(MARKER).await {
            Err(failure) if is_damage(&failure) => Ok(false),
            read => read.map(|marker| marker.is_some()),
        }
    }

    fn error(&self, name: &str, why: impl Display) -> Failure {
        failed(format!("{}/{name}: {why}", self.location.to_string().trim_end_matches('/')))
    }

    /// Awaits a request, which the store repeats during an outage.
    async fn answer<T>(&self, request: impl Future<Output = T>) -> T {
        static REPORT: Once = Once::new();
        let mut request = pin!(request);
        if let Ok(answer) = tokio::time::timeout(WAIT_REPORTED, &mut request).await {
            return answer;
        }
        REPORT.call_once(|| complain(format!("{} is slow or unavailable; waiting", self.location)));
        request.await
    }

    /// Writes a file atomically and durably. Returns its size.
    async fn write(&self, name: &str, content: Bytes) -> Result<u64, Failure> {
        let (own, secret) = (name.to_owned(), self.secret.clone());
        let sealed = spawn_blocking(move || envelope::seal(&own, &content, secret.as_deref()));
        let (file, path) = (Bytes::from(sealed.await.map_err(failed)??), name.into());
        let known = self.with_checksums.get();
        let mut put =
            self.answer(known.unwrap_or(&self.store).put(&path, file.clone().into())).await;
        if known.is_none() && put.as_ref().is_err_and(location::is_bad_request) {
            let store = self.location.connect_with_checksums()?;
            put = self.answer(store.put(&path, file.clone().into())).await;
            if put.is_ok() {
                self.with_checksums.get_or_init(|| store);
            }
        }
        put.map(|_| file.len() as u64).map_err(|error| self.error(name, error))
    }

    async fn read(&self, name: &str) -> Result<Option<Bytes>, Failure> {
        self.read_start(name, envelope::FILE_BYTES_MAX).await
    }

    async fn read_start(&self, name: &str, length: u64) -> Result<Option<Bytes>, Failure> {
        let found = match self.answer(self.store.get(&name.into())).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            found => found.map_err(|error| self.error(name, error))?,
        };
        if found.meta.size > envelope::FILE_BYTES_MAX {
            return Err(damage(self.error(name, "the file is too large")));
        }
        let file = found.bytes().await.map_err(|error| self.error(name, error))?;
        let (own, secret) = (name.to_owned(), self.secret.clone());
        let opened =
            spawn_blocking(move || envelope::open_start(&own, &file, secret.as_deref(), length));
        match opened.await.map_err(failed)? {
            Ok(content) => Ok(Some(content.into())),
            Err(error @ EnvelopeError::Damaged) => Err(damage(self.error(name, error))),
            Err(error) => Err(self.error(name, error)),
        }
    }

    pub(super) async fn save(&self, name: &str, value: &impl Serialize) -> Result<u64, Failure> {
        self.write(name, serde_json::to_vec(value).map_err(failed)?.into()).await
    }

    pub(super) async fn load<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Failure> {
        let parsed = self.read(name).await?.map(|json| serde_json::from_slice(&json));
        parsed.transpose().map_err(|error| self.error(name, error))
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), Failure> {
        match self.store.delete(&name.into()).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.error(name, error)),
        }
    }

    fn files(&self, folder: &str) -> impl Stream<Item = Result<ObjectMeta, Failure>> {
        self.store.list(Some(&folder.into())).map_err(move |error| self.error(folder, error))
    }

    /// The names of the files and folders in a folder.
    async fn children(&self, folder: &str) -> Result<Vec<String>, Failure> {
        let listed = self.answer(self.store.list_with_delimiter(Some(&folder.into()))).await;
        let listed = listed.map_err(|error| self.error(folder, error))?;
        let paths = listed.objects.iter().map(|file| &file.location).chain(&listed.common_prefixes);
        // Consoles and copy tools leave an object with the name of the folder itself.
        let paths = paths.filter(|path| path.as_ref() != folder);
        Ok(paths.filter_map(|path| path.filename().map(str::to_owned)).collect())
    }
}
