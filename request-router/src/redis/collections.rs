//! Hashes, sets and numbers as the maps, sets and counters of Atoll. Each write reads its key first:
//! the reply depends on what is there. A command that names its entries asks only for these.
//!
//! The value of a field is a register with a JSON string, or with `{"base64":"…"}` if it is not
//! UTF-8. Names of fields and members of sets are text.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::limits::CRDT_NAME_BYTES_MAX;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::crdt::change::{Change, Kind};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::command::{Addition, HashRead, SetRead, Verb};
use super::failure::Failure;
use super::reply::Reply;
use super::run::{Found, Run};
use super::spring;
use super::wire::integer;
use crate::limits::{REDIS_ENTRY_NAMES_BYTES_MAX, REDIS_RACES_MAX};
use crate::operations::Action;

/// The fields of a hash that a read has returned, each as the change that makes it.
type Fields = BTreeMap<Bytes, Change>;

impl Found {
    pub(super) fn into_string(self) -> Result<Bytes, Failure> {
        if self.view.kind.is_none() {
            return Ok(self.bytes);
        }
        match self.change()? {
            Change::Counter(number) => Ok(number.to_string().into()),
            Change::Register(json) => Ok(json),
            Change::Set { .. } | Change::Map { .. } => Err(Failure::wrong_type()),
        }
    }

    fn change(&self) -> Result<Change, Failure> {
        if self.view.kind.is_none() {
            return Err(Failure::wrong_type());
        }
        Change::parse(&self.bytes).map_err(|error| {
            tracing::error!(%error, "a coordinator has shown a state that cannot be read");
            let problem = Problem::new(ErrorCode::Internal, "the value cannot be read");
            problem.outcome(Outcome::NotApplied).into()
        })
    }
}

/// The fields or members on which the result of a command depends; `None` for all.
pub(super) fn needed_entries(verb: &Verb) -> Option<BTreeSet<String>> {
    let (names, step) = match verb {
        Verb::ReadHash(HashRead::One(name) | HashRead::Has(name) | HashRead::Length(name))
        | Verb::ReadSet(SetRead::Has(name))
        | Verb::Add(Addition::FieldIncrement(name, _), _) => (std::slice::from_ref(name), 1),
        Verb::ReadHash(HashRead::Some(names))
        | Verb::ReadSet(SetRead::HasEach(names))
        | Verb::Add(Addition::Members(names), _)
        | Verb::RemoveFields(names)
        | Verb::RemoveMembers(names) => (&names[..], 1),
        Verb::Add(Addition::Fields { pairs, .. }, _) => (&pairs[..], 2),
        _ => return None,
    };
    let names = names.iter().step_by(step);
    let bytes: usize = names.clone().map(|name| 1 + name.len()).sum();
    // No entry has a name that is not text.
    let texts = names.filter_map(|name| std::str::from_utf8(name).ok());
    (bytes <= REDIS_ENTRY_NAMES_BYTES_MAX).then(|| texts.map(str::to_owned).collect())
}

fn fields(found: Option<&Found>) -> Result<Fields, Failure> {
    match found.map(Found::change).transpose()? {
        None => Ok(Fields::new()),
        Some(Change::Map { update, .. }) => Ok(update.unwrap_or_default()),
        Some(_) => Err(Failure::wrong_type()),
    }
}

fn members(found: Option<&Found>) -> Result<BTreeSet<Bytes>, Failure> {
    match found.map(Found::change).transpose()? {
        None => Ok(BTreeSet::new()),
        Some(Change::Set { add, .. }) => Ok(add.unwrap_or_default()),
        Some(_) => Err(Failure::wrong_type()),
    }
}

/// The JSON of a register for these bytes.
fn register(bytes: &[u8]) -> Value {
    std::str::from_utf8(bytes)
        .map_or_else(|_| json!({"base64": STANDARD.encode(bytes)}), Value::from)
}

/// The bytes of a field. What was written over HTTP and is no string reads as its JSON.
fn field_value(field: &Change) -> Bytes {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Binary {
        base64: String,
    }
    match field {
        Change::Counter(number) => number.to_string().into(),
        Change::Register(json) => {
            let bytes = match json.first() {
                Some(b'"') => serde_json::from_slice(json).ok().map(String::into_bytes),
                Some(b'{') => serde_json::from_slice(json)
                    .ok()
                    .and_then(|binary: Binary| STANDARD.decode(binary.base64).ok()),
                _ => None,
            };
            bytes.map_or_else(|| json.clone(), Bytes::from)
        }
        Change::Set { .. } | Change::Map { .. } => field_json(field).to_string().into(),
    }
}

/// The value of a field as a read over HTTP shows it.
fn field_json(field: &Change) -> Value {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    match field {
        Change::Counter(number) => (*number).into(),
        Change::Register(json) => serde_json::from_slice(json).unwrap_or_default(),
        Change::Set { add, .. } => add.iter().flatten().map(text).collect(),
        Change::Map { update, .. } => {
            update.iter().flatten().map(|(name, field)| (text(name), field_json(field))).collect()
        }
    }
}

/// The name of a field, or a member.
fn name(bytes: &[u8]) -> Result<&str, Failure> {
    let text = std::str::from_utf8(bytes).ok().filter(|text| text.len() <= CRDT_NAME_BYTES_MAX);
    text.ok_or_else(|| {
        Failure::unsupported(format_args!(
            "the name of a field and a member of a set are UTF-8 of at most \
             {CRDT_NAME_BYTES_MAX} bytes"
        ))
    })
}

/// The change for an addition to the value `found`, and its reply if nobody else writes.
fn plan(addition: &Addition, found: Option<&Found>) -> Result<(Value, Reply), Failure> {
    match addition {
        Addition::Fields { pairs, replies_number } => {
            let present = fields(found)?;
            let (mut update, mut drop) = (Map::new(), BTreeSet::new());
            for [field, value] in pairs.as_chunks().0 {
                update.insert(name(field)?.to_owned(), json!({"set": register(value)}));
                if present.get(field).is_some_and(|field| field.kind() != Kind::Register) {
                    drop.insert(name(field)?);
                }
            }
            let new = update.keys().filter(|name| !present.contains_key(name.as_bytes())).count();
            let reply = if *replies_number { Reply::count(new) } else { Reply::OK };
            Ok((json!({"update": update, "drop": drop}), reply))
        }
        Addition::Members(added) => {
            let present = members(found)?;
            let added: BTreeSet<&str> = added.iter().map(|m| name(m)).collect::<Result<_, _>>()?;
            let new = added.iter().filter(|member| !present.contains(member.as_bytes())).count();
            Ok((json!({"add": added}), Reply::count(new)))
        }
        Addition::Increment(amount) => {
            let before = match found {
                None => 0,
                Some(plain) if plain.view.kind.is_none() => {
                    integer(&plain.bytes).ok_or_else(Failure::no_integer)?
                }
                Some(state) => match state.change()? {
                    Change::Counter(number) => number,
                    _ => return Err(Failure::wrong_type()),
                },
            };
            let after = before.checked_add(*amount).ok_or_else(Failure::overflow)?;
            Ok((json!({"increment": amount}), Reply::Number(after)))
        }
        Addition::FieldIncrement(field, amount) => {
            let (present, field) = (fields(found)?.remove(field), name(field)?);
            let before = present.as_ref().map_or(Some(0), |field| integer(&field_value(field)));
            let before = before.ok_or_else(|| Failure::refused("hash value is not an integer"))?;
            let after = before.checked_add(*amount).ok_or_else(Failure::overflow)?;
            Ok((json!({"update": {field: {"increment": amount}}}), Reply::Number(after)))
        }
    }
}

/// The change that creates a hash from names and values in turn, as `HSET` does. `None` if a name
/// is too long or not UTF-8.
pub fn hash_change(pairs: Vec<Bytes>) -> Option<Bytes> {
    first_change(&Addition::Fields { pairs, replies_number: false })
}

/// The change that creates a set, as `SADD` does. `None` if a member is too long or not UTF-8.
pub fn set_change(members: Vec<Bytes>) -> Option<Bytes> {
    first_change(&Addition::Members(members))
}

fn first_change(addition: &Addition) -> Option<Bytes> {
    plan(addition, None).ok().map(|(change, _)| change.to_string().into())
}

impl Run<'_> {
    pub(super) async fn read_hash(&self, key: &Bytes, read: &HashRead) -> Result<Reply, Failure> {
        let all = fields(self.find(key, true).await?.as_ref())?;
        let value = |field| Reply::Bulk(field_value(field));
        let one = |name| all.get(name).map_or(Reply::Nil, value);
        Ok(match read {
            HashRead::One(name) => one(name),
            HashRead::Some(names) => {
                // One name may be asked for many times.
                let mut replies = super::replies::Replies::new(self.app());
                names.iter().try_for_each(|name| replies.push(one(name)))?;
                replies.into_array()
            }
            HashRead::Has(name) => Reply::flag(all.contains_key(name)),
            HashRead::All => Reply::Map(
                all.iter()
                    .flat_map(|(name, field)| [Reply::Bulk(name.clone()), value(field)])
                    .collect(),
            ),
            HashRead::Length(name) => {
                Reply::count(all.get(name).map_or(0, |field| field_value(field).len()))
            }
            HashRead::Scan { pattern, values } => {
                let mut items = Vec::new();
                for (name, field) in &all {
                    if pattern.matches(name) {
                        items.push(Reply::Bulk(name.clone()));
                        items.extend(values.then(|| value(field)));
                    }
                    tokio::task::consume_budget().await;
                }
                Reply::page(0, Reply::Array(items))
            }
            HashRead::Names => Reply::Array(all.keys().cloned().map(Reply::Bulk).collect()),
            HashRead::Values => Reply::Array(all.values().map(value).collect()),
            HashRead::Count => Reply::count(all.len()),
        })
    }

    pub(super) async fn read_set(&self, key: &Bytes, read: &SetRead) -> Result<Reply, Failure> {
        let all = members(self.find(key, true).await?.as_ref())?;
        Ok(match read {
            SetRead::Has(member) => Reply::flag(all.contains(member)),
            SetRead::HasEach(members) => Reply::Array(
                members.iter().map(|member| Reply::flag(all.contains(member))).collect(),
            ),
            SetRead::Scan(pattern) => {
                let mut items = Vec::new();
                for member in all {
                    items.extend(pattern.matches(&member).then_some(Reply::Bulk(member)));
                    tokio::task::consume_budget().await;
                }
                Reply::page(0, Reply::Array(items))
            }
            SetRead::All => Reply::Set(all.into_iter().map(Reply::Bulk).collect()),
            SetRead::Count => Reply::count(all.len()),
        })
    }

    pub(super) async fn add(
        &self,
        key: &Bytes,
        addition: &Addition,
        expires_at: Option<WallMs>,
    ) -> Result<Reply, Failure> {
        for _ in 1..REDIS_RACES_MAX {
            match self.try_add(key, addition, expires_at).await? {
                // Another value has come since the read.
                Err(problem) if problem.code() == ErrorCode::WrongType => {}
                added => return Ok(added?),
            }
        }
        Ok(self.try_add(key, addition, expires_at).await??)
    }

    /// The inner error is the refusal of the change.
    async fn try_add(
        &self,
        key: &Bytes,
        addition: &Addition,
        expires_at: Option<WallMs>,
    ) -> Result<Result<Reply, Problem>, Failure> {
        let mut found = self.read(key, true).await?;
        let emptied = found.take_if(|found| found.is_emptied());
        let (change, reply) = plan(addition, found.as_ref())?;
        let is_plain = found.as_ref().is_some_and(|found| found.view.kind.is_none());
        let convert = match addition {
            // A `SET` may come after the read.
            Addition::Increment(_) => true,
            // `HSET` stores a number as a string.
            Addition::FieldIncrement(..) => found.is_some(),
            Addition::Fields { .. } | Addition::Members(_) => is_plain,
        };
        let change = Action::Change { json: self.encoded(&change)?, expires_at, convert };
        if let Some(emptied) = emptied {
            // Its type and its expiry must not pass to the new value.
            self.write_unless_deleted(key, Action::Delete, emptied.context, false).await?;
        }
        if spring::is_session_update(key, addition) {
            let context = found.and_then(|found| found.context);
            return self.update_session(key, change, context).await.map(|()| Ok(reply));
        }
        let counts = matches!(addition, Addition::Increment(_) | Addition::FieldIncrement(..));
        // `HSET` also replaces the increments that came since the read.
        let replaces = matches!(addition, Addition::Fields { .. });
        let context = found.filter(|_| !is_plain && !replaces).and_then(|found| found.context);
        let has_context = context.is_some();
        let mut written = self.write(key, change.clone(), context, counts).await?;
        if has_context && written.as_ref().is_err_and(|it| it.code() == ErrorCode::KeyDeleted) {
            written = self.write(key, change, None, counts).await?;
        }
        let written = match written {
            Ok(written) => written,
            Err(problem) => return Ok(Err(problem)),
        };
        // The coordinator may know of increments that came since the read.
        let value = written.values.first().and_then(|json| serde_json::from_slice(json).ok());
        let number = value.and_then(|value: Value| match addition {
            Addition::FieldIncrement(field, _) => value.get(name(field).ok()?)?.as_i64(),
            _ => value.as_i64(),
        });
        Ok(Ok(number.map_or(reply, Reply::Number)))
    }

    /// Writes a change that loses to the delete of its session, whether the read that gave
    /// `context` has seen that delete or not. It then counts as written just before the delete.
    async fn update_session(
        &self,
        key: &Bytes,
        change: Action,
        context: Option<String>,
    ) -> Result<(), Failure> {
        let hints = SessionHints { unless_deleted: context.is_none(), ..SessionHints::default() };
        match self.write_with(key, change, context, false, hints).await? {
            Err(problem) if problem.code() != ErrorCode::KeyDeleted => Err(problem.into()),
            _ => Ok(()),
        }
    }

    /// Removes fields or members. The key goes with the last one.
    pub(super) async fn remove(
        &self,
        key: &Bytes,
        kind: Kind,
        names: &[Bytes],
    ) -> Result<Reply, Failure> {
        let Some(found) = self.find(key, true).await? else { return Ok(Reply::count(0)) };
        let (word, present) = match kind {
            Kind::Map => ("drop", fields(Some(&found))?.into_keys().collect()),
            _ => ("remove", members(Some(&found))?),
        };
        let gone = names.iter().filter(|name| present.contains(*name)).map(|bytes| name(bytes));
        let gone: BTreeSet<&str> = gone.collect::<Result<_, _>>()?;
        let action = match gone.len() {
            0 => return Ok(Reply::count(0)),
            all if all == present.len() => Action::Delete,
            _ => {
                let json = self.encoded(&json!({word: gone}))?;
                Action::Change { json, expires_at: None, convert: false }
            }
        };
        self.write_unless_deleted(key, action, found.context, false).await?;
        Ok(Reply::count(gone.len()))
    }

    fn encoded(&self, change: &Value) -> Result<Bytes, Failure> {
        let (json, most) = (change.to_string(), self.app().config.limits.value_bytes);
        if json.len() > most {
            return Err(Failure::unsupported(format_args!(
                "a hash or set has at most {most} bytes as JSON, with binary values in base64"
            )));
        }
        Ok(json.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn fields_have_a_fixed_form() {
        assert_eq!(register(b"a\n").to_string(), r#""a\n""#);
        assert_eq!(register(b"\xac\xed").to_string(), r#"{"base64":"rO0="}"#);
        for json in ["1.5", "[\"rO0=\"]", r#"{"base64":"?"}"#, r#"{"base64":"rO0=","a":1}"#] {
            assert_eq!(field_value(&Change::Register(json.into())), json);
        }
    }

    proptest! {
        #[test]
        fn any_bytes_come_back(
            bytes in prop_oneof![vec(any::<u8>(), 0..20), any::<String>().prop_map(String::into_bytes)],
        ) {
            let stored = Change::Register(register(&bytes).to_string().into());
            prop_assert_eq!(field_value(&stored), bytes);
        }
    }
}
