//! The facts that are read from a certificate besides those that the handshake verifies: its
//! validity, and the nodes that it names.

use dynamo_core::id::NodeId;
use dynamo_core::time::WallMs;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

use crate::expiry::Expiry;
use crate::time::Timestamp;

/// Prefix of the name of a node in a certificate: `node-<id>.<cluster name>`.
const NODE_PREFIX: &str = "node-";

/// The relevant part of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Certificate {
    pub(super) begins: WallMs,
    /// The last second of its validity.
    pub(super) ends: WallMs,
    pub(super) subject: String,
    issuer: String,
    pub(super) is_ca: bool,
    pub(super) allows_servers: bool,
    names: Vec<String>,
}

impl Certificate {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Result<Self, String> {
        let broken = |error: &dyn std::fmt::Display| format!("a certificate is broken: {error}");
        let (_, found) = X509Certificate::from_der(der).map_err(|error| broken(&error))?;
        let names = found.subject_alternative_name().map_err(|error| broken(&error))?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            _ => None,
        });
        let usages = found.extended_key_usage().map_err(|error| broken(&error))?;
        let time = |time: ASN1Time| WallMs(u64::try_from(time.timestamp()).unwrap_or(0) * 1000);
        Ok(Self {
            begins: time(found.validity().not_before),
            ends: time(found.validity().not_after),
            subject: found.subject().to_string(),
            issuer: found.issuer().to_string(),
            is_ca: found.is_ca(),
            allows_servers: usages.is_none_or(|usages| usages.value.server_auth),
            names: names.collect(),
        })
    }

    /// Fails with the end of a sentence if it is not valid at `now`.
    pub(super) fn check_time(&self, now: WallMs) -> Result<(), String> {
        if now.0 / 1000 > self.ends.0 / 1000 {
            return Err(format!("expired at {}", Timestamp(self.ends)));
        }
        if now < self.begins {
            return Err(format!("is not valid before {}", Timestamp(self.begins)));
        }
        Ok(())
    }

    pub(super) fn expiry(&self, what: &str) -> Expiry {
        Expiry { what: what.to_owned(), begins: self.begins, ends: self.ends }
    }

    /// The certificate with the name of its issuer; of several, the one that lasts longest.
    pub(super) fn issuer_among<'a>(&self, others: &'a [Self]) -> Option<&'a Self> {
        others.iter().filter(|other| other.subject == self.issuer).max_by_key(|other| other.ends)
    }

    /// The nodes that it names; none if it is valid for every node of the cluster.
    pub(super) fn nodes(&self, cluster_name: &ServerName<'_>) -> Vec<NodeId> {
        let node = |name: &String| {
            let (id, cluster) = name.strip_prefix(NODE_PREFIX)?.split_once('.')?;
            if !cluster.eq_ignore_ascii_case(&cluster_name.to_str()) {
                return None;
            }
            id.parse().ok()
        };
        self.names.iter().filter_map(node).collect()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    #[test]
    fn only_names_of_this_clusters_nodes_count() {
        let id = "0123456789abcdef0123456789abcdef";
        let cases: [(&[String], usize); 5] = [
            (&["atoll".into()], 0),
            (&["atoll".into(), format!("node-{id}.atoll")], 1),
            (&[format!("node-{id}.other")], 0),
            (&[format!("node-{id}.ATOLL"), format!("node-{}.atoll", id.replace('0', "9"))], 2),
            (&["node-x.atoll".into(), format!("node-{id}")], 0),
        ];
        let key = KeyPair::generate().unwrap();
        for (names, count) in cases {
            let made = CertificateParams::new(names).unwrap().self_signed(&key).unwrap();
            let parsed = Certificate::parse(made.der()).unwrap();
            let cluster = ServerName::try_from("atoll").unwrap();
            assert_eq!(parsed.nodes(&cluster).len(), count, "{names:?}");
        }
    }

    #[test]
    fn a_certificate_is_valid_between_its_times() {
        let (begins, ends) = (WallMs(100_000), WallMs(200_000));
        let found = Certificate { begins, ends, ..Certificate::default() };
        let cases =
            [(99_999, Some("before 1970-01-01T00:01:40Z")), (100_000, None), (200_999, None)];
        for (now, part) in cases.into_iter().chain([(201_000, Some("expired at 1970"))]) {
            let refused = found.check_time(WallMs(now)).err();
            assert_eq!(refused.is_some(), part.is_some(), "{now}");
            assert!(refused.unwrap_or_default().contains(part.unwrap_or_default()), "{now}");
        }
    }
}
