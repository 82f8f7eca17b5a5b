//! The schemas of changes, and of the values that they make.
//!
//! Each type of change is a schema of its own. In one object with all fields, generated Java would
//! send the unused lists as empty ones, and every change would be refused.

#![expect(dead_code, reason = "described, never built: `dynamo_core` reads and writes them")]

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

/// A change of a counter, set, register or map. The first change of a key decides its type.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum Change {
    Counter(CounterChange),
    Set(SetChange),
    Register(RegisterChange),
    Map(MapChange),
}

/// A change of one field of a map. The first change of a field decides its type.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum FieldChange {
    Counter(CounterChange),
    Set(SetChange),
    Register(RegisterChange),
    #[schema(no_recursion)]
    Map(MapChange),
}

/// Adds to a counter. Concurrent increments all count.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"increment": -2})))]
pub(crate) struct CounterChange {
    /// The amount to add; negative to subtract.
    increment: i64,
}

/// Changes a set of strings. Removals come first. A member has at most 1,024 bytes.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(min_properties = 1, examples(json!({"add": ["a"], "remove": ["b"]})))]
pub(crate) struct SetChange {
    /// Members to add. An empty list creates the set.
    add: Option<Vec<String>>,
    /// Members to remove. With a context, only the adds that it has observed are cancelled.
    remove: Option<Vec<String>>,
}

/// Replaces the value of a register. Of concurrent changes the later one wins. A whole number also
/// assigns a counter, and can be incremented.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"set": {"any": "JSON"}})))]
pub(crate) struct RegisterChange {
    /// Any JSON value.
    set: Value,
}

/// Changes fields of a map. Removals come first. A field name has at most 1,024 bytes. Maps are
/// nested at most four deep.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(min_properties = 1, examples(json!({"update": {"book": {"increment": 1}}, "drop": ["pen"]})))]
pub(crate) struct MapChange {
    /// Changes by field name. An empty object creates the map.
    update: Option<BTreeMap<String, FieldChange>>,
    /// Fields to remove. With a context, only the changes that it has observed are cancelled.
    drop: Option<Vec<String>>,
}

/// The value of a counter.
#[derive(ToSchema)]
pub(crate) struct CounterValue(i64);

/// The members of a set, in the order of their bytes.
#[derive(ToSchema)]
pub(crate) struct SetValue(Vec<String>);

/// The fields of a map. Each is the value of a counter, set, register or map.
#[derive(ToSchema)]
pub(crate) struct MapValue(BTreeMap<String, Value>);

/// The value of a counter, set, register or map. `X-Atoll-Type` says if it is a `CounterValue`, a
/// `SetValue`, a `MapValue` or a register, which is any JSON.
// No `anyOf`: the Java generated for it does not compile, or reads a register's 1.5 as a counter's 1.
#[derive(ToSchema)]
pub(crate) struct TypedValue(Value);
