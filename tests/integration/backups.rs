//! The safeguards of `atoll backup` and `atoll restore`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::harness::{Answer, Cluster, Http, Process, Service, eventually};

use crate::scene::scene;

/// Enough for some in most parts of a backup.
const KEYS: usize = 150;

/// Runs a command in the cluster's directory, and checks its exit code. Returns its output if it
/// succeeds, and otherwise its errors.
#[track_caller]
fn check(cluster: &Cluster, line: &str, exit: i32) -> String {
    let line = format!("{line} --endpoint {}", cluster.router(1));
    let output = cluster.atoll_in(cluster.data(), &line.split(' ').collect::<Vec<_>>());
    let [out, errors] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert_eq!(output.status.code(), Some(exit), "{line:.200}: {out}{errors}");
    if exit == 0 { out } else { errors }
}

#[track_caller]
fn document(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&check(cluster, &format!("{line} --json"), 0)).unwrap()
}

fn await_service(cluster: &Cluster) {
    eventually("the cluster serves", || cluster.atoll(&["list", "s"]).status.success());
}

fn files(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path())
}

/// Takes or restores a snapshot of the storage node.
fn copy_store(cluster: &Cluster, from: &str, to: &str) {
    let (from, to) = (cluster.data().join(from), cluster.data().join(to));
    cluster.dev("stop", 1, &["--service", Service::Storage.name()]);
    fs::remove_dir_all(&to).ok();
    fs::create_dir(&to).unwrap();
    for file in files(&from) {
        fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
    }
    cluster.revive(1, Service::Storage);
    await_service(cluster);
}

/// The journal that an interrupted restore would leave.
fn journal_of_a_restore(cluster: &Cluster) -> (PathBuf, Vec<u8>) {
    let read = || {
        let is_journal = |path: &PathBuf| path.extension().is_some_and(|it| it == "journal");
        let path = files(&cluster.data().join("b")).find(is_journal)?;
        fs::read(&path).ok().map(|bytes| (path, bytes))
    };
    let mut journal = None;
    eventually("a restore writes a journal", || {
        std::thread::scope(|scope| {
            let restore = scope.spawn(|| check(cluster, "restore b --concurrency 1", 0));
            while !restore.is_finished() {
                journal = read().or(journal.take());
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        journal.is_some()
    });
    journal.unwrap()
}

#[test]
fn the_backup_from_before_a_loss_is_kept_and_fully_restored() {
    let cluster = &scene(1);
    copy_store(cluster, "host-1/storage", "empty");
    let lines: Vec<_> = (0..KEYS).map(|key| json!({"k": key}).to_string()).collect();
    fs::write(cluster.data().join("lines"), lines.join("\n")).unwrap();
    check(cluster, "load s lines --key k", 0);
    let good = document(cluster, "backup --out b")["id"].as_str().unwrap().to_owned();
    let (path, journal) = journal_of_a_restore(cluster);
    copy_store(cluster, "empty", "host-1/storage");

    let scheduled = document(cluster, "backup --out b --keep-last 1");
    assert_eq!(scheduled["pruned"]["protected"], json!([good]), "{scheduled}");
    let refusal = check(cluster, "restore b", 2);
    assert!(refusal.contains(&format!("{good} has {KEYS}")), "{refusal}");

    // The journal is stale: the cluster has lost the parts that it lists.
    fs::write(&path, journal).unwrap();
    check(cluster, &format!("restore b --backup {good}"), 0);
    assert_eq!(check(cluster, "list s", 0).lines().count(), KEYS);
    assert!(!path.exists());
}

#[test]
fn a_rollback_restores_crdts_that_no_write_could_make() {
    let cluster = &scene(1);
    let change = |key: &str, change: Value| check(cluster, &format!("change s {key} {change}"), 0);
    let add = |from: u32| {
        let members: Vec<_> = (from..from + 5_001).map(|member| member.to_string()).collect();
        change("merged", json!({"add": members}))
    };
    let get = |key: &str| check(cluster, &format!("get s {key}"), 0);
    let rolled_back = |key: &str| {
        check(cluster, &format!("restore b --bucket s --key {key} --rollback -y"), 0);
        get(key)
    };
    // A merge makes a set with more members than a write may have.
    copy_store(cluster, "host-1/storage", "empty");
    add(0);
    check(cluster, "backup --out b", 0);
    copy_store(cluster, "empty", "host-1/storage");
    add(10_000);
    check(cluster, "restore b", 0);
    change("cart", json!({"update": {"note": {"set": "x".repeat(9_000)}, "n": {"increment": 1}}}));
    check(cluster, "backup --out b", 0);
    let saved = ["merged", "cart"].map(get);

    change("merged", json!({"remove": ["0"]}));
    assert_eq!(rolled_back("merged"), saved[0]);

    change("cart", json!({"drop": ["note"]}));
    let _router = Process::replace_router(cluster, &["limits.value_bytes=4096"]);
    await_service(cluster);
    assert_eq!(rolled_back("cart"), saved[1]);
}

#[test]
fn a_rollback_succeeds_only_if_no_later_write_can_return() {
    let cluster = &mut scene(3);
    check(cluster, "put s k good --w all", 0);
    check(cluster, "backup --out b", 0);
    [1, 2].into_iter().for_each(|host| cluster.kill(host, Service::Storage));
    eventually("host 3 accepts a write alone", || {
        cluster.http.put(&cluster.object(3, "s/k?w=1"), "", b"bad").status == 204
    });
    cluster.kill(3, Service::Storage);
    [1, 2].into_iter().for_each(|host| cluster.revive(host, Service::Storage));
    await_service(cluster);
    let rollback = "restore b --bucket s --rollback -y";
    let errors = check(cluster, rollback, 75);
    assert!(errors.contains("may be incomplete"), "{errors}");

    cluster.revive(3, Service::Storage);
    cluster.await_ready();
    check(cluster, "hints --wait", 0);
    check(cluster, rollback, 0);
    assert_eq!(check(cluster, "get s k --r all", 0).trim(), "good");
}

#[test]
fn damage_is_contained_reported_and_repaired() {
    let cluster = &scene(1);
    let lines: Vec<_> = (0..KEYS).map(|key| json!({"k": key}).to_string()).collect();
    fs::write(cluster.data().join("lines"), lines.join("\n")).unwrap();
    check(cluster, "bucket set s --reconciliation lww", 0);
    check(cluster, "load s lines --key k", 0);
    let id = document(cluster, "backup --out b")["id"].as_str().unwrap().to_owned();
    let at = cluster.data().join("b");
    let records = files(&at.join("data")).next().unwrap().join("records-0");
    for file in [records, at.join("REPOSITORY"), at.join("backups").join(&id)] {
        fs::write(file, "damaged").unwrap();
    }
    check(cluster, "bucket delete s --yes", 0);
    check(cluster, "put s new value", 0);

    let rollback = "restore b --bucket s --rollback -y";
    assert!(check(cluster, rollback, 1).contains("--skip-damaged"));
    assert_eq!(check(cluster, "list s", 0).trim(), "new");
    let errors = check(cluster, &format!("{rollback} --skip-damaged"), 1);
    let lost = KEYS - check(cluster, "list s", 0).lines().count();
    assert!(lost > 0 && errors.contains(&format!("left alone: {lost}\n")), "{errors}");
    assert!(check(cluster, "bucket get s", 0).contains("lww"));

    assert!(check(cluster, "backup --out b --renew-within 1", 1).contains("complete and checked"));
    check(cluster, "backup verify b", 0);
}

fn call(cluster: &Cluster, method: &str, key: &str, body: &str) -> Answer {
    cluster.http.call(method, &cluster.object(1, &format!("s/{key}")), &[], body.as_bytes())
}

/// A cluster with a backup of four carts that expire after `ttl_s`. Before that, one is extended and
/// one deleted. `None` if the machine was too slow for it.
fn with_expiring_carts(ttl_s: u64) -> Option<Cluster> {
    let cluster = scene(3);
    let call = |method, key: &str, body| call(&cluster, method, key, body);
    let start = Instant::now();
    for key in ["deleted", "erased", "live", "expired"] {
        assert!(call("POST", &format!("{key}?ttl_s={ttl_s}"), r#"{"add":["book"]}"#).status < 300);
    }
    let backup = document(&cluster, "backup --out b");
    assert!(call("POST", "live?ttl_s=6000", r#"{"add":["pen"]}"#).status < 300);
    assert_eq!(call("DELETE", "deleted", "").status, 204);
    // An expiry may be rounded to a second.
    (start.elapsed().as_secs() + 1 < ttl_s).then(|| {
        assert_eq!(backup["objects"], 4);
        cluster
    })
}

#[test]
fn a_revival_touches_no_other_object_and_a_large_delete_keeps_its_backup() {
    let cluster = &[8, 25, 75].into_iter().find_map(with_expiring_carts).unwrap();
    let call = |method, key, body| call(cluster, method, key, body);
    let revive = "restore b --bucket s --revive-expired --yes";
    cluster.kill(3, Service::Storage);
    assert!(check(cluster, revive, 75).contains("nothing was restored"));
    cluster.revive(3, Service::Storage);
    eventually("the cart expires", || call("GET", "expired?r=all", "").status == 404);
    assert_eq!(call("DELETE", "erased", "").status, 204);
    let done = document(cluster, revive);
    assert_eq!(
        ["restored", "unverified", "live", "changed"].map(|count| &done[count]),
        [1, 0, 1, 2].map(Value::from).each_ref()
    );
    assert_eq!(call("GET", "expired", "").json(), json!(["book"]));
    assert_eq!(call("GET", "live", "").json(), json!(["book", "pen"]));
    assert_eq!(call("GET", "deleted", "").status, 404);

    // A cluster without the records cannot tell which were deleted, and says so before it asks.
    let backup = cluster.data().join("b");
    let unconfirmed = format!("restore {} --bucket s --revive-expired", backup.display());
    let question = check(&scene(1), &unconfirmed, 2);
    assert!(question.contains("4 unverified keys"), "{question}");

    check(cluster, "bucket delete s --yes", 0);
    check(cluster, "backup --out b --keep-last 1", 0);
    assert_eq!(files(&cluster.data().join("b/backups")).count(), 2);
}

/// A value that [`damage_records`] finds in the file.
const FRAGILE: &str = "a-value-that-will-be-damaged";

fn damage_records(cluster: &Cluster) {
    cluster.dev("stop", 1, &["--service", Service::Storage.name()]);
    let path = cluster.data().join("host-1/storage/records.redb");
    let mut file = fs::read(&path).unwrap();
    for at in 0..file.len() {
        if file[at] == b'a' && file[at..].starts_with(FRAGILE.as_bytes()) {
            file[at] = b'z';
        }
    }
    fs::write(path, file).unwrap();
    cluster.revive(1, Service::Storage);
    await_service(cluster);
}

#[test]
fn unreadable_records_are_named_and_keep_their_copies_until_they_are_replaced() {
    let cluster = &scene(1);
    check(cluster, "bucket set s --delete-wins --ttl-s 1d --feed-s 1d --wait", 0);
    // A session that was deleted before is the hardest to restore.
    for line in ["put s saved first", "delete s saved", "put s saved earlier", "put s intact 1"] {
        check(cluster, line, 0);
    }
    let first = document(cluster, "backup --out b")["id"].as_str().unwrap().to_owned();
    let keys = ["saved", "new", "unwanted"];
    for key in keys {
        check(cluster, &format!("put s {key} {FRAGILE}"), 0);
    }
    check(cluster, "put s intact 2", 0);
    damage_records(cluster);

    let backup = "backup --out b --keep-last 1 --concurrency 16";
    for line in ["verify", backup, &format!("{backup} --full")] {
        let errors = check(cluster, line, 1);
        assert!(keys.iter().all(|key| errors.contains(&format!("  s {key}\n"))), "{errors}");
        assert!(errors.contains("--unreadable") && !errors.contains("not all"), "{errors}");
    }
    assert_eq!(document(cluster, "backup prune b --keep-last 1")["kept"], 3);
    assert!(check(cluster, "repair --wait", 1).contains("damaged records"));
    assert_eq!(document(cluster, "health")["host_problems"][0]["problem"], "records_unreadable");
    let poll = || Http::new().get(&format!("{}/v1/feeds/s", cluster.router(1)));
    eventually("the feed names the key", || poll().text().contains("URL-encoded key s/saved"));

    check(cluster, "restore b --bucket s --key saved", 0);
    assert_eq!(check(cluster, "get s saved", 0).trim(), "earlier");
    check(cluster, "delete s intact --unreadable", 4);
    check(cluster, "delete s unknown --unreadable", 3);
    check(cluster, "delete s new --unreadable", 0);
    check(cluster, "put s new again", 0);
    // The last backup has everything else, and does not know that the other keys were absent.
    let rollback = "restore b --bucket s --rollback --yes";
    let last = document(cluster, rollback);
    assert_eq!([&last["restored"], &last["deleted"], &last["identical"]], [0, 0, 2], "{last}");
    assert_eq!(document(cluster, &format!("{rollback} --backup {first}"))["deleted"], 2);

    check(cluster, "verify", 0);
    assert_eq!(document(cluster, backup)["pruned"]["kept"], 1);
    eventually("the feed goes on", || poll().json()["more"] == false);
}
