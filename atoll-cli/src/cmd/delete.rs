//! `atoll delete`.

use atoll_client::Client;
use clap::Args;
use serde_json::json;

use super::confirm::can_ask;
use super::delete_many::DeleteMany;
use crate::archive::unreadable;
use crate::cmd::object::ContextArgs;
use crate::cmd::put::{WriteArgs, print};
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Failure, Output};
use crate::text::Key;

/// Options of `atoll delete`.
#[derive(Debug, Args)]
pub struct Delete {
    /// Bucket
    pub bucket: String,
    /// Key
    #[arg(required_unless_present_any = ["prefix", "all"])]
    pub key: Option<Key>,
    /// Delete all objects with this key prefix. Pass it as two words, --prefix TEXT. Only a prefix
    /// that begins with - is passed as --prefix=-TEXT, and then always needs a confirmation.
    #[arg(
        long,
        value_name = "TEXT",
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        conflicts_with_all = ["key", "context", "context_file", "if_match", "idempotency_key"]
    )]
    pub prefix: Option<String>,
    /// Delete all objects of the bucket. Its properties are kept.
    #[arg(
        long,
        conflicts_with_all = ["key", "prefix", "context", "context_file", "if_match", "idempotency_key"]
    )]
    pub all: bool,
    /// Do not ask for confirmation. With --prefix, implied when input is not a terminal.
    #[arg(long, short)]
    pub yes: bool,
    /// Print the keys that would be deleted, and delete nothing. Conditions and contexts are not
    /// checked.
    #[arg(long, conflicts_with_all = ["context", "context_file", "if_match"])]
    pub dry_run: bool,
    /// Give up a damaged record that no replica can read, so that its key can be used again. Refuses
    /// any other key. Needs the scope admin.
    #[arg(long, conflicts_with_all = ["prefix", "all", "dry_run", "WriteArgs", "ContextArgs"])]
    pub unreadable: bool,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    context: ContextArgs,
}

impl Delete {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        self.refuse_key_as_prefix()?;
        let Some(key) = self.key else {
            let Self { bucket, prefix, yes, dry_run, write, .. } = self;
            let many = DeleteMany { bucket, prefix, write, yes, dry_run, with_props: false };
            return many.run(client, output).await;
        };
        if self.unreadable {
            return unreadable::delete(client, &self.bucket, &key, output).await;
        }
        if self.dry_run {
            return rehearse(client, &self.bucket, &key, output).await;
        }
        let delete = client.bucket(&self.bucket).delete(&key);
        let done = self.context.apply(self.write.apply(delete))?.await?;
        self.context.write(done.context.as_ref())?;
        print(&self.bucket, &key, "deleted", &done, output)
    }

    /// In `atoll delete BUCKET "$key"`, a key can stand for one word. `--prefix TEXT` is two, and
    /// `--all` needs a confirmation. That leaves `--prefix=TEXT`.
    fn refuse_key_as_prefix(&self) -> Result<(), Failure> {
        let is_one_word =
            std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--prefix="));
        let Some(prefix) = self.prefix.as_ref().filter(|_| is_one_word) else { return Ok(()) };
        let remedy = match prefix.starts_with('-') {
            true if self.yes || self.dry_run || can_ask() => return Ok(()),
            true => "confirm with --yes",
            false => "pass --prefix and its text as two words",
        };
        let message = format!(
            "nothing was deleted, because --prefix=TEXT could be a key: to delete that key, put -- \
             before it; to delete by prefix, {remedy}"
        );
        Err(Failure::new(exit::USAGE, message))
    }
}

/// Prints the key if it has a value.
async fn rehearse(client: &Client, bucket: &str, key: &Key, output: Output) -> Done {
    let read = client.bucket(bucket).get(key).notfound_ok(false).await?;
    let count = u64::from(!read.versions.is_empty());
    if output.is_json() {
        output.document(&key.added_to(json!({ "bucket": bucket, "would_delete": count })))?;
    } else if count > 0 {
        output.line(key)?;
    }
    output.note(format!("would delete {} of {bucket}", counted(count, "object")));
    Ok(exit::OK)
}
