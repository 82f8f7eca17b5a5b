//! Checks the certificates of a host, and says what is wrong in terms of its files.

use dynamo_core::time::WallMs;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};

use super::certificate::Certificate;
use crate::expiry::Expiry;

/// The algorithms of *ring*.
pub(super) const SUPPORTED: &str =
    "supported are ECDSA with P-256 or P-384, Ed25519, and RSA with 2048 to 4096 bits";

/// The certificates that a host presents.
pub(super) struct Chain {
    /// Without spare certificates that are not valid now.
    pub(super) presented: Vec<CertificateDer<'static>>,
    /// The first to expire of the host's certificate and its intermediates.
    pub(super) own: Expiry,
    /// The CA at the end of the chain. Hosts ignore its dates, but clients with OpenSSL do not.
    pub(super) ca: Option<Expiry>,
}

impl Chain {
    /// `file` is not empty. The errors are about it.
    pub(super) fn check(
        file: Vec<CertificateDer<'static>>,
        cas: &[CertificateDer<'static>],
        now: WallMs,
    ) -> Result<Self, String> {
        let parsed: Vec<_> = file.iter().map(Certificate::parse).collect::<Result<_, _>>()?;
        let cas: Vec<_> = cas.iter().filter_map(|ca| Certificate::parse(ca).ok()).collect();
        let (leaf, others) = parsed.split_first().ok_or("no certificate")?;
        if leaf.is_ca && others.iter().any(|other| !other.is_ca) {
            return Err("begins with a CA: put the host's certificate first".to_owned());
        }
        if !leaf.allows_servers {
            return Err("does not allow server authentication (extendedKeyUsage)".to_owned());
        }
        leaf.check_time(now).map_err(|why| format!("the certificate {why}"))?;
        let (mut own, mut last) = (leaf.expiry("the certificate"), leaf);
        // The length of the file ends a cycle.
        for _ in others {
            let next = last.issuer_among(others).filter(|_| last.issuer_among(&cas).is_none());
            let Some(next) = next.filter(|next| *next != last) else { break };
            let what = format!("the intermediate certificate '{}'", next.subject);
            next.check_time(now).map_err(|why| format!("{what} {why}"))?;
            if next.ends < own.ends {
                own = next.expiry(&what);
            }
            last = next;
        }
        let ca = last.issuer_among(&cas).map(|ca| ca.expiry(&format!("the CA '{}'", ca.subject)));
        let valid = file.into_iter().zip(&parsed).filter(|(_, one)| one.check_time(now).is_ok());
        Ok(Self { presented: valid.map(|(der, _)| der).collect(), own, ca })
    }
}

/// The reason why other hosts would refuse a certificate.
pub(super) fn explain(error: &Error) -> String {
    use CertificateError as Why;
    let reason = match error {
        Error::InvalidCertificate(why) => match why {
            Why::UnknownIssuer => {
                "no CA in tls.ca_file has issued it, or an intermediate certificate is missing"
                    .into()
            }
            Why::BadSignature => "the CA of that name in tls.ca_file has another key".into(),
            Why::InvalidPurpose | Why::InvalidPurposeContext { .. } => {
                "it does not allow client authentication (extendedKeyUsage)".into()
            }
            Why::UnsupportedSignatureAlgorithmContext { .. }
            | Why::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                format!("its CA uses an unsupported signature algorithm; {SUPPORTED}")
            }
            Why::NotValidForNameContext { expected, .. } => {
                format!("it lacks the DNS name '{}' (tls.cluster_name)", expected.to_str())
            }
            _ => error.to_string(),
        },
        _ => error.to_string(),
    };
    format!("is not a certificate of a host of this cluster: {reason}")
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    };
    use time::{Duration, OffsetDateTime};

    use super::*;

    const NOW: WallMs = WallMs(10 * 86_400_000);

    fn params(name: &str, last_day: i64) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.not_after = params.not_before + Duration::days(last_day);
        if name == "client" {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        } else if name != "host" {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        params
    }

    fn issue(name: &str, by: &str, last_day: i64) -> CertificateDer<'static> {
        let issuer = Issuer::new(params(by, 1), KeyPair::generate().unwrap());
        params(name, last_day).signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap().into()
    }

    #[test]
    fn only_the_path_to_the_ca_counts() {
        let cas = [issue("old", "old", 1), issue("root", "root", 12), issue("root", "root", 11)];
        let file =
            vec![issue("host", "sub", 90), issue("sub", "root", 50), issue("root", "gone", 1)];
        let chain = Chain::check(file.clone(), &cas, NOW).unwrap();
        assert_eq!(chain.presented, file[..2]);
        assert_eq!(chain.own.what, "the intermediate certificate 'CN=sub'");
        let warning = chain.ca.unwrap().warning(NOW);
        assert_eq!(warning.unwrap(), "the CA 'CN=root' expires at 1970-01-13T00:00:00Z");
    }

    #[test]
    fn mistakes_are_named() {
        let cases = [
            (vec![issue("client", "root", 90)], "server authentication"),
            (vec![issue("sub", "root", 90), issue("host", "sub", 90)], "certificate first"),
            (vec![issue("host", "sub", 90), issue("sub", "root", 1)], "'CN=sub' expired"),
        ];
        for (file, reason) in cases {
            let error = Chain::check(file, &[], NOW).err().unwrap();
            assert!(error.contains(reason), "{error}");
        }
    }
}
