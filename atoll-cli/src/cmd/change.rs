//! `atoll change` and `atoll touch`.

use std::time::Duration;

use atoll_client::Client;
use clap::Args;
use dynamo_core::operators::duration::parse_seconds;

use crate::cmd::object::ContextArgs;
use crate::cmd::put::{WriteArgs, print, value};
use crate::exit;
use crate::output::{Done, Failure, Output};
use crate::text::{Key, read_text};

/// Options of `atoll change`.
#[derive(Debug, Args)]
pub struct Change {
    /// Bucket
    pub bucket: String,
    /// Key
    pub key: Key,
    /// The change as JSON, @FILE for a file's content, or - for stdin.
    #[arg(allow_hyphen_values = true)]
    pub change: String,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    context: ContextArgs,
    /// Time until the object expires: seconds, or 5m, 12h, 7d [default: an expiry that was asked
    /// for stays, and any other becomes the bucket's TTL].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    pub ttl_s: Option<u64>,
    /// Convert an existing plain JSON number, array of strings or object to a CRDT.
    #[arg(long)]
    pub convert: bool,
}

impl Change {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let json = read_text(&value(&self.change)?[..])
            .map_err(|_| Failure::new(exit::USAGE, "the change is not valid UTF-8"))?;
        let change = client.bucket(&self.bucket).change_json(&self.key, json);
        let mut change = self.context.apply(self.write.apply(change))?.convert(self.convert);
        if let Some(seconds) = self.ttl_s {
            change = change.ttl(Duration::from_secs(seconds));
        }
        print(&self.bucket, &self.key, "changed", &change.await?, output)
    }
}

/// Options of `atoll touch`.
#[derive(Debug, Args)]
pub struct Touch {
    /// Bucket
    pub bucket: String,
    /// Key
    pub key: Key,
    /// Time until the object expires: seconds, or 5m, 12h, 7d.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, required_unless_present = "expiry")]
    pub ttl_s: Option<u64>,
    /// Remove the expiry.
    #[arg(long, value_name = "never", value_parser = ["never"], conflicts_with = "ttl_s", hide_possible_values = true)]
    pub expiry: Option<String>,
    #[command(flatten)]
    write: WriteArgs,
}

impl Touch {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        if self.ttl_s == Some(0) {
            let message = "--ttl-s must be at least 1; use `atoll delete` to end the object now, or \
                           --expiry never to remove its expiry";
            return Err(Failure::new(exit::USAGE, message));
        }
        let ttl = self.ttl_s.map(Duration::from_secs);
        let touch = client.bucket(&self.bucket).touch(&self.key, ttl);
        print(&self.bucket, &self.key, "touched", &self.write.apply(touch).await?, output)
    }
}
