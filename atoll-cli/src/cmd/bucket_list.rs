//! `atoll bucket list`.

use atoll_client::{BucketEntry, BucketList, Client};
use serde_json::json;

use crate::output::{Done, Output, cell};
use crate::{exit, human};

/// Prints one line for each bucket. Notes say why the list may be incomplete.
pub(super) async fn run(client: &Client, output: Output) -> Done {
    let buckets = client.cluster().bucket_list().await?;
    if output.is_json() {
        output.document(&buckets)?;
        return Ok(exit::OK);
    }
    let rows: Vec<_> = buckets.list.iter().map(row).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let [name_width, props_width, objects_width, bytes_width] = [0, 1, 2, 3].map(width);
    for [name, props, objects, bytes] in &rows {
        output.line(format!(
            "{name:name_width$}  {props:props_width$}  {objects:>objects_width$}  {bytes:>bytes_width$}"
        ))?;
    }
    match doubt(&buckets) {
        Some(doubt) => output.note(format!("buckets and objects may be missing: {doubt}")),
        None if rows.is_empty() => output.note("no buckets"),
        None => {}
    }
    Ok(exit::OK)
}

/// The approximate number of objects in a bucket, if the cluster has counted them all.
pub(super) async fn estimate(client: &Client, bucket: &str) -> Option<u64> {
    let buckets = client.cluster().bucket_list().await.ok().filter(|buckets| buckets.complete)?;
    buckets.list.iter().find(|entry| entry.bucket == bucket).map(|entry| entry.objects)
}

fn row(BucketEntry { bucket, props, objects, bytes, .. }: &BucketEntry) -> [String; 4] {
    let reconciliation = cell(&json!(props.reconciliation));
    [
        bucket.clone(),
        format!("n={} r={} w={} {reconciliation} {}", props.n, props.r, props.w, props.durability),
        format!("{objects} objects"),
        human::bytes(*bytes),
    ]
}

/// The reasons why the list is incomplete, if it is.
fn doubt(buckets: &BucketList) -> Option<String> {
    if buckets.complete && !buckets.truncated {
        return None;
    }
    let hosts = [
        ("still counting on", &buckets.counting),
        ("no answer from", &buckets.silent),
        ("an earlier release on", &buckets.outdated),
    ];
    let named = hosts.iter().filter(|(_, names)| !names.is_empty());
    let mut reasons: Vec<_> =
        named.map(|(reason, names)| format!("{reason} {}", names.join(", "))).collect();
    if buckets.truncated {
        reasons.push("there are more buckets than hosts count".to_owned());
    }
    if reasons.is_empty() {
        reasons.push("not all partitions are counted".to_owned());
    }
    Some(reasons.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_incomplete_list_is_doubted() {
        let silent = BucketList { silent: vec!["a".into(), "b".into()], ..BucketList::default() };
        assert_eq!(doubt(&silent).unwrap(), "no answer from a, b");
        assert_eq!(doubt(&BucketList { complete: true, ..silent }), None);
        assert!(doubt(&BucketList::default()).is_some(), "a router of an earlier release");
    }
}
