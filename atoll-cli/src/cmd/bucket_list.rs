//! `atoll bucket list`.

use atoll_client::{BucketEntry, BucketList, Client};
use serde_json::json;

use crate::output::{Done, Output, cell, table, trimmed};
use crate::{exit, human};

/// Prints one line for each bucket. The header is a note, as scripts take each line for a bucket.
/// Other notes say why the list may be incomplete.
pub(super) async fn run(client: &Client, output: Output) -> Done {
    let buckets = client.cluster().bucket_list().await?;
    if output.is_json() {
        output.document(&buckets)?;
        return Ok(exit::OK);
    }
    let ring = client.cluster().ring().await?;
    let row = |entry: &BucketEntry| {
        let is_local =
            ring.local_buckets.contains(&entry.bucket) || ring.local_by_default && !entry.own;
        let mut row = row(entry, buckets.complete, is_local);
        if ring.delete_wins.contains(&entry.bucket) {
            row[1].push_str(" delete_wins");
        }
        if let Some(seconds) = ring.touch_interval_s.get(&entry.bucket) {
            row[1].push_str(&format!(" touch_interval_s={seconds}"));
        }
        if let Some(feed) = ring.feeds.get(&entry.bucket) {
            row[1].push_str(&format!(" feed_s={}", feed.seconds));
        }
        row
    };
    let mut rows = table(vec!["BUCKET", "PROPERTIES", "OBJECTS", "SIZE"]);
    rows.add_rows(buckets.list.iter().map(row));
    if let Some((header, lines)) = trimmed(&rows).split_once('\n') {
        output.note(header);
        output.line(lines)?;
    }
    match doubt(&buckets) {
        Some(doubt) => output.note(format!("buckets and objects may be missing: {doubt}")),
        None if buckets.list.is_empty() => output.note("no buckets"),
        None => {}
    }
    Ok(exit::OK)
}

/// The approximate number of objects in a bucket, if the cluster has counted them all.
pub(super) async fn estimate(client: &Client, bucket: &str) -> Option<u64> {
    let buckets = client.cluster().bucket_list().await.ok().filter(|buckets| buckets.complete)?;
    buckets.list.iter().find(|entry| entry.bucket == bucket).map(|entry| entry.objects)
}

fn row(entry: &BucketEntry, is_complete: bool, is_at_home: bool) -> [String; 4] {
    let BucketEntry { bucket, props, objects, bytes, .. } = entry;
    let is_known = is_complete || *objects > 0;
    let known = |text: String| if is_known { text } else { "-".to_owned() };
    let reconciliation = cell(&json!(props.reconciliation));
    let regions = if is_at_home { " regions=none" } else { "" };
    let ttl = if props.ttl_s > 0 { format!(" ttl_s={}", props.ttl_s) } else { String::new() };
    let (n, r, w, durability) = (props.n, props.r, props.w, props.durability);
    [
        bucket.clone(),
        format!("n={n} r={r} w={w} {reconciliation} {durability}{ttl}{regions}"),
        known(objects.to_string()),
        known(human::bytes(*bytes)),
    ]
}

/// The reasons why the list is incomplete, if it is.
fn doubt(buckets: &BucketList) -> Option<String> {
    if buckets.complete && !buckets.truncated {
        return None;
    }
    let hosts = [
        ("still counting on", &buckets.counting),
        ("no response from", &buckets.silent),
        ("an earlier release on", &buckets.outdated),
    ];
    let named = hosts.iter().filter(|(_, names)| !names.is_empty());
    let mut reasons: Vec<_> =
        named.map(|(reason, names)| format!("{reason} {}", names.join(", "))).collect();
    if buckets.truncated {
        reasons.push("too many buckets for hosts to count".to_owned());
    }
    if reasons.is_empty() {
        reasons.push("not all partitions are counted".to_owned());
    }
    Some(reasons.join("; "))
}

#[cfg(test)]
mod tests {
    use atoll_client::BucketProps;

    use super::*;

    #[test]
    fn a_bucket_is_empty_only_in_a_complete_list() {
        let sizes = |objects, is_complete| {
            let (bucket, props) = ("b".to_owned(), BucketProps::default());
            let entry = BucketEntry { bucket, own: true, props, objects, bytes: objects };
            row(&entry, is_complete, false)[2..].join(", ")
        };
        assert_eq!(
            [sizes(0, true), sizes(0, false), sizes(7, false)],
            ["0, 0 B", "-, -", "7, 7 B"]
        );
    }

    #[test]
    fn a_ttl_is_shown() {
        let props = BucketProps { ttl_s: 60, ..BucketProps::default() };
        let entry = BucketEntry { bucket: "b".to_owned(), own: true, props, objects: 0, bytes: 0 };
        assert!(row(&entry, true, false)[1].ends_with("fsync ttl_s=60"));
    }

    #[test]
    fn only_an_incomplete_list_is_doubted() {
        let silent = BucketList { silent: vec!["a".into(), "b".into()], ..BucketList::default() };
        assert_eq!(doubt(&silent).unwrap(), "no response from a, b");
        assert_eq!(doubt(&BucketList { complete: true, ..silent }), None);
        assert!(doubt(&BucketList::default()).is_some());
    }
}
