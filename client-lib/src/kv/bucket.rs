//! A bucket: the handle through which objects are read and written.

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::key::{NameError, ObjectKey};

use crate::client::Client;
use crate::error::Error;
use crate::kv::change::Change;
use crate::kv::feed::Feed;
use crate::kv::get::Get;
use crate::kv::keys::Keys;
use crate::kv::operation::PutContent;
use crate::kv::put::{Put, PutResult};
use crate::kv::update::{self, Update, UpdateOptions};
use crate::kv::version::{Siblings, Version};
use crate::kv::watch::Watch;

/// A namespace of objects. Cheap to clone; no request is made to get one.
#[derive(Debug, Clone)]
pub struct Bucket {
    client: Client,
    name: String,
}

impl Bucket {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { client, name }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Reads an object with all its concurrent versions.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// let read = client.bucket("carts").get("alice").r(2u8).await?;
    /// for version in &read.versions {
    ///     println!("{} bytes", version.value.len());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get::new(self.client.clone(), self.object(key.as_ref()))
    }

    /// Reads an object that is expected to have one version. `None` if it is absent or deleted.
    ///
    /// Fails with [`Error::Siblings`] if there are several, and the errors of a get.
    pub async fn get_one(&self, key: impl AsRef<[u8]>) -> Result<Option<Version>, Error> {
        self.get(key).await?.into_one()
    }

    /// Writes an object.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// let carts = client.bucket("carts");
    /// let read = carts.get("alice").await?;
    /// carts.put("alice", "{\"book\":1}").based_on(&read).w(2u8).await?;
    /// # Ok(()) }
    /// ```
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Put {
        Put::value(self.client.clone(), self.object(key.as_ref()), value.into())
    }

    /// Deletes an object: the versions that the context covers, or those that the coordinator
    /// sees if none is given. A concurrent put survives. After a read, use [`Put::based_on`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Put {
        Put::delete(self.client.clone(), self.object(key.as_ref()))
    }

    /// Changes a counter, set, register or map. A get reads it as JSON. With a context, a removal
    /// takes only what that read has shown. In every mode the change goes through a router.
    pub fn change(&self, key: impl AsRef<[u8]>, change: Change) -> Put {
        match change.into_json() {
            Ok(json) => self.change_json(key, json),
            Err(reason) => {
                let reason = format!("cannot be written as JSON: {reason}");
                self.change_json(key, "").refuse("change", &reason)
            }
        }
    }

    /// As [`Bucket::change`], with the JSON of the HTTP API.
    pub fn change_json(&self, key: impl AsRef<[u8]>, json: impl Into<Bytes>) -> Put {
        let content = PutContent::Change { json: json.into(), ttl: None, convert: false };
        Put::new(self.client.clone(), self.object(key.as_ref()), content)
    }

    /// Sets the time until the value expires; `None` for never, and never zero. It never undoes a delete or a newer
    /// write. It is refused with `not_found` if there is no value. A plain value needs a `lww` bucket.
    pub fn touch(&self, key: impl AsRef<[u8]>, ttl: impl Into<Option<Duration>>) -> Put {
        let content = PutContent::Touch(None);
        let touch = Put::new(self.client.clone(), self.object(key.as_ref()), content);
        match ttl.into() {
            Some(ttl) => touch.ttl(ttl),
            None => touch,
        }
    }

    /// Reads an object, merges its versions with `merge`, and writes the result with their
    /// context. Concurrent updates leave siblings, which the next update merges: no write is lost
    /// and none is refused. A last-write-wins bucket keeps no siblings, so there the update merges
    /// again if the value has changed. `merge` may run more than once.
    ///
    /// The result keeps the metadata and content type of the newest version. If all versions that were
    /// read expire, it expires with the last of them. An expiry that came from the bucket's time to
    /// live is renewed instead.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// use atoll_client::{Update, merge};
    ///
    /// let tags = client.bucket("tags");
    /// tags.update("post-1", |versions| {
    ///     let mut all = merge::union(versions)?;
    ///     all.push("rust".into());
    ///     Update::json(&all)
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// Returns the errors of get, put and `merge`; [`Error::Contention`] after several rounds.
    /// A write whose outcome is unknown ends the update, because `merge` could be applied twice.
    pub async fn update<F>(&self, key: impl AsRef<[u8]>, merge: F) -> Result<PutResult, Error>
    where
        F: FnMut(&Siblings) -> Result<Update, Error>,
    {
        update::update(self, key.as_ref(), UpdateOptions::default(), merge).await
    }

    /// Like [`Bucket::update`], but the result expires after `ttl` (whole seconds, rounded up).
    ///
    /// Returns the errors of [`Bucket::update`].
    pub async fn update_with_ttl<F>(
        &self,
        key: impl AsRef<[u8]>,
        ttl: Duration,
        merge: F,
    ) -> Result<PutResult, Error>
    where
        F: FnMut(&Siblings) -> Result<Update, Error>,
    {
        let options = UpdateOptions { ttl: Some(ttl), ..UpdateOptions::default() };
        update::update(self, key.as_ref(), options, merge).await
    }

    /// Like [`Bucket::update`], but the write is conditional on the versions that were read, and
    /// all of it is repeated if they have changed. Fewer siblings under contention, at the
    /// price of refusals while a quorum cannot be read.
    ///
    /// Returns the errors of [`Bucket::update`].
    pub async fn update_exclusive<F>(
        &self,
        key: impl AsRef<[u8]>,
        merge: F,
    ) -> Result<PutResult, Error>
    where
        F: FnMut(&Siblings) -> Result<Update, Error>,
    {
        let options = UpdateOptions { exclusive: true, ..UpdateOptions::default() };
        update::update(self, key.as_ref(), options, merge).await
    }

    /// Lists the keys, in the order of their bytes.
    ///
    /// A key that exists all the time is given once. One that is created or deleted meanwhile may
    /// be given or not: this is no snapshot.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// let photos = client.bucket("photos");
    /// let mut keys = photos.keys().prefix("2026/");
    /// while let Some(key) = keys.next().await? {
    ///     println!("{}", key.escape_ascii());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn keys(&self) -> Keys {
        Keys::new(self.client.clone(), self.name.parse())
    }

    /// Follows the bucket's change feed, which the property `feed_s` turns on.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client, saved: String) -> Result<(), atoll_client::Error> {
    /// let mut feed = client.bucket("carts").feed().cursor(saved);
    /// loop {
    ///     let page = feed.next().await?;
    ///     for change in &page.changes {
    ///         println!("{}: {} versions", change.key.escape_ascii(), change.state.versions.len());
    ///     }
    ///     println!("save {}", page.cursor);
    /// }
    /// # }
    /// ```
    pub fn feed(&self) -> Feed {
        Feed::new(self.client.clone(), self.name.parse())
    }

    /// Watches an object: gives its present state, and then each new one.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// let mut settings = client.bucket("config").watch("app");
    /// loop {
    ///     let state = settings.next().await?;
    ///     println!("{} versions", state.versions.len());
    /// }
    /// # }
    /// ```
    pub fn watch(&self, key: impl AsRef<[u8]>) -> Watch {
        Watch::new(self.client.clone(), self.object(key.as_ref()))
    }

    fn object(&self, key: &[u8]) -> Result<ObjectKey, NameError> {
        ObjectKey::new(self.name.parse()?, Bytes::copy_from_slice(key))
    }
}
