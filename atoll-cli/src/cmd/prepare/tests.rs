use std::collections::BTreeMap;
use std::io::Read;

use service_kit::auth::api_key::KeyDigest;

use super::*;

fn prepare(dir: &Path, hosts: &[&str]) -> Done {
    let hosts: Vec<Host> = hosts.iter().map(|host| host.parse().unwrap()).collect();
    let (renew, extra_names) = (hosts.is_empty(), Vec::new());
    Prepare { hosts, dir: dir.to_owned(), renew, extra_names, days: 1 }.run(Output::new(true))
}

fn unpack(path: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(std::fs::File::open(path).unwrap());
    let files = archive.entries().unwrap().map(Result::unwrap).map(|mut entry| {
        let (name, mut text) = (entry.path().unwrap().display().to_string(), String::new());
        let is_private = entry.header().mode().unwrap() & 0o077 == 0;
        assert_eq!(is_private, name.starts_with("secrets"), "{name}");
        entry.read_to_string(&mut text).unwrap();
        (name, text)
    });
    files.filter(|(_, text)| !text.is_empty()).collect()
}

#[test]
fn adding_and_renewing_keep_the_secrets_and_the_ca() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = &temporary.path().join("cluster");
    prepare(dir, &["a=10.0.0.1@x", "b=b.example@y", "c=fd00::3@z"]).unwrap();
    let first = unpack(&dir.join("a.tar"));
    assert!(first["atoll.env"].contains("SEEDS=10.0.0.1:7720,b.example:7720,[fd00::3]:7720\n"));
    assert!(first["atoll.env"].contains("join.founders=a,b,c\""));
    let ca_key = std::fs::read_to_string(dir.join("ca.key")).unwrap();
    assert!(!first.values().any(|text| text.contains(&ca_key)));

    prepare(dir, &["d=10.0.0.4@x"]).unwrap();
    let added = unpack(&dir.join("d.tar"));
    let differing: Vec<_> = first.keys().filter(|name| first[*name] != added[*name]).collect();
    assert_eq!(differing, ["atoll.env", "secrets/tls.crt", "secrets/tls.key"]);
    assert!(!added["atoll.env"].contains("founders"));

    prepare(dir, &[]).unwrap();
    let renewed = unpack(&dir.join("a-certificate.tar"));
    assert_eq!(Vec::from_iter(renewed.keys()), ["secrets/tls.crt", "secrets/tls.key"]);
    assert_ne!(renewed["secrets/tls.crt"], first["secrets/tls.crt"]);
    assert_eq!(unpack(&dir.join("a.tar"))["ca.crt"], first["ca.crt"]);
}

#[test]
fn mistakes_write_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = &temporary.path().join("cluster");
    let cases: [(&[&str], &str); 4] = [
        (&["a=127.0.0.1", "b=10.0.0.2"], "cannot reach a"),
        (&["a=fd00::1", "b=[fd00:0::1]"], "a and b have the same address"),
        (&["a=10.0.0.1", "a=10.0.0.2"], "named twice"),
        (&[], "cluster.json"),
    ];
    for (hosts, reason) in cases {
        assert!(prepare(dir, hosts).unwrap_err().message.contains(reason), "{reason}");
        assert!(!dir.exists());
    }
    for text in [
        "a",
        "a=",
        "a=10.0.0.1:7700",
        "a=0.0.0.0",
        "a b=h",
        "../a=h",
        "a=h@",
        "a-certificate=h",
        "a=h@x y",
    ] {
        assert!(text.parse::<Host>().is_err(), "{text}");
    }
    std::fs::write(temporary.path().join("ca.key"), "mine").unwrap();
    assert!(prepare(temporary.path(), &["a=h"]).unwrap_err().message.contains("not empty"));
}

#[test]
fn the_first_format_of_the_inventory_is_read_and_written() {
    let golden = include_str!("cluster_v1.json");
    assert_eq!(Inventory::parse(golden).unwrap().to_json(), golden);
}

#[test]
fn new_bundles_accept_only_the_current_admin_key() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().join("cluster");
    prepare(dir, &["a=10.0.0.1"]).unwrap();
    for id in ["admin", "root"] {
        let key = mint(&id.parse().unwrap(), &mut OsEntropy);
        std::fs::write(dir.join("admin-key"), format!("\u{feff}{key}\r\n")).unwrap();
        prepare(dir, &[]).unwrap();
        let file: KeyFile =
            serde_json::from_str(&unpack(&dir.join("a.tar"))["secrets/keys.json"]).unwrap();
        let accepted = file.keys.iter().flat_map(|key| &key.versions).map(|it| it.sha256.to_hex());
        assert_eq!(Vec::from_iter(accepted), [KeyDigest::of(&key).to_hex()]);
    }
    std::fs::write(dir.join("admin-key"), "").unwrap();
    assert!(prepare(dir, &[]).unwrap_err().message.contains("admin-key: is not an API key"));
}

#[test]
fn another_host_takes_the_place_of_a_retired_founder() {
    let hosts = ["a=a", "b=b", "c=c", "d=d", "e=e"].map(|host| host.parse::<Host>().unwrap());
    let mut inventory = Inventory::new(&hosts[..3]);
    inventory.add(&hosts, &[]).unwrap();
    assert!(inventory.warnings(&hosts[1..]).concat().contains("also needs a,"));
    inventory.hosts.remove(0);
    assert_eq!(inventory.founders(), ["b", "c", "d"]);
}

#[test]
fn hosts_with_dns_names_listen_on_both_ip_versions() {
    for (host, listen) in [("a=10.0.0.1", "0.0.0.0"), ("a=db.example", "[::]")] {
        let dir = tempfile::tempdir().unwrap();
        prepare(&dir.path().join("c"), &[host]).unwrap();
        let settings = &unpack(&dir.path().join("c/a.tar"))["atoll.env"];
        assert!(settings.contains(&format!("\nLISTEN={listen}\n")), "{settings}");
    }
}

#[test]
fn client_settings_find_a_moved_directory() {
    for (shell, name) in [("bash", "new name"), ("sh", "cluster")] {
        let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        prepare(&old.path().join("cluster"), &["a=10.0.0.1"]).unwrap();
        std::fs::rename(old.path().join("cluster"), new.path().join(name)).unwrap();
        let script = format!(
            r#". './{name}/client.env'; cd /; test -f "$ATOLL_CA_FILE"; echo "$ATOLL_API_KEY""#
        );
        let mut command = std::process::Command::new(shell);
        let done = command.args(["-euc", &script]).current_dir(new.path()).output().unwrap();
        assert_eq!(done.stdout, std::fs::read(new.path().join(name).join("admin-key")).unwrap());
    }
}
