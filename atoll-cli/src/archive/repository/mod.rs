//! The files of all backups at one location.
//!
//! | name | content |
//! |---|---|
//! | `REPOSITORY` | marks the location, and shows if the encryption key is right |
//! | `backups/ID` | a [`snapshot`]: the layers of each shard. Written last |
//! | `data/LAYER/…` | a [`layer`]: the changes of one shard. Never modified |
//! | `heads/CLUSTER-SHARD` | the newest layers of a shard, also of an interrupted backup. Only a cache |
//! | `locks/…` | the commands that are running ([`lock`]) |
//!
//! Invariant: a layer is deleted only under the exclusive lock, after all snapshots that reference
//! it.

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
use std::sync::Arc;

use bytes::Bytes;
use clap::Args;
use futures_util::{Stream, TryStreamExt};
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::spawn_blocking;

pub(crate) use self::location::Location;
use super::failed;
use crate::exit;
use crate::output::Failure;

const MARKER: &str = "REPOSITORY";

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

#[derive(Clone)]
pub(crate) struct Repository {
    pub(super) location: Location,
    store: Arc<dyn ObjectStore>,
    secret: Option<Bytes>,
}

impl Repository {
    /// Connects, and does not look at the content.
    pub(super) fn at(location: &Location, key: &Encryption, create: bool) -> Result<Self, Failure> {
        let secret = key.secret()?;
        Ok(Self { store: location.connect(create)?, location: location.clone(), secret })
    }

    pub(super) async fn open(location: &Location, key: &Encryption) -> Result<Self, Failure> {
        let repository = Self::at(location, key, false)?;
        match repository.read(MARKER).await? {
            Some(_) => Ok(repository),
            None => Err(failed(format!("{location} has no backups: there is no {MARKER} file"))),
        }
    }

    /// A new repository needs an empty location, because a prune deletes what it does not know.
    pub(super) async fn create(location: &Location, key: &Encryption) -> Result<Self, Failure> {
        let repository = Self::at(location, key, true)?;
        let names = repository.children("").await?;
        if repository.read(MARKER).await?.is_none() {
            if names.iter().any(|name| name != "lost+found") {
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

    fn error(&self, name: &str, why: impl Display) -> Failure {
        failed(format!("{}/{name}: {why}", self.location.to_string().trim_end_matches('/')))
    }

    /// Writes a file atomically and durably. Returns its size.
    async fn write(&self, name: &str, content: Bytes) -> Result<u64, Failure> {
        let (own, secret) = (name.to_owned(), self.secret.clone());
        let sealed = spawn_blocking(move || envelope::seal(&own, &content, secret.as_deref()));
        let file = sealed.await.map_err(failed)??;
        let bytes = file.len() as u64;
        self.store.put(&name.into(), file.into()).await.map_err(|e| self.error(name, e))?;
        Ok(bytes)
    }

    async fn read(&self, name: &str) -> Result<Option<Bytes>, Failure> {
        let found = match self.store.get(&name.into()).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            found => found.map_err(|error| self.error(name, error))?,
        };
        if found.meta.size > envelope::FILE_BYTES_MAX {
            return Err(self.error(name, "the file is too large"));
        }
        let file = found.bytes().await.map_err(|error| self.error(name, error))?;
        let (own, secret) = (name.to_owned(), self.secret.clone());
        let opened = spawn_blocking(move || envelope::open(&own, &file, secret.as_deref()));
        Ok(Some(opened.await.map_err(failed)?.map_err(|error| self.error(name, error))?.into()))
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
        let listed = self.store.list_with_delimiter(Some(&folder.into())).await;
        let listed = listed.map_err(|error| self.error(folder, error))?;
        let paths = listed.objects.iter().map(|file| &file.location).chain(&listed.common_prefixes);
        // Consoles and copy tools leave an object with the name of the folder itself.
        let paths = paths.filter(|path| path.as_ref() != folder);
        Ok(paths.filter_map(|path| path.filename().map(str::to_owned)).collect())
    }
}
