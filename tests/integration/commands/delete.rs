//! Nothing is deleted by mistake, and a bucket that is deleted stays so.

use serde_json::Value;
use tests::harness::{Cluster, eventually, hints_drain};

use super::{complaint, run, set_bucket};
use crate::scene::scene;

pub(super) fn a_dry_run_and_a_missing_confirmation_delete_nothing(cluster: &Cluster) {
    let said = run(cluster, &["load", "b", "--key", "id"], "id,v\na1,\na2,\nid,v\nb1,\n,\n");
    assert_eq!(said, "stored 3 objects, 54 bytes, 1 blank line, 1 repeated header\n");
    assert_eq!(run(cluster, &["delete", "b", "a1", "--dry-run"], ""), "a1\n");
    assert_eq!(run(cluster, &["delete", "b", "a", "--dry-run"], ""), "");
    let all = "a1\na2\nb1\n";
    assert_eq!(run(cluster, &["delete", "b", "--prefix", "a", "--dry-run"], ""), "a1\na2\n");
    for command in [&["delete", "b", "--all"], &["bucket", "delete", "b"]] {
        assert_eq!(run(cluster, &[&command[..], &["--dry-run", "--yes"]].concat(), ""), all);
        let (code, said) = complaint(cluster, command, "y\n");
        assert!(code == 2 && said.contains("--yes"), "{said}");
    }
    a_get_that_finds_nothing_allows_no_delete(cluster);
    a_key_is_not_taken_for_a_prefix(cluster);
    assert_eq!(run(cluster, &["list", "b"], ""), all);
    assert_eq!(complaint(cluster, &["bucket", "delete", "typo", "--yes"], "").0, 3);
    let (code, said) = complaint(cluster, &["delete", "typo", "--all"], "");
    assert!(code == 3 && said.contains("no bucket typo"), "{said}");
    for command in [&["put", "b", "a1", "other"][..], &["get", "b", "a1"]] {
        let (_, said) = complaint(cluster, command, "");
        assert!(said.contains("put --replace"), "{said}");
    }
}

fn a_key_is_not_taken_for_a_prefix(cluster: &Cluster) {
    run(cluster, &["load", "dashes", "--key", "id"], "id\n--prefix=a\n-x\nann\n");
    for words in [&["--prefix=a"][..], &["--prefix=a", "--yes"], &["--prefix=-"], &["--prefix"]] {
        assert_eq!(complaint(cluster, &[&["delete", "dashes"], words].concat(), "").0, 2);
    }
    run(cluster, &["delete", "dashes", "--", "--prefix=a"], "");
    assert_eq!(run(cluster, &["list", "dashes"], ""), "-x\nann\n");
    run(cluster, &["delete", "dashes", "--prefix=-", "--yes"], "");
    assert_eq!(run(cluster, &["list", "dashes"], ""), "ann\n");
}

fn a_get_that_finds_nothing_allows_no_delete(cluster: &Cluster) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("context");
    let file = path.to_str().expect("UTF-8");
    let with_file = |verb, key| complaint(cluster, &[verb, "b", key, "--context-file", file], "");
    let (code, said) = with_file("delete", "a1");
    assert!(code != 0 && said.contains("cannot read"), "{said}");
    // At first there is no file. Then it has the context of an earlier get.
    for _ in 0..2 {
        assert_eq!(with_file("get", "absent").0, 3);
        assert_eq!(std::fs::read_to_string(&path).expect("a file"), "");
        let (code, said) = with_file("delete", "a1");
        assert!(code != 0 && said.contains("nothing to remove"), "{said}");
        run(cluster, &["get", "b", "a1", "--context-file", file], "");
    }
}

#[test]
fn buckets_are_emptied_and_deleted_while_a_host_is_away() {
    let cluster = &scene(3);
    let table: String = (0..600).map(|number| format!("{number}\n")).collect();
    for bucket in ["emptied", "gone"] {
        set_bucket(cluster, bucket, &["--reconciliation", "lww"]);
        run(cluster, &["load", bucket, "--key", "id", "--w", "all"], &format!("id\n{table}"));
    }
    cluster.dev("stop", 3, &[]);
    let has_line = |bucket: &str, end: &str| {
        let listed = run(cluster, &["bucket", "list"], "");
        let mut lines =
            listed.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        lines.any(|line| line.starts_with(bucket) && line.ends_with(end))
    };
    eventually("the objects are counted", || has_line("gone n=3", "lww fsync 600 6.92 KiB"));
    assert!(complaint(cluster, &["bucket", "list"], "").1.starts_with("BUCKET "));
    assert!(run(cluster, &["bucket", "list"], "").starts_with("emptied "), "scripts get no header");
    eventually("the disks of two hosts are shown", || {
        let status = run(cluster, &["status"], "");
        let hosts = status.lines().filter(|line| line.starts_with("host-"));
        hosts.filter(|line| line.ends_with("iB")).count() == 2 && status.contains(" -\n")
    });
    let said = run(cluster, &["delete", "emptied", "--all", "--yes"], "");
    assert_eq!(said, "deleted 600 objects of emptied\n");
    let said = run(cluster, &["bucket", "delete", "gone", "--yes"], "");
    assert_eq!(said, "deleted 600 objects of gone and its properties\n");
    cluster.dev("start", 3, &[]);
    hints_drain(cluster);
    for bucket in ["emptied", "gone"] {
        assert_eq!(run(cluster, &["list", bucket, "--r", "all"], ""), "");
    }
    eventually("host 3 knows which properties are left", || {
        let ring = cluster.http.get(&format!("{}/v1/ring", cluster.router(3))).json();
        ring["buckets"]["emptied"].is_object() && ring["buckets"]["gone"].is_null()
    });
    eventually("one empty bucket is left", || {
        has_line("emptied", " 0 0 B") && !has_line("gone", "")
    });
    assert_eq!(run(cluster, &["delete", "emptied", "--all"], ""), "deleted 0 objects of emptied\n");
}

#[test]
fn the_delete_of_a_bucket_warns_of_hints_and_of_silent_hosts() {
    let cluster = &scene(3);
    let delete = ["bucket", "delete", "b", "--yes"];
    let document = |more: &[&str]| -> Value {
        let printed = run(cluster, &[&delete[..], &["--json"], more].concat(), "");
        serde_json::from_str(&printed).expect("one document")
    };
    run(cluster, &["put", "b", "early", "v", "--w", "all"], "");
    eventually("there is no warning", || document(&["--dry-run"])["warnings"].is_null());

    cluster.dev("stop", 3, &[]);
    let preview = document(&["--dry-run"]);
    let warning = preview["warnings"][0].to_string();
    assert!(warning.contains("host-3") && warning.contains("did not respond"), "{preview}");

    run(cluster, &["put", "b", "late", "v"], "");
    let health = format!("{}/v1/cluster/health", cluster.router(1));
    eventually("a hint is stored", || cluster.http.get(&health).json()["hints"].as_u64() > Some(0));
    eventually("the text has the warning", || {
        let (code, said) = complaint(cluster, &[&delete[..], &["--dry-run"]].concat(), "");
        code == 0 && said.contains("undelivered hint") && said.contains("`atoll hints --wait`")
    });
    let done = document(&[]);
    assert!(done["deleted"] == 2 && done["warnings"][0].is_string(), "{done}");
    let (code, said) = complaint(cluster, &delete, "");
    assert!(code == 3 && said.starts_with("warning: "), "hints may have the only objects: {said}");
}
