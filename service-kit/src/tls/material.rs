//! Reads and checks the files of a `[tls]` table for handshakes. Every mistake that would make
//! handshakes fail later is found here. At the start it is refused; after a change the last good
//! files stay in use.

use std::path::Path;
use std::sync::Arc;

use dynamo_core::wire::pem::separate_blocks;
use rustls::client::Resumption;
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, InconsistentKeys, RootCertStore,
    ServerConfig, SignatureScheme,
};

use super::chain::{Chain, SUPPORTED, explain};
use super::config::{Callers, Files};
use crate::config::{Invalid, read_private};
use crate::expiry::Expiry;
use crate::limits::TLS_FILE_BYTES_MAX;
use crate::time::Clock;

/// The protocol inside TLS.
const ALPN: &[u8] = b"http/1.1";

/// The configurations for handshakes.
pub(super) struct Material {
    /// For the listener of the API.
    pub(super) api: Arc<ServerConfig>,
    /// For the listener of metrics and health, which does not request certificates.
    pub(super) admin: Arc<ServerConfig>,
    /// For calls to peers, if there is a CA to verify them with.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// Verifies the certificates of hosts, if there is a CA.
    pub(super) hosts: Option<Arc<dyn ClientCertVerifier>>,
    /// See [`Chain`].
    pub(super) own: Expiry,
    pub(super) ca: Option<Expiry>,
}

impl Material {
    pub(super) fn read(files: &Files, callers: Callers, clock: &Clock) -> Result<Self, Invalid> {
        let wrong = |key: &str, path: &Path, reason: &dyn std::fmt::Display| {
            Invalid::new(key, format!("{}: {reason}", path.display()))
        };
        let of_cert = |reason: String| wrong("tls.cert_file", &files.cert, &reason);
        let of_key = |reason: &str| wrong("tls.key_file", &files.key, &reason);
        let file = certificates(&files.cert).map_err(|r| Invalid::new("tls.cert_file", r))?;
        let cas = files.ca.as_deref().map(certificates).transpose();
        let cas = cas.map_err(|reason| Invalid::new("tls.ca_file", reason))?.unwrap_or_default();
        let Chain { presented: chain, own, ca } =
            Chain::check(file, &cas, clock.wall()).map_err(of_cert)?;
        let pem = read_private(&files.key, TLS_FILE_BYTES_MAX)
            .map_err(|reason| Invalid::new("tls.key_file", reason))?;
        let key = private_key(&pem).map_err(|reason| of_key(&reason))?;
        let unusable = |error: rustls::Error| match error {
            rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                of_key("is not the key of the certificate")
            }
            other => of_key(&other.to_string()),
        };
        let (mut hosts, mut client) = (None::<Arc<dyn ClientCertVerifier>>, None);
        if let Some(path) = &files.ca {
            let roots = store_of(cas).map_err(|reason| wrong("tls.ca_file", path, &reason))?;
            let verifier = HostVerifier::new(roots.clone(), files.cluster_name.clone(), callers)
                .map_err(|reason| wrong("tls.ca_file", path, &reason))?;
            let (own, between) = chain.split_first().ok_or_else(|| of_cert("empty".to_owned()))?;
            let verified = verifier.verify_client_cert(own, between, UnixTime::now());
            verified.map_err(|error| of_cert(explain(&error)))?;
            hosts = Some(Arc::new(verifier));
            let made = client_config(roots).with_client_auth_cert(chain.clone(), key.clone_key());
            client = Some(Arc::new(finished(made.map_err(unusable)?)));
        }
        let server =
            |verifier| server_config(verifier, chain.clone(), key.clone_key()).map_err(unusable);
        // The settings already refuse a port of peers without a CA.
        let asked = hosts.clone().filter(|_| callers != Callers::Clients);
        Ok(Self { api: server(asked)?, admin: server(None)?, client, hosts, own, ca })
    }

    /// The certificate that expires first.
    pub(super) fn first_expiry(&self) -> &Expiry {
        self.ca.as_ref().filter(|ca| ca.ends < self.own.ends).unwrap_or(&self.own)
    }
}

fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = separate_blocks(pem);
    if text.contains("BEGIN ENCRYPTED") || text.contains(",ENCRYPTED") {
        return Err("is encrypted: remove its passphrase with `openssl pkey`".to_owned());
    }
    let key =
        PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| "no private key in PEM")?;
    let loaded = provider().key_provider.load_private_key(key.clone_key());
    loaded.map(|_| key).map_err(|_| format!("is an unsupported kind of key; {SUPPORTED}"))
}

/// The configuration of a listener. With a `verifier` it requests certificates from callers.
fn server_config(
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3");
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut server = builder.with_single_cert(chain, key)?;
    server.alpn_protocols = vec![ALPN.to_vec()];
    // Connections are kept open; each new one has to authenticate again.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(Arc::new(server))
}

/// The one provider of cryptography.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but spares us building AWS-LC"
)]
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    // rustls prefers P-384, which takes ring many times as long as X25519.
    provider.kx_groups.sort_by_key(|group| group.name() == rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

/// The configuration of a client that trusts only `roots`.
pub(super) fn client_config(
    roots: Arc<RootCertStore>,
) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .with_root_certificates(roots)
}

/// Applies the settings that all our clients share.
pub(super) fn finished(mut client: ClientConfig) -> ClientConfig {
    client.alpn_protocols = vec![ALPN.to_vec()];
    client.resumption = Resumption::disabled();
    client
}

/// The certificates of a PEM file, at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let shown = path.display();
    let found = std::fs::metadata(path).map_err(|error| format!("{shown}: {error}"))?;
    if !found.is_file() || found.len() > TLS_FILE_BYTES_MAX {
        return Err(format!("{shown}: not a file of at most {TLS_FILE_BYTES_MAX} bytes"));
    }
    let pem = std::fs::read(path).map_err(|error| format!("{shown}: {error}"))?;
    let all: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(separate_blocks(&pem).as_bytes()).collect();
    let all = all.map_err(|error| format!("{shown}: not PEM: {error}"))?;
    if all.is_empty() {
        return Err(format!("{shown}: no certificate in PEM"));
    }
    Ok(all)
}

/// The CAs of a PEM file.
pub(super) fn roots(path: &Path) -> Result<Arc<RootCertStore>, String> {
    store_of(certificates(path)?).map_err(|error| format!("{}: {error}", path.display()))
}

fn store_of(cas: Vec<CertificateDer<'static>>) -> Result<Arc<RootCertStore>, rustls::Error> {
    let mut roots = RootCertStore::empty();
    for ca in cas {
        roots.add(ca)?;
    }
    Ok(Arc::new(roots))
}

/// Accepts certificates that the cluster's CA issued for clients, and that have the cluster's name:
/// a CA may issue other certificates too.
#[derive(Debug)]
struct HostVerifier {
    by_ca: Arc<dyn ClientCertVerifier>,
    cluster_name: ServerName<'static>,
    /// True if a certificate is required. An invalid one is never accepted.
    mandatory: bool,
}

impl HostVerifier {
    fn new(
        roots: Arc<RootCertStore>,
        cluster_name: ServerName<'static>,
        callers: Callers,
    ) -> Result<Self, String> {
        let by_ca = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
        let by_ca = by_ca.map_err(|error| error.to_string())?;
        Ok(Self { by_ca, cluster_name, mandatory: callers != Callers::PeersAndClients })
    }
}

impl ClientCertVerifier for HostVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // Do not reveal the trusted CAs to untrusted clients.
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.by_ca.verify_client_cert(end_entity, intermediates, now)?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_name(&parsed, &self.cluster_name)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        self.by_ca.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        self.by_ca.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_ca.supported_verify_schemes()
    }
}
