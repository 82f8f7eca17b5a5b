//! Online backup and restore.
//!
//! | module | subject |
//! |---|---|
//! | `repository` | the files of all backups at one location |
//! | [`mod@format`], [`manifest`] | readers for the backups of releases before 0.4.0 |
//! | `source` | one backup of either format, as a stream of records |
//! | `selection` | the backup that a command line means |
//! | `backup` | `atoll backup`, with `list`, `verify` and `prune` |
//! | `restore` | `atoll restore`: a merge, or a rollback |
//! | `unreadable` | records that no replica can read |
//!
//! A restore recomputes the placement of every key: the cluster may have different members and a
//! different partition count.
//!
//! A backup compares the Merkle leaves with those of the previous backup, then the key digests of the
//! leaves that differ, and stores the changes as a new layer. Above about ten million objects, a 1%
//! change touches most leaves: nodes then scan most of their data, but still send only the changes.

pub(crate) mod backup;
pub mod format;
pub mod manifest;
mod repository;
pub(crate) mod restore;
mod selection;
mod source;
pub(crate) mod unreadable;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use atoll_client::{Cluster, Error};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::REPLICA_BATCH_MAX;
use dynamo_core::operators::messages::backup::{FetchRequest, LeafSums, SumsRequest};
use dynamo_core::versions::record::Record;

use crate::exit;
use crate::output::Failure;
use crate::retry::with_retries;

/// Parts of a backup that are read or written at once.
const CONCURRENCY_DEFAULT: u16 = 4;

/// Maximum number of parts at once. Background permits limit the work, so more would only wait.
const CONCURRENCY_MAX: i64 = 64;

/// Seconds to wait for hinted handoff, which starts within seconds if the target is up.
const HINTS_WAIT_S: u64 = 10;

/// Pause between two polls of hints or health.
const POLL: Duration = Duration::from_millis(200);

fn failed(why: impl ToString) -> Failure {
    Failure::new(exit::FAILURE, why.to_string())
}

/// An RFC 3339 time in UTC, without fractional seconds.
fn seconds(time: &str) -> String {
    format!("{}Z", time.split(['.', 'Z']).next().unwrap_or(time))
}

/// A time as the id of a backup begins with it.
fn id_time(time: &str) -> String {
    seconds(time).replace(['-', ':'], "")
}

async fn leaf_sums(cluster: &Cluster, range: SumsRequest) -> Result<LeafSums, Error> {
    with_retries(|| cluster.leaf_sums(&range)).await
}

/// Fetches the records of a non-empty prefix of `objects`. Also counts unreadable replicas.
async fn fetch_first(
    cluster: &Cluster,
    objects: &[ObjectKey],
) -> Result<(Vec<Option<Record>>, u64), Error> {
    let objects = &objects[..objects.len().min(REPLICA_BATCH_MAX)];
    let request = FetchRequest { objects: objects.iter().map(Into::into).collect() };
    let page = with_retries(|| cluster.fetch_records(&request)).await?;
    let last = objects.iter().position(|object| Some(object) == page.next.as_ref());
    let read = last.map_or(objects, |last| &objects[..=last]);
    let mut found: BTreeMap<_, _> = page.records.into_iter().collect();
    Ok((read.iter().map(|object| found.remove(object)).collect(), page.unreadable))
}

/// Waits for the hints that exist now. Returns how many are left; `None` if that is unknown.
async fn undelivered_hints(cluster: &Cluster, wait_s: u64) -> Option<u64> {
    let (began, point) = (Instant::now(), cluster.hint_sync_point().await.ok()?);
    loop {
        let status = cluster.hint_sync_status(point["id"].as_str()?).await.ok()?;
        match status["hints"].as_u64()? {
            0 => return (status["done"] == true).then_some(0),
            left if began.elapsed().as_secs() >= wait_s => return Some(left),
            _ => tokio::time::sleep(POLL).await,
        }
    }
}
