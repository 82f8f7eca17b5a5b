//! Generations order versions before their timestamps, in buckets with `delete_wins`.

use serde::{Deserialize, Serialize};

use crate::versions::clock::hlc::Hlc;

/// The stamp of the latest winning delete that a version has seen. Unlike a count, it lets a delete
/// win at a coordinator that knows nothing of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation(pub Hlc);

impl Generation {
    /// True before any winning delete. No format states this generation.
    pub fn is_first(&self) -> bool {
        *self == Self::default()
    }
}
