//! Shared by the commands on objects: reading and keeping contexts, and printing objects.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use atoll_client::{Context, Put, Siblings, Version};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde_json::{Value, json};

use crate::exit;
use crate::human::rfc3339;
use crate::output::{Failure, table, trimmed};
use crate::text::read_text;

/// The context of a put or delete.
#[derive(Debug, Clone, Args)]
pub(crate) struct ContextArgs {
    /// Causal context from an earlier response.
    #[arg(long, value_name = "TOKEN", conflicts_with = "context_file")]
    pub(crate) context: Option<String>,
    /// File that keeps the context: read before the request, written after it. Only a put accepts a
    /// missing file.
    #[arg(long, value_name = "FILE")]
    pub(crate) context_file: Option<PathBuf>,
}

impl ContextArgs {
    /// The context to send.
    ///
    /// Fails if the file exists and cannot be read.
    pub(crate) fn read(&self) -> Result<Option<Context>, Failure> {
        if let Some(token) = &self.context {
            return Ok(Some(Context::from_token(token.trim())));
        }
        let Some(path) = &self.context_file else { return Ok(None) };
        match File::open(path).and_then(read_text) {
            Ok(token) if token.trim().is_empty() => Ok(None),
            Ok(token) => Ok(Some(Context::from_token(token.trim()))),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(unreadable(path, &error)),
        }
    }

    /// Gives a delete or a change its context. Without one, it could remove what no get has read.
    ///
    /// Fails if the file does not exist. An empty file stands for a get that found nothing.
    pub(crate) fn apply(&self, write: Put) -> Result<Put, Failure> {
        match (self.read()?, &self.context_file) {
            (None, Some(path)) if !path.exists() => {
                Err(unreadable(path, &std::io::ErrorKind::NotFound.into()))
            }
            (None, None) => Ok(write),
            (context, _) => Ok(write.context(context)),
        }
    }

    /// Keeps the context of the response in the file.
    pub(crate) fn write(&self, context: Option<&Context>) -> Result<(), Failure> {
        if context.is_none() {
            return Ok(());
        }
        keep_context(self.context_file.as_deref(), context)
    }
}

/// Writes `context` to `path`, if that is given. Without a context, the file becomes empty. A new file
/// is private to its owner.
pub(crate) fn keep_context(path: Option<&Path>, context: Option<&Context>) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    let text = context.map(|context| format!("{context}\n")).unwrap_or_default();
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(|error| {
        Failure::new(exit::FAILURE, format!("cannot write {}: {error}", path.display()))
    })
}

pub(crate) fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(exit::FAILURE, format!("cannot read {}: {error}", path.display()))
}

/// A version as JSON. The value is text if it is UTF-8, else base64.
pub(crate) fn version_json(version: &Version) -> Value {
    let (name, value) = match std::str::from_utf8(&version.value) {
        Ok(text) => ("value", text.to_owned()),
        Err(_) => ("value_base64", STANDARD.encode(&version.value)),
    };
    json!({
        "etag": version.etag,
        "content_type": version.content_type,
        "last_modified_ms": version.last_modified.map(unix_ms),
        "meta": version.meta,
        name: value,
    })
}

fn unix_ms(at: SystemTime) -> u64 {
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A listing of siblings for people.
pub(crate) fn listing(versions: &Siblings) -> String {
    let mut listing = table(vec!["SIBLING", "BYTES", "CONTENT-TYPE", "LAST-MODIFIED"]);
    for version in versions {
        listing.add_row(vec![
            version.etag.clone().unwrap_or_else(|| "-".to_owned()),
            version.value.len().to_string(),
            version.content_type.clone().unwrap_or_else(|| "-".to_owned()),
            version.last_modified.map_or_else(|| "-".to_owned(), rfc3339),
        ]);
    }
    trimmed(&listing)
}
