//! Certificates and their CA are replaced under load, and no request fails. Real processes refuse
//! callers without a certificate, or with one of another CA.

use std::path::Path;
use std::process::{Command, Stdio};

use service_kit::disk::datadir::write_atomic;
use service_kit::tls::authority::{Authority, Issued};
use tests::checks;
use tests::harness::{Cluster, Http, Service, command, eventually};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use super::scene::{ATOLL, secure_scene};
use super::security::{Load, METRICS, metric};

const DAY: time::Duration = time::Duration::DAY;

/// Names of the certificate that all hosts of a cluster on one machine share.
const NAMES: [&str; 3] = ["atoll", "localhost", "127.0.0.1"];

/// Waits until every process has reloaded its certificates `times` times.
fn reloaded(cluster: &Cluster, times: f64) {
    let line = "atoll_file_reloads_total{file=\"tls\",result=\"ok\"}";
    eventually("all processes have read the certificates", || {
        (1..=cluster.hosts())
            .all(|k| METRICS.iter().all(|offset| metric(cluster, k, *offset, line) >= times))
    });
}

fn write(cluster: &Cluster, name: &str, text: &str) {
    write_atomic(&cluster.data().join(name), text.as_bytes()).unwrap();
}

/// True if a new client that trusts `ca` gets an answer from every router.
fn believed(cluster: &Cluster, ca: &str) -> bool {
    let file = cluster.data().join("believed.crt");
    write_atomic(&file, ca.as_bytes()).unwrap();
    let http = Http::believing(Some(&file));
    (1..=cluster.hosts()).all(|k| http.send("GET", &cluster.router(k), &[], b"").is_ok())
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn certificates_and_their_ca_are_replaced_under_load_without_a_failed_request() {
    let cluster = &secure_scene(3);
    let old = std::fs::read_to_string(cluster.ca_file()).unwrap();
    let authority = Authority::new("the next", DAY).unwrap();
    let (new, both) = (authority.pem(), format!("{old}{}", authority.pem()));
    let host = authority.issue(&NAMES, DAY).unwrap();
    let load = Load::start(cluster, &cluster.admin_key(), both.as_bytes());
    load.go_on();
    assert!(believed(cluster, &old) && !believed(cluster, &new));

    // The order in the manual: all processes trust both CAs, then use the new certificate, then
    // trust only the new CA.
    write(cluster, "ca.crt", &both);
    reloaded(cluster, 1.0);
    load.go_on();
    write(cluster, "tls.key", &host.key_pem);
    write(cluster, "tls.crt", &host.cert_pem);
    reloaded(cluster, 2.0);
    load.go_on();
    assert!(believed(cluster, &new) && !believed(cluster, &old));
    write(cluster, "ca.crt", &new);
    reloaded(cluster, 3.0);
    load.go_on();
    // A bad file is ignored, and the old certificate stays in use.
    write(cluster, "tls.crt", "not a certificate");
    let stale = "atoll_file_stale{file=\"tls\"}";
    eventually("a bad file is seen", || {
        (1..=3).all(|k| METRICS.iter().all(|o| metric(cluster, k, *o, stale) > 0.0))
    });
    load.go_on();
    assert!(believed(cluster, &new));
    write(cluster, "tls.crt", &host.cert_pem);
    reloaded(cluster, 4.0);
    load.go_on();

    let (done, failures) = load.finish();
    assert!(done >= 6 * Load::step(), "{done}");
    let shown = &failures[..failures.len().min(5)];
    assert!(failures.is_empty(), "{} of {done}: {shown:?}", failures.len());

    // A value that fills many TLS records arrives whole, at routers and between hosts.
    let http = Http::believing(Some(&cluster.ca_file()));
    let key = format!("Bearer {}", cluster.admin_key());
    let (key, large) = ([("authorization", key.as_str())], vec![b'x'; 1024 * 1024]);
    let put = http.call("PUT", &cluster.object(1, "carts/large"), &key, &large);
    assert_eq!(put.status, 204, "{}", put.text());
    let got = http.call("GET", &cluster.object(3, "carts/large?r=3"), &key, b"");
    assert!(got.status == 200 && got.body == large, "{} {}", got.status, got.body.len());

    // A process that knows only the new certificates can rejoin the others.
    cluster.kill(2, Service::Storage);
    cluster.revive(2, Service::Storage);
    eventually("the restarted process speaks with the others", || {
        let ok = "atoll_tls_handshakes_total{listener=\"api\"}";
        metric(cluster, 2, 11, ok) > 0.0
            && metric(cluster, 2, 11, "atoll_peer_connects_total") > 0.0
    });
}

#[test]
fn a_host_with_the_certificate_of_another_node_is_refused() {
    let cluster = &secure_scene(2);
    let status: serde_json::Value = serde_json::from_str(&cluster.atoll_ok(&[
        "status",
        "--json",
        "--api-key",
        &cluster.admin_key(),
    ]))
    .unwrap();
    let members = status.to_string();
    let first = status["members"].as_array().and_then(|members| {
        members.iter().find(|member| member["name"] == "host-1")?["node"].as_str()
    });
    let first = first.unwrap_or_else(|| panic!("no host-1 in {members}"));
    let old = std::fs::read_to_string(cluster.ca_file()).unwrap();
    let authority = Authority::new("the next", DAY).unwrap();
    write(cluster, "ca.crt", &format!("{old}{}", authority.pem()));
    reloaded(cluster, 1.0);
    // Both hosts read the same files here, so the second one now shows the certificate of the
    // first.
    let name = format!("node-{first}.atoll");
    let names = [&NAMES as &[&str], &[&name]].concat();
    let host = authority.issue(&names, DAY).unwrap();
    write(cluster, "tls.key", &host.key_pem);
    write(cluster, "tls.crt", &host.cert_pem);
    reloaded(cluster, 2.0);
    for service in [Service::Membership, Service::Storage] {
        cluster.kill(2, service);
        cluster.revive(2, service);
    }
    let gossip = "atoll_membership_gossip_refused_total{reason=\"unauthorized\"}";
    let others = "atoll_peer_refused_total{code=\"unauthorized\"}";
    eventually("the first host refuses the second", || {
        metric(cluster, 1, 21, gossip) > 0.0
            && METRICS.iter().any(|offset| {
                metric(cluster, 1, *offset, others) > 0.0
                    || metric(cluster, 2, *offset, others) > 0.0
            })
    });
}

/// A client that trusts `ca` and presents `shown`, in one version of TLS.
fn client(
    ca: &str,
    shown: Option<&Issued>,
    version: &'static rustls::SupportedProtocolVersion,
) -> Http {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(service_kit::tls::provider())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots);
    let config = match shown {
        None => builder.with_no_client_auth(),
        Some(shown) => {
            let cert = CertificateDer::from_pem_slice(shown.cert_pem.as_bytes()).unwrap();
            let key = PrivateKeyDer::from_pem_slice(shown.key_pem.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![cert], key).unwrap()
        }
    };
    Http::of(reqwest::Client::builder().tls_backend_preconfigured(config))
}

/// A file with a CA that has issued no host's certificate.
fn foreign_ca(cluster: &Cluster) -> String {
    write(cluster, "foreign-ca.crt", &Authority::new("foreign", DAY).unwrap().pem());
    cluster.data().join("foreign-ca.crt").display().to_string()
}

#[test]
fn both_sides_check_certificates() {
    checks!(
        &secure_scene(1),
        callers_without_a_valid_certificate_are_refused,
        the_command_line_trusts_the_given_ca,
        a_health_check_uses_tls_if_metrics_do,
    );
}

fn callers_without_a_valid_certificate_are_refused(cluster: &Cluster) {
    let read = |name: &str| std::fs::read_to_string(cluster.data().join(name)).unwrap();
    let ca = read("ca.crt");
    let host = Issued { cert_pem: read("tls.crt"), key_pem: read("tls.key") };
    let foreign = Authority::new("foreign", DAY).unwrap();
    let of_foreign = foreign.issue(&NAMES, DAY).unwrap();
    let (tls13, tls12) = (&rustls::version::TLS13, &rustls::version::TLS12);
    let (a_host, nothing) = (client(&ca, Some(&host), tls13), client(&ca, None, tls13));
    let another = client(&ca, Some(&of_foreign), tls13);
    let old = client(&ca, Some(&host), tls12);
    let believes_another = client(&foreign.pem(), None, tls13);
    for offset in [0, 1, 10, 11, 20, 21, 30, 31] {
        let url = format!("{}/v1/none", cluster.url(1, offset));
        let plain = url.replace("https://", "http://");
        // Metrics and health have the odd offsets. They are open to probes and scrapers.
        let is_open = offset == 0 || offset % 2 == 1;
        // The caller, its client, the address, and true if there is an answer at all.
        let cases = [
            ("a host", &a_host, &url, true),
            ("no certificate", &nothing, &url, is_open || offset == 10),
            ("of another CA", &another, &url, is_open),
            ("in clear", &nothing, &plain, false),
            ("TLS 1.2", &old, &url, false),
            ("believes another CA", &believes_another, &url, false),
        ];
        for (what, http, url, heard) in cases {
            let answer = http.send("GET", url, &[], b"");
            assert_eq!(answer.is_ok(), heard, "{what} at {offset}: {answer:?}");
        }
    }
    // A storage node treats this caller as a client, which may not use routes for hosts.
    let hosts_only = format!("{}/v1/partitions", cluster.url(1, 10));
    assert_eq!(nothing.get(&hosts_only).status, 401);
    let not_tls = "atoll_tls_handshakes_failed_total{listener=\"api\",reason=\"not_tls\"}";
    eventually(not_tls, || metric(cluster, 1, 11, not_tls) > 0.0);
    let not_tls = "atoll_tls_handshakes_failed_total{listener=\"admin\",reason=\"not_tls\"}";
    eventually(not_tls, || metric(cluster, 1, 11, not_tls) > 0.0);
}

#[test]
fn a_start_with_an_expired_certificate_is_refused_in_one_line() {
    let dir = tempfile::tempdir().unwrap();
    let ca = Authority::new("ours", DAY).unwrap();
    let expired = ca.issue(&NAMES, -time::Duration::MINUTE).unwrap();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        write_atomic(&path, text.as_bytes()).unwrap();
        path
    };
    let (ca, cert) = (file("ca.crt", &ca.pem()), file("tls.crt", &expired.cert_pem));
    let key = file("tls.key", &expired.key_pem);
    let set = |key: &str, path: &Path| format!("tls.{key}={}", path.display());
    let files = [set("ca_file", &ca), set("cert_file", &cert), set("key_file", &key)];
    for service in ["router", "storage-node", "membership", "anti-entropy-worker"] {
        let mut command = Command::new(ATOLL);
        command.arg(service).args(["--listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0"]);
        command.arg("--set").arg(format!("data_dir={}", dir.path().join(service).display()));
        for setting in &files {
            command.args(["--set", setting]);
        }
        let output = command.stdin(Stdio::null()).output().unwrap();
        let line = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(78), "{service}: {line}");
        assert_eq!(line.lines().count(), 1, "{service}: {line}");
        assert!(line.contains("tls.cert_file") && line.contains("expired at"), "{service}: {line}");
    }
}

fn the_command_line_trusts_the_given_ca(cluster: &Cluster) {
    let admin = cluster.admin_key();
    let ca = cluster.ca_file().display().to_string();
    let foreign = foreign_ca(cluster);
    let router = cluster.router(1);
    let cases: [(&[&str], i32); 4] =
        [(&["--ca", &ca], 0), (&["--ca", &foreign], 75), (&[], 78), (&["--ca", "/nonexistent"], 2)];
    for (args, code) in cases {
        let status = command(ATOLL)
            .args(["status", "--endpoint", &router, "--api-key", &admin])
            .args(args)
            .env_remove("ATOLL_CA_FILE")
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let shown = String::from_utf8_lossy(&status.stderr).into_owned();
        assert_eq!(status.status.code(), Some(code), "{args:?}: {shown}");
    }
}

fn a_health_check_uses_tls_if_metrics_do(cluster: &Cluster) {
    let ca = cluster.ca_file().display().to_string();
    let foreign = foreign_ca(cluster);
    let storage = cluster.url(1, 11).replace("https://", "");
    // Arguments, environment and exit code.
    type Case<'a> = (&'a [&'a str], Option<(&'a str, &'a str)>, i32);
    let cases: [Case<'_>; 8] = [
        (&["--metrics-tls", "--ca", &ca], None, 0),
        (&["--ca", &ca], Some(("ATOLL_TLS__METRICS", "true")), 0),
        (&["--ca", &ca], Some(("ATOLL_TLS__METRICS", "false")), 75),
        (&["--ca", &ca], None, 75),
        (&["--metrics-tls", "--ca", &foreign], None, 75),
        (&["--metrics-tls"], None, 75),
        (&["--metrics-tls", "--ca", &ca, "--cluster-name", "other"], None, 75),
        (&["--metrics-tls", "--ca", &ca, "--process", "nowhere"], None, 75),
    ];
    for (args, variable, code) in cases {
        let check = command(ATOLL)
            .args(["health", "--process", &storage])
            .args(args)
            .env_remove("ATOLL_CA_FILE")
            .envs(variable)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let shown = String::from_utf8_lossy(&check.stderr).into_owned();
        assert_eq!(check.status.code(), Some(code), "{args:?} {variable:?}: {shown}");
        assert!(!shown.contains("no process listens"), "{args:?}: {shown}");
    }
}
