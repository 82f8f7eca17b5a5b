//! The causal context: the versions of one key that a client has seen.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// An opaque token from a response. Send it with the next put, so that the put supersedes exactly
/// the versions that its author has seen. The cluster signs it and binds it to bucket and key. A
/// token that was altered, or belongs to another key, is refused.
///
/// Contexts may be stored: they stay valid as long as the cluster's secret does.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Context {
    token: Arc<str>,
    /// True if it is from a read that has found a deleted key.
    #[serde(skip)]
    pub(crate) is_of_deleted: bool,
}

impl Context {
    /// The context from a token that was kept as text.
    #[must_use]
    pub fn from_token(token: &str) -> Self {
        Self { token: token.into(), is_of_deleted: false }
    }

    /// The context of a read that has found `versions` live versions.
    pub(crate) fn of_read(token: &str, versions: usize) -> Self {
        Self { token: token.into(), is_of_deleted: versions == 0 }
    }

    /// The token as text, to be kept.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.token
    }
}

impl PartialEq for Context {
    fn eq(&self, other: &Self) -> bool {
        self.token == other.token
    }
}

impl Eq for Context {}

impl Hash for Context {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.token.hash(state);
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.token)
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.token.get(..12).unwrap_or(&self.token);
        write!(f, "Context({shown}…, {} bytes)", self.token.len())
    }
}
