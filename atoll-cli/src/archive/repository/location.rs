//! Where backups are: a directory, or a prefix in an S3 bucket.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};
use rustix::fs::Mode;

use crate::archive::failed;
use crate::exit;
use crate::output::Failure;

/// Time for one request. It allows a chunk on a link of 150 kbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Time for which a request is repeated. It outlasts one that has timed out.
const RETRY_TIMEOUT: Duration = Duration::from_secs(150);

/// The sets of variables that name credentials.
const CREDENTIALS: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    S3 { bucket: String, prefix: Path },
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = "expected a directory or s3://BUCKET/PREFIX";
        if let Some(rest) = text.strip_prefix("s3://") {
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            let is_name = bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
            if bucket.is_empty() || !is_name || prefix.contains('?') {
                return Err(format!("{expected}; set the server in AWS_ENDPOINT_URL"));
            }
            let prefix = Path::parse(prefix).map_err(|error| error.to_string())?;
            return Ok(Self::S3 { bucket: bucket.to_owned(), prefix });
        }
        let path = text.strip_prefix("file://").filter(|path| path.starts_with('/'));
        // A time in a name, as in `backup-12:00`, is no scheme.
        let is_url = text.split_once(':').is_some_and(|(scheme, rest)| {
            !scheme.contains('/') && !rest.starts_with(|c: char| c.is_ascii_digit())
                || scheme.eq_ignore_ascii_case("s3")
        });
        match path {
            None if is_url => Err(format!("unknown URL scheme; {expected}")),
            None if matches!(text, "" | "-") => Err(format!("a backup has many files; {expected}")),
            _ => Ok(Self::Directory(path.unwrap_or(text).into())),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

impl Location {
    pub(super) fn connect(&self, create: bool) -> Result<Arc<dyn ObjectStore>, Failure> {
        let at = |error: &dyn fmt::Display| failed(format!("{self}: {error}"));
        match self {
            Self::Directory(path) => {
                // The store has no setting for the modes of the files that it makes.
                rustix::process::umask(Mode::RWXG | Mode::RWXO);
                if create {
                    std::fs::create_dir_all(path).map_err(|error| at(&error))?;
                }
                std::fs::read_dir(path).map_err(|error| at(&error))?;
                let store = LocalFileSystem::new_with_prefix(path).map_err(|error| at(&error))?;
                Ok(Arc::new(store.with_fsync(true)))
            }
            Self::S3 { bucket, prefix } => {
                Ok(Arc::new(PrefixStore::new(s3(bucket, false)?, prefix.clone())))
            }
        }
    }

    pub(super) fn connect_with_checksums(&self) -> Result<Arc<dyn ObjectStore>, Failure> {
        let Self::S3 { bucket, prefix } = self else { return self.connect(false) };
        Ok(Arc::new(PrefixStore::new(s3(bucket, true)?, prefix.clone())))
    }
}

/// The status is only in the text of an error.
pub(super) fn is_bad_request(error: &object_store::Error) -> bool {
    error.to_string().contains("400 Bad Request")
}

/// True if a web identity token would go to Amazon's token service, although the store is elsewhere.
pub(super) fn sends_token_unasked(variables: &BTreeMap<String, String>) -> bool {
    let has = |names: &[&str]| names.iter().all(|name| variables.contains_key(*name));
    let is_elsewhere = |(name, url): (&String, &String)| {
        let is_amazon = |url: reqwest::Url| {
            let host = url.host_str().unwrap_or_default();
            [".amazonaws.com", ".amazonaws.com.cn"].iter().any(|domain| host.ends_with(domain))
        };
        name.starts_with("AWS_ENDPOINT") && !url.parse().is_ok_and(is_amazon)
    };
    let [keys, token, ..] = CREDENTIALS;
    has(token)
        && !has(keys)
        && !has(&["AWS_ENDPOINT_URL_STS"])
        && variables.iter().any(is_elsewhere)
}

/// The instance metadata service is used only on request. Otherwise a forgotten variable would
/// end in timeouts, or in backups under the role of a Kubernetes node.
pub(super) fn has_credentials(variables: &BTreeMap<String, String>) -> bool {
    CREDENTIALS.iter().any(|names| names.iter().all(|name| variables.contains_key(*name)))
        || variables.get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value == "false")
}

fn s3(bucket: &str, has_checksums: bool) -> Result<AmazonS3, Failure> {
    let variables: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .map(|(name, value)| (name, value.trim().to_owned()))
        .filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty())
        .collect();
    let invalid = |why: &dyn fmt::Display| Failure::new(exit::CONFIG, format!("S3: {why}"));
    if !has_credentials(&variables) {
        return Err(invalid(
            &"no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
              AWS_EC2_METADATA_DISABLED=false to use the role of this EC2 instance",
        ));
    }
    if sends_token_unasked(&variables) {
        return Err(invalid(
            &"the web identity token would be sent to Amazon, and the store is elsewhere; set \
              AWS_ENDPOINT_URL_STS to the service that takes it",
        ));
    }
    // It fails only if a provider is installed already.
    drop(std::sync::Arc::unwrap_or_clone(service_kit::tls::provider()).install_default());
    let roots = match variables.get("AWS_CA_BUNDLE") {
        Some(file) => Certificate::from_pem_bundle(
            &std::fs::read(file).map_err(|error| invalid(&format!("{file}: {error}")))?,
        ),
        None => {
            let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
            public.map(|root| Certificate::from_der(root)).collect()
        }
    };
    let roots = roots.map_err(|error| invalid(&error))?.into_iter();
    let options = roots.fold(ClientOptions::new(), ClientOptions::with_root_certificate);
    let retry =
        RetryConfig { max_retries: 1_000, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() };
    // Every store has the delete of one object.
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options.with_timeout(REQUEST_TIMEOUT))
        .with_retry(retry)
        .with_disable_bulk_delete(true);
    if has_checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (name, value) in &variables {
        let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
        builder = builder.with_config(key, value);
        if name.starts_with("AWS_ENDPOINT") {
            match reqwest::Url::parse(value).as_ref().map(reqwest::Url::scheme) {
                Ok("http") => builder = builder.with_allow_http(true),
                Ok("https") => {}
                _ => return Err(invalid(&format!("{name} must be an https:// or http:// URL"))),
            }
        }
    }
    builder.with_bucket_name(bucket).build().map_err(|error| invalid(&error))
}
