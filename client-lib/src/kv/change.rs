//! CRDT updates.

use serde::ser::Error as _;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use crate::kv::finite;

/// A change of a counter, set, register or map, for [`Bucket::change`](crate::Bucket::change).
///
/// ```
/// use atoll_client::Change;
///
/// let change = Change::update([("book", Change::increment(1)), ("coupon", Change::set("SPRING"))]);
/// ```
///
/// Any change of the HTTP API can be made from its JSON, with [`From`].
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "Value")]
pub struct Change(Result<Value, String>);

impl Change {
    /// Adds `amount` to a counter.
    #[must_use]
    pub fn increment(amount: i64) -> Self {
        json!({ "increment": amount }).into()
    }

    /// Adds members to a set.
    pub fn add(members: impl IntoIterator<Item: Into<String>>) -> Self {
        json!({ "add": texts(members) }).into()
    }

    /// Removes members from a set.
    pub fn remove(members: impl IntoIterator<Item: Into<String>>) -> Self {
        json!({ "remove": texts(members) }).into()
    }

    /// Sets a register. A whole number also assigns a counter, and can be incremented.
    ///
    /// If JSON cannot store the value, for example a NaN or an infinity, the write fails with
    /// [`Error::Parameter`](crate::Error::Parameter). Pass such numbers directly or in your own types,
    /// because [`json!`] turns them into `null` before they can be noticed.
    pub fn set(value: impl Serialize) -> Self {
        let value = finite::check(&value).and_then(|()| serde_json::to_value(value));
        Self(value.map(|value| json!({ "set": value })).map_err(|error| error.to_string()))
    }

    /// Changes fields of a map, which may be maps themselves. Of two changes of one field, the last counts.
    pub fn update<N: Into<String>>(fields: impl IntoIterator<Item = (N, Self)>) -> Self {
        let fields: Result<Value, _> =
            fields.into_iter().map(|(name, change)| change.0.map(|json| (name, json))).collect();
        Self(fields.map(|fields| json!({ "update": fields })))
    }

    /// Removes fields from a map.
    pub fn drop(fields: impl IntoIterator<Item: Into<String>>) -> Self {
        json!({ "drop": texts(fields) }).into()
    }

    /// Its JSON, or the reason why it has none.
    pub(crate) fn into_json(self) -> Result<String, String> {
        self.0.map(|json| json.to_string())
    }
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_ref().map_err(S::Error::custom)?.serialize(serializer)
    }
}

impl From<Value> for Change {
    fn from(json: Value) -> Self {
        Self(Ok(json))
    }
}

fn texts(items: impl IntoIterator<Item: Into<String>>) -> Vec<String> {
    items.into_iter().map(Into::into).collect()
}
