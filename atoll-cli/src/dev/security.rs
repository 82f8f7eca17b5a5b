//! Keys and certificates of a development cluster with `--secure`. They are the clients' API keys,
//! the first of which has all permissions, the key that the hosts share, and a CA. All hosts share
//! one certificate, because everything listens on loopback. The files exist as long as the
//! cluster's directory.

use std::path::{Path, PathBuf};

use dynamo_core::entropy::Entropy;
use service_kit::auth::api_key::{KeyDigest, KeyId, mint};
use service_kit::auth::key_file::{KEY_FILE_FORMAT, KeyEntry, KeyFile, KeyVersion, Timestamp};
use service_kit::auth::scope::Scope;
use service_kit::disk::datadir::write_atomic;
use service_kit::rng::OsEntropy;
use service_kit::time::Clock;
use service_kit::tls::authority::Authority;
use service_kit::tls::config::TlsConfig;

use crate::exit;
use crate::output::Failure;

/// The id of the key with all permissions.
const ADMIN: &str = "dev";

/// The id of the key of the other region.
const LINK: &str = "region";

/// Validity of certificates: longer than anybody keeps a development cluster.
const LIFETIME: time::Duration = time::Duration::days(3650);

/// The API key file.
pub(super) fn keys_file(root: &Path) -> PathBuf {
    root.join("keys.json")
}

/// The file with the key that hosts share.
pub(super) fn peer_keys_file(root: &Path) -> PathBuf {
    root.join("peer-keys")
}

/// The file with the text of the key with all permissions. Only its owner may read it.
pub(super) fn admin_key_file(root: &Path) -> PathBuf {
    root.join("admin-key")
}

/// The certificate of the CA.
pub(super) fn ca_file(root: &Path) -> PathBuf {
    root.join("ca.crt")
}

/// The certificate that all hosts share.
pub(super) fn cert_file(root: &Path) -> PathBuf {
    root.join("tls.crt")
}

/// The private key of this certificate.
pub(super) fn key_file(root: &Path) -> PathBuf {
    root.join("tls.key")
}

/// Credentials for requests to a router.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The key with all permissions, if the cluster requires keys.
    pub(super) api_key: Option<String>,
    /// The CA of routers that speak TLS.
    pub(super) ca_file: Option<PathBuf>,
}

impl Access {
    /// The credentials for the cluster with `--secure` in `root`.
    pub(super) fn to(root: &Path) -> std::io::Result<Self> {
        let key = std::fs::read_to_string(admin_key_file(root))?.trim().to_owned();
        Ok(Self { api_key: Some(key), ca_file: Some(ca_file(root)) })
    }

    /// The scheme of the routers' URLs.
    pub(super) fn scheme(&self) -> &'static str {
        scheme(self.ca_file.as_deref())
    }
}

/// The scheme of the URLs of processes: `https` if there is a `ca_file`.
pub(super) fn scheme(ca_file: Option<&Path>) -> &'static str {
    if ca_file.is_some() { "https" } else { "http" }
}

/// Creates all keys and certificates that are missing.
pub(super) fn ensure(root: &Path) -> Result<(), Failure> {
    if !ca_file(root).exists() {
        make_certificates(root)?;
    }
    if keys_file(root).exists() {
        return Ok(());
    }
    // Only the keys of links need `replicate`.
    let scopes = Scope::ALL.into_iter().filter(|scope| *scope != Scope::Replicate);
    let (entry, text) = new_key(ADMIN, scopes.collect());
    let file = KeyFile { format: KEY_FILE_FORMAT, keys: vec![entry] };
    let json = file.to_json().map_err(std::io::Error::from)?;
    write_atomic(&admin_key_file(root), format!("{text}\n").as_bytes())?;
    let mut shared = String::new();
    for _ in 0..4 {
        shared.push_str(&format!("{:016x}", OsEntropy.next_u64()));
    }
    write_atomic(&peer_keys_file(root), format!("{shared}\n").as_bytes())?;
    // This file is written last: if it exists, all others do too.
    write_atomic(&keys_file(root), &json)?;
    Ok(())
}

/// Creates the API key of the other region if it is missing. Returns the file with its text.
pub(super) fn ensure_link_key(root: &Path) -> Result<PathBuf, Failure> {
    let text_file = root.join("link-key");
    if text_file.exists() {
        return Ok(text_file);
    }
    let mut file =
        KeyFile::read_all(&keys_file(root)).map_err(|e| Failure::new(exit::CONFIG, e))?;
    let (entry, text) = new_key(LINK, vec![Scope::Replicate]);
    file.keys.retain(|key| key.id != entry.id);
    file.keys.push(entry);
    write_atomic(&keys_file(root), &file.to_json().map_err(std::io::Error::from)?)?;
    write_atomic(&text_file, format!("{text}\n").as_bytes())?;
    Ok(text_file)
}

/// A key for all buckets, and its text.
fn new_key(id: &str, scopes: Vec<Scope>) -> (KeyEntry, String) {
    let id: KeyId = id.parse().expect("a short word is an id");
    let text = mint(&id, &mut OsEntropy);
    let version = KeyVersion {
        version: 1,
        sha256: KeyDigest::of(&text),
        created_at: Timestamp(Clock::system().wall()),
        expires_at: None,
        revoked_at: None,
    };
    let entry = KeyEntry {
        id,
        scopes,
        buckets: vec!["*".parse().expect("a star is a pattern")],
        requests_per_s: None,
        requests_at_once: None,
        versions: vec![version],
    };
    (entry, text)
}

/// Creates the CA and the hosts' certificate. The CA's private key is not kept, so other
/// certificates need a new CA.
fn make_certificates(root: &Path) -> Result<(), Failure> {
    let broken = |error| Failure::new(exit::FAILURE, format!("certificates: {error}"));
    let ca = Authority::new("atoll development", LIFETIME).map_err(broken)?;
    let names = [TlsConfig::default().cluster_name, "localhost".into(), "127.0.0.1".into()];
    let host = ca.issue(&names.each_ref().map(String::as_str), LIFETIME).map_err(broken)?;
    write_atomic(&key_file(root), host.key_pem.as_bytes())?;
    write_atomic(&cert_file(root), host.cert_pem.as_bytes())?;
    // This file is written last: if it exists, all others do too.
    write_atomic(&ca_file(root), ca.pem().as_bytes())?;
    Ok(())
}
