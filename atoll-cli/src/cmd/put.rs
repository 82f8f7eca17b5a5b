//! `atoll put`.

use std::io::Read;
use std::path::Path;
use std::time::Duration;

use atoll_client::{Client, Durability, PutId, PutResult, Quorum, WriteQuorum};
use bytes::Bytes;
use clap::Args;
use dynamo_core::limits::VALUE_BYTES_MAX;
use dynamo_core::operators::duration::parse_seconds;
use request_router::request::headers::put_id_of;
use serde_json::json;

use crate::cmd::object::{ContextArgs, unreadable};
use crate::exit;
use crate::output::{Done, Failure, Output};
use crate::text::Key;

/// Conditions of a put or delete.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct WriteArgs {
    /// Write quorum: a number, any, one, quorum or all.
    #[arg(long)]
    pub w: Option<WriteQuorum>,
    /// Acknowledgements required from primaries.
    #[arg(long)]
    pub pw: Option<Quorum>,
    /// Durability required before a write is acknowledged: fsync or buffered.
    #[arg(long)]
    pub durability: Option<Durability>,
    /// Write only if the current versions have this etag.
    #[arg(long, value_name = "ETAG")]
    pub if_match: Option<String>,
    /// Idempotency key. A write retried with the same key is applied once.
    #[arg(long, value_name = "NAME", value_parser = |name: &str| put_id_of(name.as_bytes()))]
    pub idempotency_key: Option<PutId>,
}

impl WriteArgs {
    /// Sets these options on a put or delete.
    pub(crate) fn apply(&self, mut put: atoll_client::Put) -> atoll_client::Put {
        if let Some(w) = self.w {
            put = put.w(w);
        }
        if let Some(pw) = self.pw {
            put = put.pw(pw);
        }
        if let Some(durability) = self.durability {
            put = put.durability(durability);
        }
        if let Some(etag) = &self.if_match {
            put = put.if_match(etag.trim_matches('"'));
        }
        if let Some(id) = self.idempotency_key {
            put = put.idempotency_key(id);
        }
        put
    }
}

/// Stores an object. With the context of an earlier get, the new version supersedes the versions
/// that the get showed. Without a context it is concurrent with any version that exists,
/// unless it has --replace.
#[derive(Debug, Args)]
pub struct Put {
    /// Bucket
    pub bucket: String,
    /// Key
    pub key: Key,
    /// The value itself, @FILE for a file's content, or - for stdin. (A value that starts with
    /// '@' goes through stdin.)
    #[arg(allow_hyphen_values = true)]
    pub value: String,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    context: ContextArgs,
    /// Store only if the object does not exist.
    #[arg(long, conflicts_with = "if_match")]
    pub if_absent: bool,
    /// Read the object first, and supersede the versions found.
    #[arg(long, conflicts_with_all = ["context", "context_file", "if_absent"])]
    pub replace: bool,
    /// Content type to store with the value.
    #[arg(long, value_name = "TYPE")]
    pub content_type: Option<String>,
    /// User metadata.
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub meta: Vec<(String, String)>,
    /// Time until the object expires: seconds, or 5m, 12h, 7d.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    pub ttl_s: Option<u64>,
}

fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("NAME=VALUE expected".to_owned()),
    }
}

impl Put {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let value = value(&self.value)?;
        let bucket = client.bucket(&self.bucket);
        let context = if self.replace {
            bucket.get(&self.key).notfound_ok(false).await?.context
        } else {
            self.context.read()?
        };
        let mut put = self.write.apply(bucket.put(&self.key, value)).context(context);
        if self.if_absent {
            put = put.if_absent();
        }
        if let Some(name) = self.content_type {
            put = put.content_type(name);
        }
        for (name, value) in self.meta {
            put = put.meta(name, value);
        }
        if let Some(seconds) = self.ttl_s {
            put = put.ttl(Duration::from_secs(seconds));
        }
        let done = put.await?;
        self.context.write(done.context.as_ref())?;
        print(&self.bucket, &self.key, "stored", &done, output)?;
        if done.siblings > Some(1) && !self.replace {
            output.note("`atoll put --replace` supersedes all versions that it finds");
        }
        Ok(exit::OK)
    }
}

/// The bytes that an argument stands for.
pub(crate) fn value(argument: &str) -> Result<Bytes, Failure> {
    // One byte more than allowed: enough to see that the value is too large, without reading it
    // all.
    let limit = VALUE_BYTES_MAX as u64 + 1;
    let mut bytes = Vec::new();
    if argument == "-" {
        std::io::stdin()
            .lock()
            .take(limit)
            .read_to_end(&mut bytes)
            .map_err(|error| unreadable(Path::new("standard input"), &error))?;
    } else if let Some(path) = argument.strip_prefix('@') {
        let path = Path::new(path);
        std::fs::File::open(path)
            .and_then(|file| file.take(limit).read_to_end(&mut bytes))
            .map_err(|error| unreadable(path, &error))?;
    } else {
        bytes = argument.as_bytes().to_vec();
    }
    if bytes.len() > VALUE_BYTES_MAX {
        let message = format!("the value exceeds {VALUE_BYTES_MAX} bytes");
        return Err(Failure::new(exit::USAGE, message));
    }
    Ok(bytes.into())
}

/// Prints the result of a put or delete.
pub(crate) fn print(bucket: &str, key: &Key, verb: &str, done: &PutResult, output: Output) -> Done {
    if output.is_json() {
        output.document(&key.added_to(json!({
            "bucket": bucket,
            "context": done.context,
            "etag": done.etag,
            "siblings": done.siblings,
            "put_id": done.put_id,
            "evidence": done.evidence,
        })))?;
        return Ok(exit::OK);
    }
    let evidence = &done.evidence;
    let mut line = format!("{verb} {bucket}/{key}");
    if let (Some(acks), Some(asked)) = (evidence.acks, evidence.asked) {
        line.push_str(&format!("  acks {acks}/{asked}"));
    }
    if let Some(hinted) = evidence.hinted.filter(|hinted| *hinted > 0) {
        line.push_str(&format!("  hinted {hinted}"));
    }
    if let Some(count) = done.siblings.filter(|count| *count > 1) {
        line.push_str(&format!("  now {count} concurrent versions"));
    }
    output.line(line)?;
    if let Some(context) = &done.context {
        output.line(format!("context {context}"))?;
    }
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn values_come_from_the_argument_or_a_file() {
        assert_eq!(value("{\"a\":1}").unwrap(), "{\"a\":1}");
        assert_eq!(value("").unwrap(), "");
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(b"\0\xff").unwrap();
        let argument = format!("@{}", file.path().display());
        assert_eq!(value(&argument).unwrap(), &b"\0\xff"[..]);
        file.write_all(&vec![0; VALUE_BYTES_MAX]).unwrap();
        assert_eq!(value(&argument).unwrap_err().exit, exit::USAGE);
        assert_eq!(value("@/nonexistent/file").unwrap_err().exit, exit::FAILURE);
    }

    #[test]
    fn metadata_needs_a_name() {
        assert_eq!(name_and_value("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(name_and_value("a="), Ok(("a".into(), String::new())));
        assert!(name_and_value("=b").is_err());
        assert!(name_and_value("a").is_err());
    }
}
