//! `atoll list`.

use std::io::{self, IsTerminal};

use atoll_client::{Client, Entries, Quorum};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use dynamo_core::key::Bucket;
use dynamo_core::limits::NAMES_LIVING_MAX;

use crate::exit;
use crate::output::{Done, Failure, Flow, Output};
use crate::retry::{next_entry, next_key};
use crate::text::{Key, printable};

/// Options of `atoll list`.
#[derive(Debug, Args)]
pub struct List {
    /// Bucket
    pub bucket: String,
    /// Only keys with this prefix.
    pub prefix: Option<String>,
    /// Only this key and those after it.
    #[arg(long, value_name = "KEY")]
    pub start: Option<String>,
    /// Only keys before this one.
    #[arg(long, value_name = "KEY")]
    pub end: Option<String>,
    /// List the same keys from the greatest to the least.
    #[arg(long)]
    pub reverse: bool,
    /// Print a line of JSON for each key, with its values.
    #[arg(long, conflicts_with = "null")]
    pub values: bool,
    /// Maximum number of keys to print.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Replicas to query for each key: a number, one, quorum or all.
    #[arg(long)]
    pub r: Option<Quorum>,
    /// Print the exact bytes of each key, NUL-terminated, for `xargs -0`.
    #[arg(long, short = '0')]
    pub null: bool,
}

impl List {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let bucket: Bucket = self.bucket.parse().map_err(atoll_client::Error::Name)?;
        if self.null && output.is_json() {
            return Err(Failure::new(exit::USAGE, "--null and --json are mutually exclusive"));
        }
        let mut keys = client.bucket(&self.bucket).keys();
        if let Some(prefix) = &self.prefix {
            keys = keys.prefix(prefix);
        }
        if let Some(start) = &self.start {
            keys = keys.start(start);
        }
        if let Some(end) = &self.end {
            keys = keys.end(end);
        }
        if let Some(r) = self.r {
            keys = keys.r(r);
        }
        let limit = self.limit.unwrap_or(u64::MAX);
        if let Some(few) = usize::try_from(limit).ok().filter(|few| *few < NAMES_LIVING_MAX) {
            keys = keys.page_size(few);
        }
        if self.reverse {
            keys = keys.reverse();
        }
        if self.values {
            return print_entries(keys.with_values(), limit).await;
        }
        // A refusal comes before anything is printed.
        let mut next = next_key(&mut keys).await?;
        let mut printer = Printer::begin(&bucket, self.null, output)?;
        while let Some(key) = next {
            if !printer.key(Key(key))? {
                return Ok(exit::OK);
            }
            if printer.count >= limit {
                break;
            }
            next = match next_key(&mut keys).await {
                Ok(next) => next,
                Err(error) => {
                    printer.flow.flush()?;
                    let shown = printer.count;
                    let failure = Failure::from(error);
                    let message = format!("stopped after {shown} keys: {}", failure.message);
                    return Err(Failure { message, ..failure });
                }
            };
        }
        printer.end(output)
    }
}

async fn print_entries(mut entries: Entries, limit: u64) -> Done {
    let mut flow = Flow::stdout();
    for _ in 0..limit {
        let Some(entry) = next_entry(&mut entries).await? else { break };
        if !(flow.write(entry.as_json())? && flow.write(b"\n")?) {
            break;
        }
    }
    flow.flush()?;
    Ok(exit::OK)
}

/// Prints keys as they come: a bucket may have more than fit into the memory.
struct Printer {
    flow: Flow,
    is_json: bool,
    is_null: bool,
    count: u64,
    /// Keys that are no text, in base64.
    odd: Vec<String>,
    quoted: u64,
    /// Keys with a zero byte, which `--null` would print as two other keys.
    left_out: u64,
}

impl Printer {
    fn begin(bucket: &Bucket, null: bool, output: Output) -> io::Result<Self> {
        let mut flow = Flow::stdout();
        if output.is_json() {
            flow.write(format!("{{\n  \"bucket\": \"{bucket}\",\n  \"keys\": [").as_bytes())?;
        }
        let is_json = output.is_json();
        let is_null = null && !io::stdout().is_terminal();
        Ok(Self { flow, is_json, is_null, count: 0, odd: Vec::new(), quoted: 0, left_out: 0 })
    }

    /// Prints one key. False if the output pipe is closed.
    fn key(&mut self, key: Key) -> io::Result<bool> {
        self.count += 1;
        if self.is_null && key.0.contains(&0) {
            self.left_out += 1;
            return Ok(true);
        }
        if self.is_null {
            return Ok(self.flow.write(&key.0)? && self.flow.write(b"\0")?);
        }
        if !self.is_json {
            self.quoted += u64::from(key.plain().is_none());
            return self.flow.write(format!("{key}\n").as_bytes());
        }
        let Ok(text) = std::str::from_utf8(&key.0) else {
            self.odd.push(STANDARD.encode(&key));
            return Ok(true);
        };
        let is_first = self.count == self.odd.len() as u64 + 1;
        let comma = if is_first { "" } else { "," };
        let line = format!("{comma}\n    {}", serde_json::to_string(text)?);
        self.flow.write(printable(line.as_bytes()).as_bytes())
    }

    fn end(mut self, output: Output) -> Done {
        if self.is_json {
            let has_text = self.count > self.odd.len() as u64;
            self.flow.write(if has_text { b"\n  ]" } else { b"]" })?;
            if !self.odd.is_empty() {
                let odd = format!(",\n  \"keys_base64\": {}", serde_json::json!(self.odd));
                self.flow.write(odd.as_bytes())?;
            }
            self.flow.write(b"\n}\n")?;
        }
        self.flow.flush()?;
        if self.count == 0 {
            output.note("no keys");
        }
        let Self { quoted, left_out, .. } = self;
        if quoted > 0 {
            output.note(format!("{quoted} keys are shell-quoted; -0 prints them exactly"));
        }
        if left_out > 0 {
            let message =
                format!("{left_out} keys with a NUL byte were omitted; --json prints them");
            return Err(Failure::new(exit::FAILURE, message));
        }
        Ok(exit::OK)
    }
}
