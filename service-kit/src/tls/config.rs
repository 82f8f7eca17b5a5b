//! The `[tls]` table of every service.

use std::path::{Path, PathBuf};

use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

use crate::config::Invalid;

/// Default name in the certificates of hosts.
const CLUSTER_NAME_DEFAULT: &str = "atoll";

/// The kind of callers that connect to the API of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Callers {
    /// Anybody: client certificates are not requested.
    Clients,
    /// Processes of the cluster. They must present a certificate of it.
    Peers,
    /// Processes of the cluster, which present a certificate of it, and clients, which present
    /// none. Without a certificate, [`crate::peer::gate`] does not accept a message as one of a
    /// host.
    PeersAndClients,
}

/// The settings. By default nothing is encrypted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsConfig {
    /// PEM file with the certificate of this host, and the intermediate ones up to its CA.
    pub cert_file: Option<PathBuf>,
    /// PEM file with its private key, readable by its owner only.
    pub key_file: Option<PathBuf>,
    /// PEM file with the CAs that issue the certificates of hosts. If it is given, all processes of
    /// the cluster speak TLS with each other, and both sides present a certificate.
    pub ca_file: Option<PathBuf>,
    /// A DNS name that every host certificate in the cluster must include.
    pub cluster_name: String,
    /// Also accepts connections without TLS, and connects without TLS to peers that have none. Use
    /// it while enabling or disabling TLS host by host in a running cluster.
    pub optional: bool,
    /// Serves metrics and health over TLS too. Callers need no certificate, because scrapers and
    /// probes present none.
    pub metrics: bool,
}

impl Default for TlsConfig {
    fn default() -> Self {
        Self {
            cert_file: None,
            key_file: None,
            ca_file: None,
            cluster_name: CLUSTER_NAME_DEFAULT.to_owned(),
            optional: false,
            metrics: false,
        }
    }
}

/// The files of an enabled `[tls]` table.
#[derive(Debug, Clone)]
pub(super) struct Files {
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
    pub(super) ca: Option<PathBuf>,
    pub(super) cluster_name: ServerName<'static>,
    pub(super) optional: bool,
}

impl Files {
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        [Some(&self.cert), Some(&self.key), self.ca.as_ref()]
            .into_iter()
            .flatten()
            .cloned()
            .collect()
    }
}

impl TlsConfig {
    /// True if every process of the cluster must present a certificate.
    pub fn is_mutual(&self) -> bool {
        self.ca_file.is_some() && !self.optional
    }

    /// Refuses settings that protect less than they seem to.
    ///
    /// # Errors
    /// A certificate without a key or the reverse, a CA without them, a port of peers without a CA,
    /// or an invalid name.
    pub fn validate_for(&self, callers: Callers) -> Result<(), Invalid> {
        self.files(callers).map(drop)
    }

    /// The files, if TLS is on.
    pub(super) fn files(&self, callers: Callers) -> Result<Option<Files>, Invalid> {
        let needed =
            |key: &str, by: &str| Err(Invalid::new(key, format!("is required if {by} is set")));
        let (cert, key) = match (&self.cert_file, &self.key_file) {
            (Some(cert), Some(key)) => (cert.clone(), key.clone()),
            (Some(_), None) => return needed("tls.key_file", "tls.cert_file"),
            (None, Some(_)) => return needed("tls.cert_file", "tls.key_file"),
            (None, None) if self.ca_file.is_some() => {
                return needed("tls.cert_file", "tls.ca_file");
            }
            (None, None) if self.metrics => return needed("tls.cert_file", "tls.metrics"),
            (None, None) if self.optional => return needed("tls.cert_file", "tls.optional"),
            (None, None) => return Ok(None),
        };
        if callers != Callers::Clients && self.ca_file.is_none() {
            let reason =
                "is required: the processes of a cluster authenticate by certificates of this CA";
            return Err(Invalid::new("tls.ca_file", reason));
        }
        let cluster_name = dns_name(&self.cluster_name)
            .ok_or_else(|| Invalid::new("tls.cluster_name", "must be a DNS name"))?;
        let ca = self.ca_file.as_deref().map(Path::to_owned);
        Ok(Some(Files { cert, key, ca, cluster_name, optional: self.optional }))
    }
}

fn dns_name(text: &str) -> Option<ServerName<'static>> {
    match ServerName::try_from(text.to_owned()) {
        Ok(name @ ServerName::DnsName(_)) => Some(name),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_sets_of_files_are_refused() {
        use Callers::{Clients, Peers, PeersAndClients};
        // Certificate, key, CA, name; the callers; the refused setting, or whether TLS is on.
        type Case = ((bool, bool, bool, &'static str), Callers, Result<bool, &'static str>);
        let cases: [Case; 12] = [
            ((false, false, false, "atoll"), Peers, Ok(false)),
            ((true, true, false, "atoll"), Clients, Ok(true)),
            ((true, true, true, "atoll"), Clients, Ok(true)),
            ((true, true, true, "atoll.example.org"), Peers, Ok(true)),
            ((true, true, true, "atoll"), PeersAndClients, Ok(true)),
            ((true, true, false, "atoll"), Peers, Err("tls.ca_file")),
            ((true, true, false, "atoll"), PeersAndClients, Err("tls.ca_file")),
            ((true, false, true, "atoll"), Peers, Err("tls.key_file")),
            ((false, true, true, "atoll"), Peers, Err("tls.cert_file")),
            ((false, false, true, "atoll"), Clients, Err("tls.cert_file")),
            ((true, true, true, "10.0.0.1"), Peers, Err("tls.cluster_name")),
            ((true, true, true, "a b"), Peers, Err("tls.cluster_name")),
        ];
        for ((cert, key, ca, name), callers, expected) in cases {
            let file = |given: bool| given.then(|| PathBuf::from("x"));
            let config = TlsConfig {
                cert_file: file(cert),
                key_file: file(key),
                ca_file: file(ca),
                cluster_name: name.to_owned(),
                ..TlsConfig::default()
            };
            let found = config.files(callers).map(|files| files.is_some());
            let found = found.map_err(|invalid| invalid.key);
            assert_eq!(found.as_ref().map_err(String::as_str), expected.as_ref().map_err(|k| *k));
        }
        let metrics_alone = TlsConfig { metrics: true, ..TlsConfig::default() };
        let optional_alone = TlsConfig { optional: true, ..TlsConfig::default() };
        for alone in [metrics_alone, optional_alone] {
            assert_eq!(alone.validate_for(Clients).unwrap_err().key, "tls.cert_file");
        }
    }
}
