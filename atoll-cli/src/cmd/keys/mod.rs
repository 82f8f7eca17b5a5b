//! `atoll keys`: its options and its output. The keys are those of the `cluster`, or of a `file`.

mod cluster;
mod file;

use std::path::PathBuf;
use std::time::Duration;

use atoll_client::{ApiKey, ApiKeySource, ApiKeyStatus, Grant, NewApiKey};
use clap::{Args, Subcommand};
use dynamo_core::operators::duration::parse_seconds;
use dynamo_core::time::WallMs;
use serde_json::json;
use service_kit::auth::api_key::KeyId;
use service_kit::auth::key_file::Timestamp;
use service_kit::auth::scope::{BucketPattern, Scope};

use crate::exit;
use crate::output::{Done, Output, complain, table};

/// API keys of clients.
#[derive(Debug, Subcommand)]
pub enum Keys {
    /// Create a key, or a new version of a key, and print it: it is shown only once
    New(New),
    /// List the keys and their versions
    List(File),
    /// Revoke a key
    ///
    /// Exits with 75 if a host has not confirmed it. The revocation stands even then.
    // `--version` is the version of the key here.
    #[command(disable_version_flag = true)]
    Revoke(Revoke),
}

/// The file.
#[derive(Debug, Args)]
pub struct File {
    /// Use this key file (`auth.keys_file` of the routers) instead of the running cluster.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

/// A key to make.
#[derive(Debug, Args)]
pub struct New {
    /// Name of the key. An existing key gets a new version, with the permissions of its latest one
    /// unless they are given. Its other versions remain valid.
    pub id: KeyId,
    #[command(flatten)]
    pub(crate) file: File,
    /// Permissions of the key: read, write, delete, list, admin, replicate.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    pub scopes: Vec<Scope>,
    /// Buckets that the key may use: patterns with * and ?. A key with the scope admin or replicate
    /// cannot be limited [default: *].
    #[arg(long = "bucket", value_name = "PATTERN", value_delimiter = ',')]
    pub buckets: Vec<BucketPattern>,
    /// Rate limit in requests per second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub requests_per_s: Option<u32>,
    /// Maximum concurrent requests.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub requests_at_once: Option<u32>,
    /// Expiry of this version: 30d, 12h, a time such as 2027-01-31T12:00:00Z, or never. Required if
    /// the latest version has an expiry.
    #[arg(long, value_name = "WHEN", value_parser = parse_end)]
    pub expires: Option<End>,
}

/// A key to revoke.
#[derive(Debug, Args)]
pub struct Revoke {
    /// Name of the key.
    pub id: KeyId,
    #[command(flatten)]
    pub(crate) file: File,
    /// Revoke only this version. Without it, all versions are revoked.
    #[arg(long)]
    pub version: Option<u32>,
    /// Revoke even the last valid admin key.
    #[arg(long, conflicts_with = "file")]
    pub force: bool,
}

/// The end of a version's validity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// This long after now.
    After(Duration),
    /// At this time.
    At(Timestamp),
    Never,
}

fn parse_end(text: &str) -> Result<End, String> {
    if text == "never" {
        return Ok(End::Never);
    }
    // A bare number could be taken for days.
    if let Some(seconds) = parse_seconds(text).ok().filter(|_| text.ends_with(char::is_alphabetic))
    {
        return Ok(End::After(Duration::from_secs(seconds)));
    }
    text.parse().map(End::At).map_err(|_| {
        "expected a duration such as 30d or 12h, a time such as 2027-01-31T12:00:00Z, or never"
            .to_owned()
    })
}

impl New {
    fn request(&self, now: WallMs) -> NewApiKey {
        NewApiKey {
            scopes: self.scopes.iter().map(ToString::to_string).collect(),
            buckets: self.buckets.iter().map(ToString::to_string).collect(),
            requests_per_s: self.requests_per_s,
            requests_at_once: self.requests_at_once,
            expires_at_ms: match self.expires {
                Some(End::After(time)) => Some(now.plus(time)),
                Some(End::At(moment)) => Some(moment.0),
                Some(End::Never) | None => None,
            },
            never_expires: self.expires == Some(End::Never),
        }
    }
}

impl Keys {
    /// The file to use in place of the cluster.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        let (Self::New(New { file, .. }) | Self::List(file) | Self::Revoke(Revoke { file, .. })) =
            self;
        file.file.clone()
    }
}

fn print_new(id: &KeyId, version: u32, grant: &Grant, text: &str, output: Output) -> Done {
    let unlimited = unlimited_scopes(grant).join(",");
    if !unlimited.is_empty() {
        complain(format!(
            "warning: --bucket does not limit {unlimited}: this key can read and change other buckets too"
        ));
    }
    if output.is_json() {
        output.document(&json!({ "id": id, "version": version, "key": text }))?;
    } else {
        output.note(format!("key '{id}' version {version}; it is shown only this once:"));
        output.line(text)?;
    }
    Ok(exit::OK)
}

fn print_revoked(id: &KeyId, versions: &[u32], output: Output) -> std::io::Result<()> {
    let numbers: Vec<String> = versions.iter().map(u32::to_string).collect();
    let numbers = if numbers.is_empty() { "none".to_owned() } else { numbers.join(", ") };
    output.line(format!("key '{id}': revoked versions: {numbers}"))
}

fn print_list(keys: &[ApiKey], output: Output) -> Done {
    let mut rows =
        table(["ID", "VERSION", "STATE", "SCOPES", "BUCKETS", "CREATED", "EXPIRES", "SOURCE"]);
    for key in keys {
        let state = match key.status {
            ApiKeyStatus::Valid => "valid",
            ApiKeyStatus::Expired => "expired",
            ApiKeyStatus::Revoked => "revoked",
        };
        let cell = |of: fn(&Grant) -> Option<String>| {
            key.grant.as_ref().and_then(of).unwrap_or("-".into())
        };
        rows.add_row([
            key.id.clone(),
            key.version.to_string(),
            state.to_owned(),
            cell(|grant| Some(grant.scopes.join(","))),
            cell(|grant| Some(reach(grant))),
            cell(|grant| Some(Timestamp(grant.created_at_ms).to_string())),
            cell(|grant| Some(Timestamp(grant.expires_at_ms?).to_string())),
            if key.source == ApiKeySource::File { "file" } else { "cluster" }.to_owned(),
        ]);
    }
    output.table(&rows)?;
    Ok(exit::OK)
}

fn scopes_where(grant: &Grant, is_cluster_wide: bool) -> Vec<&str> {
    let fits = |name: &&str| name.parse().is_ok_and(Scope::is_cluster_wide) == is_cluster_wide;
    grant.scopes.iter().map(String::as_str).filter(fits).collect()
}

/// The scopes of a key that reach beyond its bucket patterns.
fn unlimited_scopes(grant: &Grant) -> Vec<&str> {
    if grant.buckets.iter().any(|pattern| pattern == "*") {
        Vec::new()
    } else {
        scopes_where(grant, true)
    }
}

/// The buckets that a key can affect.
fn reach(grant: &Grant) -> String {
    let (limited, buckets) = (scopes_where(grant, false), grant.buckets.join(","));
    match (&unlimited_scopes(grant)[..], &limited[..]) {
        ([], _) => buckets,
        (_, []) => "*".to_owned(),
        _ => format!("*({}:{buckets})", limited.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_is_a_duration_or_a_time() {
        let moment = "2027-01-31T12:00:00Z";
        let cases = [
            ("30d", Some(End::After(Duration::from_secs(30 * 86_400)))),
            ("12h", Some(End::After(Duration::from_secs(12 * 3600)))),
            (moment, Some(End::At(moment.parse().unwrap()))),
            ("never", Some(End::Never)),
            ("30", None),
            ("-1d", None),
            ("soon", None),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_end(text).ok(), expected, "{text}");
        }
    }
}
