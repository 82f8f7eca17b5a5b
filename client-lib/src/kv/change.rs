//! CRDT updates.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A change of a counter, set, register or map, for [`Bucket::change`](crate::Bucket::change).
///
/// ```
/// use atoll_client::Change;
///
/// let change = Change::update([("book", Change::increment(1)), ("coupon", Change::set("SPRING"))]);
/// ```
///
/// Any change of the HTTP API can be made from its JSON, with [`From`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Change(Value);

impl Change {
    /// Adds `amount` to a counter.
    #[must_use]
    pub fn increment(amount: i64) -> Self {
        Self(json!({ "increment": amount }))
    }

    /// Adds members to a set.
    pub fn add(members: impl IntoIterator<Item: Into<String>>) -> Self {
        Self(json!({ "add": texts(members) }))
    }

    /// Removes members from a set.
    pub fn remove(members: impl IntoIterator<Item: Into<String>>) -> Self {
        Self(json!({ "remove": texts(members) }))
    }

    /// Sets a register. A whole number also assigns a counter, and can be incremented.
    ///
    /// JSON has no NaN or infinity. The conversion to [`Value`] turns them into `null`, so check
    /// [`f64::is_finite`] first.
    pub fn set(value: impl Into<Value>) -> Self {
        Self(json!({ "set": value.into() }))
    }

    /// Changes fields of a map, which may be maps themselves. Of two changes of one field, the last counts.
    pub fn update<N: Into<String>>(fields: impl IntoIterator<Item = (N, Self)>) -> Self {
        let fields: Value = fields.into_iter().map(|(name, change)| (name, change.0)).collect();
        Self(json!({ "update": fields }))
    }

    /// Removes fields from a map.
    pub fn drop(fields: impl IntoIterator<Item: Into<String>>) -> Self {
        Self(json!({ "drop": texts(fields) }))
    }

    pub(crate) fn into_json(self) -> String {
        self.0.to_string()
    }
}

impl From<Value> for Change {
    fn from(json: Value) -> Self {
        Self(json)
    }
}

fn texts(items: impl IntoIterator<Item: Into<String>>) -> Vec<String> {
    items.into_iter().map(Into::into).collect()
}
