//! Versions in the form for the application.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::expiry::{ExactExpiry, latest_expiry};
use serde::de::DeserializeOwned;

use crate::Kind;
use crate::error::Error;

/// One version of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The value, exactly as it was put.
    pub value: Bytes,
    /// The stored content type. `None` if the response has none.
    pub content_type: Option<String>,
    /// User metadata, names in lower case.
    pub meta: BTreeMap<String, String>,
    /// Time when the coordinator accepted the version. Use it for display and for last-write-wins,
    /// never to order causally related versions.
    pub last_modified: Option<SystemTime>,
    /// Entity tag of this version alone.
    pub etag: Option<String>,
}

impl Version {
    /// The value as JSON.
    ///
    /// Fails with [`Error::Merge`] if the value is not the JSON that `T` expects. The name fits
    /// because this is mostly called from merge functions.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.value)
            .map_err(|error| Error::Merge(format!("a version is not the expected JSON: {error}")))
    }
}

/// The live versions of an object that no other version has superseded. Usually there is one, and
/// after concurrent puts there are several. The set is empty if the object is absent or deleted.
#[derive(Debug, Clone, Default)]
pub struct Siblings {
    versions: Vec<Version>,
    /// More about each version, if they were read. It is not in [`Version`], because programs
    /// build and match that with all its fields.
    about: Vec<About>,
    /// Their expiry, if a client has asked for it.
    pub(crate) custom_expiry: Option<ExactExpiry>,
    /// True if they are from a last-write-wins bucket.
    pub(crate) is_lww: bool,
}

/// The expiry and the type of a version.
#[derive(Debug, Clone, Copy)]
pub(crate) struct About {
    pub(crate) expires_at: Option<WallMs>,
    pub(crate) kind: Option<Kind>,
}

impl Siblings {
    /// A set of these versions.
    #[must_use]
    pub fn new(versions: Vec<Version>) -> Self {
        Self { versions, ..Self::default() }
    }

    /// A set of versions that were read, each with its expiry.
    pub(crate) fn read(versions: impl IntoIterator<Item = (Version, About)>) -> Self {
        let (versions, about) = versions.into_iter().unzip();
        Self { versions, about, ..Self::default() }
    }

    /// Time at which the last of the versions expires: the expiry that an update keeps. `None` if
    /// one of them never expires.
    pub(crate) fn expires_at(&self) -> Option<WallMs> {
        latest_expiry(self.about.iter().map(|about| about.expires_at))
    }

    /// Time at which the version at `index` expires. `None` if it never does.
    #[must_use]
    pub fn expiry(&self, index: usize) -> Option<SystemTime> {
        let at = self.about.get(index)?.expires_at?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(at.0))
    }

    /// True if a client has asked for their expiry, or that they have none. The bucket's time to live
    /// then does not renew them. Only a get tells, also in a batch.
    #[must_use]
    pub fn has_custom_expiry(&self) -> bool {
        self.custom_expiry.is_some()
    }

    /// The type of the version at `index`, if it merges by itself. `None` for a plain value.
    #[must_use]
    pub fn kind(&self, index: usize) -> Option<Kind> {
        self.about.get(index)?.kind
    }

    /// The only version. `None` if there is none or more than one.
    #[must_use]
    pub fn only(&self) -> Option<&Version> {
        if let [version] = self.versions.as_slice() { Some(version) } else { None }
    }

    /// True if there is more than one version, so that they must be merged.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        self.versions.len() > 1
    }

    /// The versions.
    pub fn iter(&self) -> std::slice::Iter<'_, Version> {
        self.versions.iter()
    }

    /// The number of versions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.versions.len()
    }

    /// True if there is no version.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }

    /// The versions, owned.
    #[must_use]
    pub fn into_vec(self) -> Vec<Version> {
        self.versions
    }
}

/// Equal if the versions are: their expiry does not count.
impl PartialEq for Siblings {
    fn eq(&self, other: &Self) -> bool {
        self.versions == other.versions
    }
}

impl Eq for Siblings {}

impl<'a> IntoIterator for &'a Siblings {
    type Item = &'a Version;
    type IntoIter = std::slice::Iter<'a, Version>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl IntoIterator for Siblings {
    type Item = Version;
    type IntoIter = std::vec::IntoIter<Version>;

    fn into_iter(self) -> Self::IntoIter {
        self.versions.into_iter()
    }
}
