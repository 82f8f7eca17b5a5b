//! Tests a whole service with TLS on sockets: the accepted callers on a port of peers and on one of
//! clients, refused starts, and files that change while it runs.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use dynamo_core::id::{Incarnation, NodeId};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use service_kit::config::EXIT_CONFIG;
use service_kit::http::server::ServerLimits;
use service_kit::launch::{CommonFlags, ServiceContext, run};
use service_kit::metrics::encode;
use service_kit::peer::{PeerClient, PeerIdentity, PeerRequest, ProcessRole};
use service_kit::shutdown::Shutdown;
use service_kit::tls::authority::{Authority, Issued};
use service_kit::tls::config::{Callers, TlsConfig};
use test_support::wait::{self, LIMIT};
use time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::harness::{assert_is_over_limit, entrance, exchange, large_put};
use crate::launch::{Brief, Settings};

mod handshakes;

const DAY: Duration = Duration::DAY;

/// Files of a `[tls]` table in a directory.
struct Files {
    dir: tempfile::TempDir,
}

impl Files {
    fn new(ca: &Authority, host: &Issued) -> Self {
        let files = Self { dir: tempfile::tempdir().unwrap() };
        files.write("ca.crt", &ca.pem());
        files.write("tls.crt", &host.cert_pem);
        files.write("tls.key", &host.key_pem);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        service_kit::disk::datadir::write_atomic(&self.path(name), text.as_bytes()).unwrap();
    }

    fn config(&self) -> TlsConfig {
        TlsConfig {
            cert_file: Some(self.path("tls.crt")),
            key_file: Some(self.path("tls.key")),
            ca_file: Some(self.path("ca.crt")),
            ..TlsConfig::default()
        }
    }
}

/// A service in this process: `/hello` for everybody, `/peer` for identified peers.
struct Served {
    address: SocketAddr,
    /// Address of metrics and health.
    admin: SocketAddr,
    context: ServiceContext<Settings>,
    task: tokio::task::JoinHandle<()>,
}

impl Served {
    fn start(tls: TlsConfig, callers: Callers) -> Self {
        Self::limited(tls, callers, ServerLimits::peer())
    }

    fn limited(tls: TlsConfig, callers: Callers, limits: ServerLimits) -> Self {
        let settings = Settings::secured(tls, callers);
        let context = ServiceContext::new("test", settings, Shutdown::new()).unwrap();
        let identity = PeerIdentity::new(NodeId(1), Incarnation(1), ProcessRole::Storage, None);
        let gate = context.peer_gate(identity).unwrap();
        let peers = Router::new().route("/peer", get(|| async { "peer" }));
        let router = Router::new()
            .route("/hello", get(|| async { "hello" }))
            .merge(peers.layer(entrance(gate)));
        let listeners = context.bind().unwrap();
        let (address, admin) = (listeners.api_addr(), listeners.admin_addr());
        let served = context.clone();
        let task = tokio::spawn(async move {
            served.serve_pair(listeners, router, limits).await.unwrap();
        });
        Self { address, admin, context, task }
    }

    fn metric(&self, line: &str) -> String {
        let text = encode(&self.context.registry).unwrap();
        let found = text.lines().find_map(|text| text.strip_prefix(line));
        found.unwrap_or("absent").trim().to_owned()
    }

    async fn stop(self) {
        self.context.shutdown.request();
        tokio::time::timeout(LIMIT, self.task).await.unwrap().unwrap();
    }
}

/// A client with the given TLS version. It trusts `ca` and presents `shown`.
fn client(
    ca: &Authority,
    shown: Option<&Issued>,
    version: &'static SupportedProtocolVersion,
) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.pem().as_bytes()).unwrap()).unwrap();
    let provider = service_kit::tls::provider();
    let builder = ClientConfig::builder_with_provider(provider)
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
    Arc::new(config)
}

/// Sends `GET /hello`; returns the answer, or the reason for having none.
async fn hello(address: SocketAddr, config: Arc<ClientConfig>) -> Result<String, String> {
    send(address, config, b"GET /hello HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await
}

/// The whole answer to `bytes`, or the reason for having none.
async fn send(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    bytes: &[u8],
) -> Result<String, String> {
    let asking = async {
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from("atoll").unwrap();
        let mut stream = TlsConnector::from(config).connect(name, stream).await?;
        stream.write_all(bytes).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok::<_, std::io::Error>(answer)
    };
    let answer = tokio::time::timeout(LIMIT, asking).await.expect("an end in time");
    answer.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_connection_beyond_the_limit_gets_its_problem_over_tls() {
    let ca = Authority::new("ours", DAY).unwrap();
    let files = Files::new(&ca, &ca.issue(&["atoll"], DAY).unwrap());
    let limits =
        ServerLimits { connections_max: 1, header_read_timeout: LIMIT, ..ServerLimits::peer() };
    let served = Served::limited(files.config(), Callers::Clients, limits);
    let config = client(&ca, None, &rustls::version::TLS13);
    let stream = TcpStream::connect(served.address).await.unwrap();
    let name = ServerName::try_from("atoll").unwrap();
    let first = TlsConnector::from(Arc::clone(&config)).connect(name, stream).await.unwrap();
    assert_is_over_limit(&send(served.address, config, &large_put()).await.unwrap());
    drop(first);
    served.stop().await;
}

#[tokio::test]
async fn a_port_of_peers_accepts_only_hosts_of_the_cluster() {
    let (ca, foreign) = (Authority::new("ours", DAY).unwrap(), Authority::new("x", DAY).unwrap());
    let host = ca.issue(&["atoll"], DAY).unwrap();
    let files = Files::new(&ca, &host);
    let peers = Served::start(files.config(), Callers::Peers);
    let clients = Served::start(files.config(), Callers::Clients);
    let (tls13, tls12) = (&rustls::version::TLS13, &rustls::version::TLS12);
    let of_foreign = foreign.issue(&["atoll"], DAY).unwrap();
    let nameless = ca.issue(&["other"], DAY).unwrap();
    let expired = ca.issue(&["atoll"], -Duration::MINUTE).unwrap();
    // The presented certificate, the TLS version, the result on a port of peers, and whether a port
    // of clients accepts it.
    let cases = [
        ("a host", Some(&host), tls13, Ok(()), true),
        ("nothing", None, tls13, Err("no_certificate"), true),
        ("another CA", Some(&of_foreign), tls13, Err("certificate"), true),
        ("another name", Some(&nameless), tls13, Err("certificate"), true),
        ("expired", Some(&expired), tls13, Err("expired"), true),
        ("TLS 1.2", Some(&host), tls12, Err("version"), false),
    ];
    for (what, shown, version, as_peer, as_client) in cases {
        let count = |reason: &str| {
            let name = "atoll_tls_handshakes_failed_total{listener=\"api\",reason";
            peers.metric(&format!("{name}=\"{reason}\"}}")).parse::<u64>().unwrap()
        };
        let before = as_peer.err().map(count);
        let config = client(&ca, shown, version);
        let answer = hello(peers.address, Arc::clone(&config)).await;
        assert_eq!(answer.is_ok(), as_peer.is_ok(), "{what}: {answer:?}");
        let counted = as_peer.err().map(|reason| count(reason) - 1);
        assert_eq!(counted, before, "{what} is counted once");
        let answer = hello(clients.address, config).await;
        assert_eq!(answer.is_ok(), as_client, "{what} as a client: {answer:?}");
    }
    let believes_others = hello(clients.address, client(&foreign, None, tls13)).await;
    assert!(believes_others.is_err(), "a client that does not know our CA leaves");
    peers.stop().await;
    clients.stop().await;
}

/// A probe and a scraper have no certificate, and need none on any kind of port. A host is accepted
/// too.
#[tokio::test]
async fn metrics_and_health_are_served_over_tls_if_enabled() {
    let (ca, foreign) = (Authority::new("ours", DAY).unwrap(), Authority::new("x", DAY).unwrap());
    let host = ca.issue(&["atoll"], DAY).unwrap();
    let files = Files::new(&ca, &host);
    let tls13 = &rustls::version::TLS13;
    let request = b"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    for callers in [Callers::Peers, Callers::PeersAndClients, Callers::Clients] {
        let wanted = TlsConfig { metrics: true, ..files.config() };
        let secured = Served::start(wanted, callers);
        for (what, config, heard) in [
            ("nothing", client(&ca, None, tls13), true),
            ("a host", client(&ca, Some(&host), tls13), true),
            ("nothing, TLS 1.2", client(&ca, None, &rustls::version::TLS12), false),
            ("nothing, and believes another CA", client(&foreign, None, tls13), false),
        ] {
            let answer = send(secured.admin, config, request).await;
            let good = answer.as_ref().is_ok_and(|answer| answer.starts_with("HTTP/1.1 200"));
            assert_eq!(good, heard, "{callers:?}, {what}: {answer:?}");
        }
        let in_clear = exchange(secured.admin, request, false).await;
        assert!(!in_clear.contains("HTTP"), "{callers:?}: {in_clear}");
        let count = |name: &str| secured.metric(name).parse::<u64>().unwrap();
        assert_eq!(count("atoll_tls_handshakes_total{listener=\"admin\"}"), 2);
        let failed = "atoll_tls_handshakes_failed_total{listener=\"admin\",reason=\"not_tls\"}";
        assert_eq!(count(failed), 1);
        secured.stop().await;
        let open = Served::start(files.config(), callers);
        let answer = exchange(open.admin, request, false).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{callers:?}: {answer}");
        open.stop().await;
    }
}

/// On a port of peers and clients, a caller without a certificate is a client. It is never a host,
/// whatever it claims.
#[tokio::test]
async fn a_caller_without_a_certificate_is_a_client_on_a_shared_port() {
    let (ca, foreign) = (Authority::new("ours", DAY).unwrap(), Authority::new("x", DAY).unwrap());
    let host = ca.issue(&["atoll"], DAY).unwrap();
    let files = Files::new(&ca, &host);
    let both = Served::start(files.config(), Callers::PeersAndClients);
    let of_foreign = foreign.issue(&["atoll"], DAY).unwrap();
    let nameless = ca.issue(&["other"], DAY).unwrap();
    let expired = ca.issue(&["atoll"], -Duration::MINUTE).unwrap();
    let signed = "x-atoll-auth: a\r\n";
    // The certificate and the claim of the caller; the status behind the gate, and the number of
    // refusals that the gate counts.
    let cases = [
        // A host that states no sender: that is checked after its certificate.
        ("a host", Some(&host), "", 400, 0),
        ("nothing", None, "", 401, 1),
        ("a signature", None, signed, 401, 1),
    ];
    let refused = || both.metric("atoll_peer_refused_total{code=\"unauthorized\"}");
    for (what, shown, said, status, counted) in cases {
        let config = client(&ca, shown, &rustls::version::TLS13);
        let heard = hello(both.address, Arc::clone(&config)).await.unwrap();
        assert!(heard.starts_with("HTTP/1.1 200"), "{what}: {heard}");
        let before: u64 = refused().parse().unwrap();
        let request = format!("GET /peer HTTP/1.1\r\nHost: a\r\n{said}Connection: close\r\n\r\n");
        let answer = send(both.address, config, request.as_bytes()).await.unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{what}: {answer}");
        assert_eq!(refused().parse::<u64>().unwrap(), before + counted, "{what}");
    }
    for (what, shown, reason) in [
        ("another CA", &of_foreign, "certificate"),
        ("another name", &nameless, "certificate"),
        ("expired", &expired, "expired"),
    ] {
        let name = "atoll_tls_handshakes_failed_total{listener=\"api\",reason";
        let count = || both.metric(&format!("{name}=\"{reason}\"}}")).parse::<u64>().unwrap();
        let before = count();
        let config = client(&ca, Some(shown), &rustls::version::TLS13);
        let answer = hello(both.address, config).await;
        assert!(answer.is_err(), "{what}: {answer:?}");
        assert_eq!(count(), before + 1, "{what}");
    }
    both.stop().await;
}

#[tokio::test]
async fn connections_without_tls_are_closed_and_silent_ones_delay_nobody() {
    let ca = Authority::new("ours", DAY).unwrap();
    let files = Files::new(&ca, &ca.issue(&["atoll"], DAY).unwrap());
    let served = Served::start(files.config(), Callers::Clients);
    // Connected before all others, and silent: the accept loop continues without them.
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(served.address).await.unwrap());
    }
    let plain: &[u8] = b"GET /hello HTTP/1.1\r\nHost: a\r\n\r\n";
    for bytes in [plain, b"\x16\x03\x01\xff\xff", &[0u8; 2000], b"\x80\x2e\x01\x03\x00"] {
        let answer = exchange(served.address, bytes, true).await;
        assert!(!answer.contains("HTTP"), "{answer}");
    }
    let good = client(&ca, None, &rustls::version::TLS13);
    assert!(hello(served.address, Arc::clone(&good)).await.unwrap().ends_with("hello"));
    // An invalid request inside TLS is refused as on a port without TLS, with a problem.
    let refused = send(served.address, good, b"GET /hello HTTP/1.1\r\nHost\r\n\r\n").await.unwrap();
    assert!(refused.starts_with("HTTP/1.1 400") && refused.contains("\"status\":400"), "{refused}");
    let failed = "atoll_tls_handshakes_failed_total{listener=\"api\",reason=\"not_tls\"}";
    assert!(served.metric(failed).parse::<u64>().unwrap() >= 2, "{}", served.metric(failed));
    // The silent connections do not delay the stop either.
    served.stop().await;
    drop(silent);
}

/// The status of `GET /peer` for a process of the cluster.
async fn ask(caller: &PeerClient, address: SocketAddr) -> u16 {
    let address = address.to_string();
    caller.call(PeerRequest::get(&address, "/peer", LIMIT)).await.unwrap().status.as_u16()
}

#[tokio::test]
async fn a_certificate_that_names_nodes_is_valid_only_for_these() {
    let ca = Authority::new("ours", DAY).unwrap();
    let files = Files::new(&ca, &ca.issue(&["atoll"], DAY).unwrap());
    let served = Served::start(files.config(), Callers::Peers);
    let of_seven = format!("node-{}.atoll", NodeId(7));
    let of_none = format!("node-{}.elsewhere", NodeId(7));
    let any = ProcessRole::Storage;
    let cases: [(&[&str], u128, ProcessRole, u16); 5] = [
        (&["atoll"], 8, any, 200),
        (&["atoll", &of_seven], 7, any, 200),
        (&["atoll", &of_seven], 8, any, 401),
        (&["atoll", &of_seven], 8, ProcessRole::Router, 200),
        (&["atoll", &of_none], 8, any, 200),
    ];
    for (names, node, role, status) in cases {
        let files = Files::new(&ca, &ca.issue(names, DAY).unwrap());
        let settings = Settings::secured(files.config(), Callers::Peers);
        let context = ServiceContext::new("caller", settings, Shutdown::new()).unwrap();
        let identity = PeerIdentity::new(NodeId(node), Incarnation(1), role, None);
        let caller = context.peer_client(identity);
        for _ in 0..2 {
            assert_eq!(ask(&caller, served.address).await, status, "{names:?} {node} {role:?}");
        }
        let kept = caller.idle_connections(&served.address.to_string());
        assert_eq!(kept, 1, "the connection is kept");
    }
    served.stop().await;
}

/// While the processes of a cluster get certificates one after the other, each can talk to each.
#[tokio::test]
async fn optional_tls_works_with_peers_with_and_without_tls() {
    let ca = Authority::new("ours", DAY).unwrap();
    let files = Files::new(&ca, &ca.issue(&["atoll"], DAY).unwrap());
    let other = Authority::new("others", DAY).unwrap();
    let strangers = Files::new(&other, &other.issue(&["atoll"], DAY).unwrap());
    let optional = || TlsConfig { optional: true, metrics: true, ..files.config() };
    let (none, only) = (TlsConfig::default, || files.config());
    // The receiver; the caller; the number of messages without TLS, of two over one connection.
    let cases = [
        (optional(), none(), Some(1)),
        (optional(), optional(), Some(0)),
        (optional(), only(), Some(0)),
        (none(), optional(), None),
        (only(), optional(), Some(0)),
        // A caller that does not trust the receiver still reaches it.
        (optional(), TlsConfig { optional: true, ..strangers.config() }, Some(1)),
    ];
    for (number, (receiver, caller, in_clear)) in cases.into_iter().enumerate() {
        let served = Served::start(receiver, Callers::Peers);
        let context = ServiceContext::new(
            "caller",
            Settings::secured(caller, Callers::Peers),
            Shutdown::new(),
        );
        let identity = PeerIdentity::new(NodeId(2), Incarnation(1), ProcessRole::Storage, None);
        let caller = context.unwrap().peer_client(identity);
        for _ in 0..2 {
            assert_eq!(ask(&caller, served.address).await, 200, "case {number}");
        }
        let counted = served.metric("atoll_tls_clear_connections_total{listener=\"api\"}");
        let expected = in_clear.map(|count: u8| count.to_string());
        assert_eq!(counted, expected.as_deref().unwrap_or("absent"), "case {number}");
        served.stop().await;
    }
    let served = Served::start(optional(), Callers::Peers);
    let probe = b"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let in_clear = exchange(served.admin, probe, false).await;
    assert!(in_clear.starts_with("HTTP/1.1 200"), "{in_clear}");
    let secured = send(served.admin, client(&ca, None, &rustls::version::TLS13), probe).await;
    assert!(secured.as_ref().is_ok_and(|text| text.starts_with("HTTP/1.1 200")), "{secured:?}");
    served.stop().await;
}

#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn good_changed_files_are_used_and_bad_ones_are_ignored() {
    let (old, new) = (Authority::new("old", DAY).unwrap(), Authority::new("new", DAY * 3).unwrap());
    let files = Files::new(&old, &old.issue(&["atoll"], DAY).unwrap());
    let served = Served::start(files.config(), Callers::Peers);
    let tls13 = &rustls::version::TLS13;
    let expires = "atoll_tls_certificate_expires_timestamp_seconds";
    let first = served.metric(expires);
    let lifetime: u64 = served.metric("atoll_tls_certificate_lifetime_seconds").parse().unwrap();
    assert!((86_400..=2 * 86_400).contains(&lifetime), "{lifetime}");
    let reloads = |result: &str| {
        served.metric(&format!("atoll_file_reloads_total{{file=\"tls\",result=\"{result}\"}}"))
    };
    let until = async |result: &str, count: &str| {
        wait::eventually("the change is seen", async || reloads(result) == count).await;
    };
    // A certificate without its key: nothing changes.
    let host = new.issue(&["atoll"], DAY * 3).unwrap();
    files.write("tls.crt", &host.cert_pem);
    until("failed", "1").await;
    assert_eq!(served.metric("atoll_file_stale{file=\"tls\"}"), "1");
    let of_old = old.issue(&["atoll"], DAY).unwrap();
    assert!(hello(served.address, client(&old, Some(&of_old), tls13)).await.is_ok());
    // Certificate and key match, and there is a CA that verifies them.
    files.write("ca.crt", &new.pem());
    files.write("tls.key", &host.key_pem);
    until("ok", "1").await;
    assert_eq!(served.metric("atoll_file_stale{file=\"tls\"}"), "0");
    // The new time is shown a moment after the change was counted.
    wait::eventually("the new expiry is shown", async || served.metric(expires) != first).await;
    assert!(hello(served.address, client(&new, Some(&host), tls13)).await.is_ok());
    assert!(hello(served.address, client(&old, Some(&of_old), tls13)).await.is_err());
    served.stop().await;
}

#[test]
fn a_start_with_unusable_files_is_refused() {
    let (ca, other) = (Authority::new("ours", DAY).unwrap(), Authority::new("x", DAY).unwrap());
    let host = ca.issue(&["atoll"], DAY).unwrap();
    let expired = ca.issue(&["atoll"], -Duration::MINUTE).unwrap();
    type Spoil<'a> = &'a dyn Fn(&Files);
    let mode = |name: &'static str, bits: u32| {
        move |files: &Files| {
            let permissions = std::fs::Permissions::from_mode(bits);
            std::fs::set_permissions(files.path(name), permissions).unwrap();
        }
    };
    let (key_of_other, foreign) =
        (other.issue(&["atoll"], DAY).unwrap(), other.issue(&["atoll"], DAY).unwrap());
    let nameless = ca.issue(&["localhost"], DAY).unwrap();
    let put = |issued: &Issued| {
        let issued = issued.clone();
        move |files: &Files| {
            files.write("tls.crt", &issued.cert_pem);
            files.write("tls.key", &issued.key_pem);
        }
    };
    let cases: [(&str, Spoil<'_>, Result<(), &str>); 11] = [
        ("good", &|_| {}, Ok(())),
        ("expired", &put(&expired), Err("tls.cert_file")),
        ("other CA", &put(&foreign), Err("tls.cert_file")),
        ("no cluster name", &put(&nameless), Err("tls.cert_file")),
        ("no certificate", &|f| f.write("tls.crt", "x"), Err("tls.cert_file")),
        ("other key", &|f| f.write("tls.key", &key_of_other.key_pem), Err("tls.key_file")),
        ("no key", &|f| f.write("tls.key", &host.cert_pem), Err("tls.key_file")),
        ("open key", &mode("tls.key", 0o660), Err("tls.key_file")),
        ("missing key", &|f| std::fs::remove_file(f.path("tls.key")).unwrap(), Err("tls.key_file")),
        ("missing CA", &|f| std::fs::remove_file(f.path("ca.crt")).unwrap(), Err("tls.ca_file")),
        ("no CA", &|f| f.write("ca.crt", ""), Err("tls.ca_file")),
    ];
    for (what, spoil, expected) in cases {
        let files = Files::new(&ca, &host);
        spoil(&files);
        let settings = Settings::secured(files.config(), Callers::Peers);
        let made = ServiceContext::new("test", settings, Shutdown::new()).map(drop);
        let refused = made.map_err(|error| error.to_string());
        assert_eq!(refused.is_ok(), expected.is_ok(), "{what}: {refused:?}");
        let line = refused.err().unwrap_or_default();
        assert!(line.starts_with(expected.err().unwrap_or_default()), "{what}: {line}");
        assert!(!line.contains('\n'), "{what}: {line}");
        let code = if expected.is_ok() { 0 } else { EXIT_CONFIG };
        assert_eq!(run::<Brief>(&flags(files.dir.path()), vec![]), ExitCode::from(code), "{what}");
    }
}

fn flags(dir: &Path) -> CommonFlags {
    let set = |key: &str, file: &str| format!("tls.{key}={}", dir.join(file).display());
    let files = [("cert_file", "tls.crt"), ("key_file", "tls.key"), ("ca_file", "ca.crt")];
    let set = files.map(|(key, file)| set(key, file)).to_vec();
    CommonFlags { set, ..CommonFlags::default() }
}

#[test]
fn the_fastest_key_exchange_is_preferred() {
    assert_eq!(service_kit::tls::provider().kx_groups[0].name(), rustls::NamedGroup::X25519);
}
