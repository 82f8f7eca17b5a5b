//! TLS settings for `https://` endpoints: TLS 1.3 only. Servers are checked against the CAs that
//! the application names, never against the CAs that the machine trusts.

use std::sync::Arc;

use dynamo_core::wire::pem::separate_blocks;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::error::Error;

/// The CAs in `pem`.
///
/// Fails with [`Error::Config`] if `pem` has no certificate of a CA.
pub(super) fn roots(pem: Option<&[u8]>) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    if let Some(pem) = pem {
        let bad = |reason: &dyn std::fmt::Display| {
            Error::Config(format!("the CA is not a PEM certificate: {reason}"))
        };
        for ca in CertificateDer::pem_slice_iter(separate_blocks(pem).as_bytes()) {
            roots.add(ca.map_err(|error| bad(&error))?).map_err(|error| bad(&error))?;
        }
        if roots.is_empty() {
            return Err(bad(&"it contains no certificate"));
        }
    }
    Ok(roots)
}

/// A connector that trusts only `roots`.
///
/// Fails with [`Error::Config`] if there is no provider, or it lacks TLS 1.3.
pub(super) fn connector(roots: RootCertStore) -> Result<TlsConnector, Error> {
    let Some(provider) = provider() else {
        let reason = "https:// requires the feature `ring` or `aws-lc-rs` of atoll-client";
        return Err(Error::Config(reason.to_owned()));
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| Error::Config(format!("cannot initialize TLS: {error}")))?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into())
}

/// `aws-lc-rs` comes first, because `ring` may be enabled only by default.
fn provider() -> Option<Arc<CryptoProvider>> {
    cfg_select! {
        feature = "aws-lc-rs" => { Some(Arc::new(rustls::crypto::aws_lc_rs::default_provider())) }
        feature = "ring" => {{
            #[expect(deprecated, reason = "for post-quantum key exchange, enable `aws-lc-rs`")]
            let mut provider = rustls::crypto::ring::default_provider();
            // rustls prefers P-384, which takes ring many times as long as X25519.
            provider.kx_groups.sort_by_key(|group| group.name() == rustls::NamedGroup::secp384r1);
            Some(Arc::new(provider))
        }}
        _ => { CryptoProvider::get_default().cloned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_key_exchange_is_not_preferred() {
        assert_ne!(provider().unwrap().kx_groups[0].name(), rustls::NamedGroup::secp384r1);
    }

    #[test]
    fn no_provider_is_installed_for_the_process() {
        connector(RootCertStore::empty()).unwrap();
        assert!(CryptoProvider::get_default().is_none());
    }

    #[test]
    fn a_ca_is_a_certificate() {
        let ca = rcgen::CertificateParams::default();
        let ca = ca.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
        let broken = "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n";
        assert!(roots(Some(format!("\u{feff}{ca}\n\n").as_bytes())).is_ok());
        assert!(
            roots(Some(format!("{}{broken}", ca.trim()).as_bytes())).is_err(),
            "none is skipped"
        );
        for (pem, good) in
            [(None, true), (Some(ca.as_str()), true), (Some(""), false), (Some(broken), false)]
        {
            assert_eq!(roots(pem.map(str::as_bytes)).is_ok(), good, "{pem:?}");
        }
    }
}
