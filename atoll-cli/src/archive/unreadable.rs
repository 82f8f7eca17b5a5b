//! Records that no replica can read.
//!
//! Invariant: such a record is never taken for an absent one. A backup keeps its earlier copy and fails,
//! and only an operator's restore or delete replaces it.

use std::fmt::Write;
use std::time::Duration;

use atoll_client::{Client, Cluster, Error};
use dynamo_core::entropy::Entropy;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::messages::tree::ObjectDto;
use dynamo_core::repair::survey::restore::rollback::blind_delete;
use dynamo_core::versions::record::Record;
use serde::{Deserialize, Serialize};
use serde_json::json;
use service_kit::rng::OsEntropy;

use super::fetch_first;
use super::restore::clock::Clock;
use super::restore::pages::send;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Failure, Output};
use crate::text::Key;

/// What an operator does about the keys that a command has named.
pub(crate) const REMEDY: &str = "\
    If a host or region is down, start it and run `atoll repair --wait`. Otherwise restore each key \
    with `atoll restore LOCATION --bucket BUCKET --key KEY`, or give it up with `atoll delete BUCKET \
    KEY --unreadable`";

/// A node that has just given up a partition responds as for an unreadable record. Gossip tells the
/// routers within this time.
const CONFIRMATION_PAUSE: Duration = Duration::from_secs(3);

/// Keys that are named. A host with more unreadable records replaces its file.
const NAMED_MAX: usize = 1_000;

/// What the replicas have of an object.
pub(super) enum Fetched {
    Record(Record),
    Absent,
    Unreadable,
}

impl From<Option<Record>> for Fetched {
    fn from(record: Option<Record>) -> Self {
        record.map_or(Self::Absent, Self::Record)
    }
}

/// As [`fetch_first`], but tells unreadable records from absent ones.
pub(super) async fn fetch_checked(
    cluster: &Cluster,
    objects: &[ObjectKey],
) -> Result<(Vec<Fetched>, u64), Error> {
    let (records, replicas) = fetch_first(cluster, objects).await?;
    if replicas > 0 && records.contains(&None) {
        tokio::time::sleep(CONFIRMATION_PAUSE).await;
    }
    let mut fetched = Vec::new();
    for (object, record) in objects.iter().zip(records) {
        if replicas == 0 || record.is_some() {
            fetched.push(record.into());
            continue;
        }
        // A response only counts the unreadable replicas, so each key is read alone.
        let (mut again, replicas) = fetch_first(cluster, std::slice::from_ref(object)).await?;
        fetched.push(match again.pop().flatten() {
            None if replicas > 0 => Fetched::Unreadable,
            record => record.into(),
        });
    }
    Ok((fetched, replicas))
}

/// The keys that no replica could read. It is part of the summary of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnreadableKeys {
    named: Vec<ObjectDto>,
    /// True if there may be others: too many, or those of a host that does not name them.
    pub(super) more: bool,
}

impl UnreadableKeys {
    pub(crate) fn is_empty(&self) -> bool {
        self.named.is_empty() && !self.more
    }

    pub(super) fn contains(&self, object: &ObjectKey) -> bool {
        self.named.iter().any(|it| it.key == object.key() && it.bucket == object.bucket().as_str())
    }

    pub(crate) fn add(&mut self, object: &ObjectKey) {
        match self.contains(object) {
            true => {}
            false if self.named.len() < NAMED_MAX => self.named.push(object.into()),
            false => self.more = true,
        }
    }

    /// A heading, and a line for each key.
    pub(crate) fn describe(&self) -> String {
        let mut text = match self.named.len() {
            0 => "some records could not be read:".to_owned(),
            count => format!("no replica could read {}:", counted(count as u64, "record")),
        };
        for ObjectDto { bucket, key } in &self.named {
            write!(text, "\n  {bucket} {}", Key(key.clone())).ok();
        }
        if self.more {
            text +=
                "\n  not all keys are known; `atoll verify` names them once all hosts are upgraded";
        }
        text
    }
}

/// `atoll delete --unreadable`. All replicas must respond, because any of them may have an intact copy.
pub(crate) async fn delete(client: &Client, bucket: &str, key: &Key, output: Output) -> Done {
    let name = bucket.parse().and_then(|bucket| ObjectKey::new(bucket, key.0.clone()));
    let object = name.map_err(Error::from)?;
    let cluster = client.cluster().reading_all_replicas();
    // The time before the read, so that a later write wins.
    let now = Clock::of(&cluster).await?.now();
    let refusal =
        |exit, why| Failure::new(exit, format!("{bucket} {key} {why}; nothing was deleted"));
    match fetch_checked(&cluster, std::slice::from_ref(&object)).await?.0.pop() {
        Some(Fetched::Unreadable) => {}
        Some(Fetched::Record(_)) => return Err(refusal(exit::CONFLICT, "has a readable replica")),
        Some(Fetched::Absent) | None => return Err(refusal(exit::NOT_FOUND, "has no record")),
    }
    send(&cluster, [(object, blind_delete(now, OsEntropy.next_u64()))]).await?;
    if output.is_json() {
        output.document(&key.added_to(json!({ "bucket": bucket, "deleted": true })))?;
    } else {
        output.line(format!("deleted the unreadable record of {bucket} {key}"))?;
    }
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_have_the_golden_form_and_a_limit() {
        let object = |key: usize| ObjectKey::parse("b", &key.to_string()).unwrap();
        let mut keys = UnreadableKeys::default();
        keys.add(&object(0));
        let golden = r#"{"named":[{"bucket":"b","key":"0"}],"more":false}"#;
        assert_eq!(serde_json::to_string(&keys).unwrap(), golden);
        assert_eq!(serde_json::from_str::<UnreadableKeys>(golden).unwrap(), keys);
        (0..NAMED_MAX).for_each(|key| keys.add(&object(key)));
        assert!(!keys.more);
        keys.add(&object(NAMED_MAX));
        assert!(keys.more && keys.named.len() == NAMED_MAX);
    }
}
