//! TLS on the API listener and between processes of the cluster. It uses rustls with *ring*, and
//! only version 1.3. Certificates come from files that may be replaced while the process runs.
//!
//! | module | contents |
//! |---|---|
//! | [`config`] | the `[tls]` table, and the valid combinations of its files |
//! | [`material`] | the files, checked and ready for handshakes |
//! | [`certificate`] | the validity of a certificate, and the nodes that it names |
//! | [`chain`] | what is wrong with a chain, and when it expires |
//! | [`authority`] | the CA of `atoll prepare` and `atoll dev` |
//! | [`handshake`] | the handshake of an accepted connection: bounded, counted, logged |
//!
//! A client verifies the host in the address that it was given. Processes of the cluster verify the
//! cluster's name instead, in both directions: their addresses are loopback, numbers and names of
//! pods, and any host of the cluster may be behind them. A certificate may also name nodes, as
//! `node-<id>.<cluster name>`. Then it is valid only for messages of these nodes
//! ([`PeerCertificate`]). [`crate::peer::gate`] enforces that. For gossip its receiver does,
//! because these messages name their sender inside.
//!
//! Invariants: the last good files stay in use until better ones exist. A port of peers refuses a
//! caller without a certificate of the cluster's CA and name. A port of peers and clients treats a
//! caller without a certificate as a client, not as a host. Both refuse a caller with any other
//! certificate. While TLS is `optional`, a connection without TLS is treated as on a process
//! without TLS.
//!
//! Not here: revocation; certificates are short-lived, and the list of CAs can be replaced.

pub mod authority;
pub mod config;

mod certificate;
mod chain;
mod handshake;
mod material;

pub use self::material::provider;

pub(crate) use handshake::{Handshakes, Listener, Opened};

use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dynamo_core::id::NodeId;
use dynamo_core::wire::pem::separate_blocks;
use prometheus::Registry;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::config::Invalid;
use crate::disk::reloaded::{ReloadMetrics, Reloaded};
use crate::limits::{EXPIRY_CHECK_INTERVAL, TLS_RECHECK_AGE};
use crate::metrics::CertificateMetrics;
use crate::run_error::RunError;
use crate::shutdown::Shutdown;
use crate::time::Clock;

use certificate::Certificate;
use config::{Callers, TlsConfig};
use material::Material;

/// The name of the files in metrics and logs.
const FILE: &str = "tls";

/// The facts in the certificate of a connection's other side. An extension of each request of a
/// host, if certificates are requested. Only a handshake creates one.
#[derive(Debug, Clone)]
pub struct PeerCertificate {
    /// The only nodes that it is valid for; empty for all.
    nodes: Arc<[NodeId]>,
}

impl PeerCertificate {
    /// True if the certificate names `node`, or no node at all.
    pub(crate) fn is_valid_for(&self, node: NodeId) -> bool {
        self.nodes.is_empty() || self.nodes.contains(&node)
    }
}

/// The certificate of this process, and the CAs that it trusts; nothing if TLS is off. Clones share
/// the files.
#[derive(Clone, Default)]
pub struct Tls(Option<Arc<TlsState>>);

struct TlsState {
    material: Arc<Reloaded<Material>>,
    cluster_name: ServerName<'static>,
    optional: bool,
    metrics: CertificateMetrics,
    clock: Clock,
}

impl TlsState {
    fn show_expiry(&self) {
        let (ends, lifetime) = self.material.current().first_expiry().seconds();
        self.metrics.expires.set(ends);
        self.metrics.lifetime.set(lifetime);
    }
}

impl Tls {
    pub fn off() -> Self {
        Self(None)
    }

    /// Reads the files that `config` names.
    ///
    /// Fails if a file is unreadable, invalid, readable by others, or expired.
    pub fn load(
        config: &TlsConfig,
        callers: Callers,
        clock: &Clock,
        registry: &Registry,
        reloads: ReloadMetrics,
    ) -> Result<Self, RunError> {
        let Some(files) = config.files(callers)? else { return Ok(Self::off()) };
        // Read once for an error that names its setting. The code below reads the files again after
        // every change.
        Material::read(&files, callers, clock)?;
        let (paths, cluster_name) = (files.paths(), files.cluster_name.clone());
        let optional = files.optional;
        if optional {
            tracing::warn!("tls.optional is set: connections without TLS are accepted too");
        }
        let (clock, of_reader) = (clock.clone(), clock.clone());
        let read = move || {
            Material::read(&files, callers, &of_reader).map_err(|invalid| invalid.to_string())
        };
        let material = Reloaded::load_all(FILE, paths, read, reloads)
            .map_err(|reason| Invalid::new("tls", reason))?;
        let (material, metrics) = (Arc::new(material), CertificateMetrics::register(registry)?);
        let state = TlsState { material, cluster_name, optional, metrics, clock };
        state.show_expiry();
        Ok(Self(Some(Arc::new(state))))
    }

    /// The certificates of this host that expire soon, or have expired.
    pub fn warnings(&self) -> Vec<String> {
        let Some(shared) = &self.0 else { return Vec::new() };
        let (material, now) = (shared.material.current(), shared.clock.wall());
        [&material.own].into_iter().chain(&material.ca).filter_map(|it| it.warning(now)).collect()
    }

    /// The reason why no client can connect, if the certificate has expired.
    pub fn expired(&self) -> Option<String> {
        let shared = self.0.as_ref().filter(|shared| !shared.optional)?;
        let (own, now) = (&shared.material.current().own, shared.clock.wall());
        own.warning(now).filter(|_| now >= own.ends)
    }

    /// True if the listener uses TLS.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// True if connections without TLS are accepted and made too.
    pub fn is_optional(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| shared.optional)
    }

    /// True if every process of the cluster must present a certificate.
    pub fn is_mutual(&self) -> bool {
        self.client().is_some() && !self.is_optional()
    }

    /// Reloads the files when they change, and logs each warning once, until the process stops.
    pub async fn follow(self, shutdown: Shutdown) {
        let Some(shared) = &self.0 else { return };
        let warn = async {
            let mut logged = Vec::new();
            loop {
                let warnings = self.warnings();
                for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                    tracing::warn!("{warning}: renew it");
                }
                logged = warnings;
                tokio::time::sleep(EXPIRY_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = Arc::clone(&shared.material).follow(shutdown, || shared.show_expiry()) => {}
            () = warn => {}
        }
    }

    /// Returns when the connection of a host with this `chain` must end: its CA has been removed, or
    /// it has expired.
    pub(crate) async fn until_distrusted(self, chain: Vec<CertificateDer<'static>>) {
        let is_trusted = || {
            let hosts = self.0.as_ref()?.material.current().hosts.clone()?;
            let (own, between) = chain.split_first()?;
            Some(hosts.verify_client_cert(own, between, UnixTime::now()).is_ok())
        };
        tokio::time::sleep(TLS_RECHECK_AGE).await;
        while is_trusted() != Some(false) {
            tokio::time::sleep(EXPIRY_CHECK_INTERVAL).await;
        }
    }

    /// The configuration for the next connection that `listener` accepts.
    fn server(&self, listener: Listener) -> Option<Arc<ServerConfig>> {
        let material = self.0.as_ref()?.material.current();
        Some(match listener {
            Listener::Api | Listener::Other(_) => Arc::clone(&material.api),
            Listener::Admin => Arc::clone(&material.admin),
        })
    }

    /// The configuration for the next connection to a peer, and the name to verify. `None` if peers
    /// do not use TLS.
    pub(crate) fn client(&self) -> Option<(Arc<ClientConfig>, ServerName<'static>)> {
        let shared = self.0.as_ref()?;
        let client = shared.material.current().client.clone()?;
        Some((client, shared.cluster_name.clone()))
    }

    /// The facts in the certificates of a connection; `None` if there are none.
    fn peer(&self, chain: Option<&[CertificateDer<'_>]>) -> Option<PeerCertificate> {
        let shared = self.0.as_ref()?;
        // The chain was verified. A certificate that cannot be parsed now names no known node.
        let found = Certificate::parse(chain?.first()?).ok();
        let nodes = found.map_or_else(Vec::new, |found| found.nodes(&shared.cluster_name));
        Some(PeerCertificate { nodes: nodes.into() })
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_on() { "Tls(on)" } else { "Tls(off)" })
    }
}

/// A TLS configuration for an HTTP client of another library. It has the same protocol settings as
/// our clients, and trusts only the CAs of `ca_file`. Without a file it trusts nobody.
pub fn plain_client(ca_file: Option<&Path>) -> Result<ClientConfig, String> {
    let roots = match ca_file {
        Some(path) => material::roots(path)?,
        None => Arc::new(RootCertStore::empty()),
    };
    Ok(material::finished(material::client_config(roots).with_no_client_auth()))
}

/// As [`plain_client`], with the CAs in PEM.
///
/// Fails if a certificate is invalid.
pub fn client_of_pem(pem: &str) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    for ca in CertificateDer::pem_slice_iter(separate_blocks(pem.as_bytes()).as_bytes()) {
        let ca = ca.map_err(|error| format!("the CA is not PEM: {error}"))?;
        roots.add(ca).map_err(|error| format!("the CA is invalid: {error}"))?;
    }
    Ok(material::finished(material::client_config(Arc::new(roots)).with_no_client_auth()))
}

/// The certificates of a PEM file, without any private key that it also has.
pub fn read_certificates(path: &Path) -> Result<String, String> {
    let pem = |text| format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
    Ok(material::certificates(path)?.iter().map(|der| pem(STANDARD.encode(der))).collect())
}
