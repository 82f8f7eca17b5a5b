//! What a file leaves in a bucket, and what the command says about it.

use std::collections::BTreeMap;
use std::io::Write;

use serde_json::{Value, json};
use tests::checks;
use tests::harness::{Cluster, eventually, scaled};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::commands::{attempt, complaint, run, set_bucket, start};
use crate::scene::scene;

/// The sorted values of each key.
type Contents = BTreeMap<String, Vec<String>>;

fn exported(cluster: &Cluster, bucket: &str) -> Vec<Value> {
    let text = run(cluster, &["export", bucket], "");
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn contents(cluster: &Cluster, bucket: &str) -> Contents {
    let mut contents = Contents::new();
    for line in exported(cluster, bucket) {
        let text = |field: &str| line[field].as_str().expect("text").to_owned();
        contents.entry(text("key")).or_default().push(text("value"));
    }
    contents.values_mut().for_each(|values| values.sort());
    contents
}

fn key(number: usize) -> String {
    format!("k{number:03}")
}

/// A line that `load --key key` takes, and `import` too.
fn line(number: usize, value: &str) -> String {
    json!({ "key": key(number), "value": value }).to_string()
}

fn file(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().map(|line| line + "\n").collect()
}

fn each_key(count: usize, values: impl Fn(usize) -> Vec<String>) -> Contents {
    (0..count).map(|number| (key(number), values(number))).collect()
}

#[test]
fn files_are_loaded_into_one_host() {
    checks!(
        &scene(1),
        a_repeated_key_is_reported_with_its_effect,
        doubts_about_lines_reach_the_user,
        a_marked_export_of_a_last_write_wins_bucket_keeps_its_meaning,
        an_expiry_comes_before_the_time_to_live_of_the_bucket,
        a_number_is_the_key_that_the_file_spells,
        tables_and_indented_json_are_loaded,
        all_before_a_break_is_stored_and_counted,
        a_bad_line_ends_the_command_although_its_input_stays_open,
        super::repeats::lines_of_unknown_outcome_are_repeated,
    );
}

#[test]
fn files_are_loaded_into_three_hosts() {
    checks!(
        &scene(3),
        a_file_is_stored_again_after_a_delete_and_twice_without_siblings,
        the_last_line_of_a_key_wins_at_any_concurrency,
        an_import_replaces_objects_with_all_their_versions_in_the_file,
    );
}

fn a_file_is_stored_again_after_a_delete_and_twice_without_siblings(cluster: &Cluster) {
    let lines = file((0..20).map(|number| line(number, "x")));
    let load = ["load", "--key", "key"];
    for (command, bucket) in [(&["import"][..], "imported"), (&load[..], "loaded")] {
        let command = [command, &[bucket]].concat();
        let first = run(cluster, &command, &lines);
        let stored = contents(cluster, bucket);
        assert_eq!(stored.len(), 20);
        run(cluster, &["delete", bucket, "--prefix", "k"], "");
        for _ in 0..2 {
            assert_eq!(run(cluster, &command, &lines), first);
            assert_eq!(contents(cluster, bucket), stored);
        }
    }
    set_bucket(cluster, "latest", &["--reconciliation", "lww"]);
    for value in ["a", "b", "a"] {
        run(cluster, &["import", "latest"], &line(0, value));
        assert_eq!(contents(cluster, "latest")[&key(0)], [value]);
    }
}

fn the_last_line_of_a_key_wins_at_any_concurrency(cluster: &Cluster) {
    // A key comes again within a batch, and across the border of batches.
    let round = |part: usize, value| (60 * part..60 * (part + 1)).map(move |at| line(at, value));
    let parts = scaled(2, 4);
    let lines =
        file((0..parts).flat_map(|part| ["a", "b", "a"].map(|value| round(part, value))).flatten());
    let expected = each_key(60 * parts, |number| vec![line(number, "a")]);
    for (concurrency, w) in [("50", "quorum"), ("200", "quorum"), ("1024", "1")] {
        let (latest, replaced) = (format!("latest-{concurrency}"), format!("plain-{concurrency}"));
        set_bucket(cluster, &latest, &["--reconciliation", "lww"]);
        let load = ["load", "--key", "key", "--concurrency", concurrency, "--w", w];
        for (bucket, more) in [(&latest, &[][..]), (&replaced, &["--replace"][..])] {
            let said = run(cluster, &[&load[..], &[bucket, "-"], more].concat(), &lines);
            assert!(said.starts_with(&format!("stored {} objects", 180 * parts)), "{said}");
            assert!(said.contains(&format!(", {} repeated keys", 120 * parts)), "{said}");
            // After writes with `--w 1` a read may be stale for a moment.
            eventually(bucket, || contents(cluster, bucket) == expected);
        }
    }
}

fn a_repeated_key_is_reported_with_its_effect(cluster: &Cluster) {
    set_bucket(cluster, "latest", &["--reconciliation", "lww"]);
    let cases: [(&[&str], &str); 4] = [
        (&["latest"], "only the last line"),
        (&["replaced", "--replace"], "only the last line"),
        (&["latest", "--start-line", "4"], "only the last line"),
        (&["plain"], "different values are kept"),
    ];
    for (options, effect) in cases {
        let load = [&["load", "--key", "id"], options].concat();
        let (code, said) = complaint(cluster, &load, "id,v\na,1\nb,2\na,3\nb,4\n");
        let expected = "warning: line 4 has the key of line 2, and keys repeat in 1 more line";
        assert!(code == 0 && said.starts_with(&format!("{expected}; {effect}")), "{said}");
    }
}

fn a_marked_export_of_a_last_write_wins_bucket_keeps_its_meaning(cluster: &Cluster) {
    let plain = "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n";
    let marked = plain.replace('\n', " \n");
    set_bucket(cluster, "marked-lww", &["--reconciliation", "lww"]);
    let cases = [
        ("marked", marked.as_str(), 1),
        ("marked-lww", marked.as_str(), 0),
        ("unmarked", plain, 0),
        ("marked-lww", plain, 0),
    ];
    for (bucket, lines, warnings) in cases {
        let (code, said) = complaint(cluster, &["import", bucket], lines);
        assert_eq!((code, said.matches("last-write-wins").count()), (0, warnings), "{said}");
        let exported = run(cluster, &["export", bucket], "");
        let mut exported: Vec<&str> = exported.split_inclusive('\n').collect();
        exported.sort_unstable();
        assert_eq!(exported.concat(), plain);
    }
}

fn doubts_about_lines_reach_the_user(cluster: &Cluster) {
    let load = ["--json", "load", "doubts", "--key", "id", "--encoding"];
    let report = |encoding, file: &[u8]| -> Value {
        let done = attempt(cluster, &[&load[..], &[encoding]].concat(), file);
        serde_json::from_slice(&done.stdout).expect("one document")
    };
    let said = report("windows-1252", b"id,city\n--,----\n1,K\xf6ln\n");
    assert_eq!((&said["stored"], &said["rulers"]), (&json!(1), &json!(1)));
    let warnings = said["warnings"].to_string();
    assert!(warnings.contains("line 2: skipped as a ruler"), "{warnings}");
    for file in [&b"id\n\xff\n"[..], b"\n{\"id\":\"\xff\"}\n"] {
        let failure = &report("shift_jis", file)["failures"][0];
        assert_eq!(failure["line"], 2);
        assert!(failure["error"].to_string().contains("not in Shift_JIS"), "{failure}");
    }
    assert_eq!(run(cluster, &["list", "doubts"], ""), "1\n");
}

fn an_import_replaces_objects_with_all_their_versions_in_the_file(cluster: &Cluster) {
    let versions = ["a", "b", "c"];
    let together = file((0..150).flat_map(|number| versions.map(|value| line(number, value))));
    let apart = file(versions.iter().flat_map(|value| (0..150).map(|number| line(number, value))));
    let old = file((0..150).map(|number| line(number, "old")));
    let expected = each_key(150, |_| versions.map(str::to_owned).to_vec());
    for (bucket, lines) in [("together", &together), ("apart", &apart)] {
        run(cluster, &["import", bucket], &old);
        let said = run(cluster, &["import", bucket, "--replace", "--w", "all"], lines);
        assert_eq!(said, "stored 450 objects, 450 bytes, 150 now have concurrent versions\n");
        assert_eq!(contents(cluster, bucket), expected, "{bucket}");
    }
    // The first run ends between two versions of an object.
    run(cluster, &["import", "resumed"], &old);
    let first = file(together.lines().take(4).map(str::to_owned));
    run(cluster, &["import", "resumed", "--replace"], &first);
    run(cluster, &["import", "resumed", "--replace", "--start-line", "5"], &together);
    assert_eq!(contents(cluster, "resumed"), expected);
}

fn an_expiry_comes_before_the_time_to_live_of_the_bucket(cluster: &Cluster) {
    set_bucket(cluster, "sessions", &["--ttl-s", "1d"]);
    let began = OffsetDateTime::now_utc();
    let after = |hours| began + time::Duration::hours(hours);
    let expiring = |number, hours| {
        let at = after(hours).format(&Rfc3339).expect("a time");
        json!({ "key": key(number), "value": "x", "expires_at": at }).to_string()
    };
    let lines = file([expiring(0, 1), expiring(1, 720), line(2, "x"), expiring(3, -1)]);
    let said = run(cluster, &["import", "sessions"], &lines);
    assert_eq!(said, "stored 3 objects, 3 bytes, 1 had expired\n");
    let hours: Vec<_> = exported(cluster, "sessions")
        .iter()
        .map(|line| OffsetDateTime::parse(line["expires_at"].as_str().expect("text"), &Rfc3339))
        .map(|at| (at.expect("a time") - began + time::Duration::minutes(1)).whole_hours())
        .collect();
    assert_eq!(hours, [1, 720, 24]);
}

fn a_number_is_the_key_that_the_file_spells(cluster: &Cluster) {
    let numbers = ["1.1", "1.10", "1e3", "89014103211118510720", "89014103211118510721"];
    let lines = file(numbers.map(|number| format!(r#"{{"id":{number}}}"#)));
    run(cluster, &["load", "sims", "-", "--key", "id"], &lines);
    assert_eq!(run(cluster, &["list", "sims"], ""), file(numbers.map(str::to_owned)));
}

fn tables_and_indented_json_are_loaded(cluster: &Cluster) {
    let table = b"Cities;\r\nid;city\r\n007;K\xf6ln\r\n;\r\n";
    let load = ["load", "cities", "--key", "id"];
    let refused = attempt(cluster, &load, table);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("-:3: not in UTF-8"));
    let done = attempt(cluster, &[&load[..], &["--encoding", "windows-1252"]].concat(), table);
    assert!(done.status.success());
    assert!(String::from_utf8_lossy(&done.stderr).contains("the header is in line 2"));
    assert_eq!(run(cluster, &["get", "cities", "007"], ""), r#"{"id":"007","city":"Köln"}"#);

    let object = |id| format!("{:#}", json!({ "_id": { "$oid": id } }));
    run(cluster, &["load", "orders", "-", "--key", "_id.$oid"], &file(["a", "b"].map(object)));
    assert_eq!(run(cluster, &["get", "orders", "b"], ""), object("b"));
}

fn all_before_a_break_is_stored_and_counted(cluster: &Cluster) {
    let good: Vec<_> = (0..350).map(|number| line(number, "x")).collect();
    let lines = file(good.clone());
    // The head of a gzip file, and a block without compression that announces more than follows.
    let cut = [b"\x1f\x8b\x08\0\0\0\0\0\0\xff\0\xff\xff\0\0", lines.as_bytes(), b"{\"ke"].concat();
    let files = [
        ("gzip", cut),
        ("array", format!("[{},{{\"key\":NaN}}]", good.join(",")).into_bytes()),
        ("line", format!("{lines}{{\n{}\n", line(999, "x")).into_bytes()),
    ];
    for (bucket, bytes) in files {
        let done = attempt(cluster, &["--json", "import", bucket], &bytes);
        let complaint = String::from_utf8_lossy(&done.stderr);
        assert_eq!(done.status.code(), Some(1), "{complaint}");
        assert!(complaint.contains("--start-line 351"), "{complaint}");
        let said: Value = serde_json::from_slice(&done.stdout).expect("one document");
        assert_eq!((&said["stored"], &said["next_line"]), (&json!(350), &json!(351)), "{bucket}");
        assert_eq!(contents(cluster, bucket), each_key(350, |_| vec!["x".to_owned()]));
    }
}

fn a_bad_line_ends_the_command_although_its_input_stays_open(cluster: &Cluster) {
    let mut import = start(cluster, &["import", "open"]);
    let mut input = import.stdin.take().expect("a pipe");
    writeln!(input, "{}\nbad", line(0, "x")).expect("the command reads");
    eventually("it ends", || import.try_wait().expect("ours").is_some());
    let said = import.wait_with_output().expect("it has ended").stdout;
    assert_eq!(String::from_utf8_lossy(&said), "stored 1 object, 1 byte, 1 failed\n");
}

#[test]
fn a_replacement_does_not_take_an_unconfirmed_absence() {
    let cluster = &scene(3);
    set_bucket(cluster, "cache", &["--n", "1", "--notfound-ok", "true"]);
    let lines = |value| file((0..30).map(|number| line(number, value)));
    run(cluster, &["import", "cache"], &lines("old"));
    cluster.dev("stop", 3, &[]);
    let replace = ["--json", "import", "cache", "--replace", "--keep-going"];
    let done = attempt(cluster, &replace, lines("new").as_bytes());
    let said: Value = serde_json::from_slice(&done.stdout).expect("one document");
    assert!(!done.status.success() && said["failed"] != 0, "{said}");
    assert_eq!(said["unknown"], 0, "nothing was sent for them");
}
