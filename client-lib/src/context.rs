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
    text: Arc<str>,
}

/// Begins the text of a context from a read that has found a deleted or expired key. All clients use
/// it, and no token has it.
const ABSENT_MARK: char = '~';

impl Context {
    /// The context from its [text](Self::as_str), or from the token in a response.
    #[must_use]
    pub fn from_token(token: &str) -> Self {
        Self { text: token.into() }
    }

    /// The context of a read that has found `versions` live versions.
    pub(crate) fn of_read(token: &str, versions: usize) -> Self {
        match versions {
            0 => Self::from_token(&format!("{ABSENT_MARK}{token}")),
            _ => Self::from_token(token),
        }
    }

    /// The context as text, to be kept. After a read that found nothing, it begins with `~`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// What a request sends.
    pub(crate) fn token(&self) -> &str {
        self.text.strip_prefix(ABSENT_MARK).unwrap_or(&self.text)
    }

    /// True if it is from a read that found nothing.
    pub(crate) fn is_of_absence(&self) -> bool {
        self.text.starts_with(ABSENT_MARK)
    }
}

impl PartialEq for Context {
    fn eq(&self, other: &Self) -> bool {
        self.token() == other.token()
    }
}

impl Eq for Context {}

impl Hash for Context {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.token().hash(state);
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.text.get(..12).unwrap_or(&self.text);
        write!(f, "Context({shown}…, {} bytes)", self.text.len())
    }
}
