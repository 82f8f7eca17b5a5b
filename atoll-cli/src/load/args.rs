//! Options of `atoll load` and `atoll import`.

use std::path::{Path, PathBuf};

use atoll_client::{Durability, WriteQuorum};
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use rustix::fs::{FileType, Stat, fstat};

use crate::exit;
use crate::output::Failure;

/// Options of `atoll load`.
#[derive(Debug, Args)]
pub struct Load {
    /// Bucket to store into.
    pub bucket: String,
    /// The file, or - for stdin [default: stdin].
    pub file: Option<PathBuf>,
    /// Field or column containing the key: a string, or a number as written. Use dots for nested
    /// fields.
    #[arg(long, value_name = "FIELD")]
    pub key: String,
    /// Further options.
    #[command(flatten)]
    pub options: Options,
    /// How to read a table.
    #[command(flatten)]
    pub table: TableOptions,
}

/// Options for CSV and TSV.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub struct TableOptions {
    /// Separator of a table: one character, or tab [default: comma, semicolon, tab or |].
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    pub separator: Option<u8>,
    /// Line of a table's header. The lines above it are skipped [default: found by the key].
    #[arg(long, value_name = "LINE", value_parser = clap::value_parser!(u64).range(1..))]
    pub header_line: Option<u64>,
    /// Meaning of quotes in a table [default: csv, with a warning or an error if in doubt].
    #[arg(long, value_name = "STYLE")]
    pub quoting: Option<Quoting>,
    /// Accept rows that lack their last cells, and store these cells as empty strings.
    #[arg(long)]
    pub pad_rows: bool,
    /// Store rows that look like a separator line or a header as data.
    #[arg(long)]
    pub all_rows: bool,
}

/// The meaning of `"` in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Quoting {
    /// A cell in quotes may contain separators, newlines and doubled quotes.
    Csv,
    /// A quote is an ordinary character, and each line is one row.
    None,
}

impl Load {
    /// The file to load.
    ///
    /// Fails if it or the bucket seems to be forgotten.
    pub(super) fn file(&self) -> Result<PathBuf, Failure> {
        let names_file = self.bucket == "-" || Path::new(&self.bucket).is_file();
        match &self.file {
            Some(file) => Ok(file.clone()),
            None if !names_file && has_input() => Ok("-".into()),
            None => {
                let message =
                    "specify the bucket and the file: atoll load BUCKET FILE, with - for stdin";
                Err(Failure::new(exit::USAGE, message))
            }
        }
    }
}

/// True if standard input is neither a terminal nor `/dev/null`.
fn has_input() -> bool {
    let kind = |stat: Stat| FileType::from_raw_mode(stat.st_mode);
    fstat(std::io::stdin()).is_ok_and(|stat| kind(stat) != FileType::CharacterDevice)
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | br"\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character other than a quote, or tab"),
    }
}

fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or("expected a name such as windows-1252, iso-8859-2, macintosh or shift_jis")
}

/// Options of `atoll import`.
#[derive(Debug, Args)]
pub struct Import {
    /// Bucket to store into.
    pub bucket: String,
    /// The file, - for stdin, or the URL of a Redis or Valkey: `redis://HOST:PORT/DATABASE`, with
    /// TLS `rediss://`.
    #[arg(default_value = "-", value_name = "SOURCE")]
    pub file: PathBuf,
    /// Further options.
    #[command(flatten)]
    pub options: Options,
    /// How to read a Redis.
    #[command(flatten)]
    pub redis: RedisOptions,
}

/// Options for an import from Redis or Valkey.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct RedisOptions {
    /// Copy only the Redis keys that match this pattern, such as 'sess:*' [default: all].
    #[arg(long = "match", value_name = "PATTERN")]
    pub pattern: Option<String>,
    /// Also delete all keys that were imported from this Redis earlier and have since been deleted
    /// there. Do not use it after that Redis has lost its data.
    #[arg(long)]
    pub sync_deletes: bool,
    /// Do not ask before --sync-deletes deletes nearly all imported keys.
    #[arg(long, short, requires = "sync_deletes")]
    pub yes: bool,
    /// CA certificate of the Redis, as PEM [default: the system's CAs].
    #[arg(long, value_name = "FILE")]
    pub source_ca: Option<PathBuf>,
    /// Client certificate for the Redis, as PEM.
    #[arg(long, value_name = "FILE", requires = "source_key")]
    pub source_cert: Option<PathBuf>,
    /// Private key of that certificate, as PEM.
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    pub source_key: Option<PathBuf>,
}

/// Options of both commands.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Maximum lines in flight, capped at 8 MiB. Lines are sent in batches, in order for each key.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub concurrency: u16,
    /// Write quorum: a number, any, one, quorum or all.
    #[arg(long)]
    pub w: Option<WriteQuorum>,
    /// Durability required before a write is acknowledged: fsync or buffered.
    #[arg(long)]
    pub durability: Option<Durability>,
    /// Read each object first, and supersede the versions found. Otherwise a line whose key has
    /// another value already becomes a concurrent version, or fails if it is a counter, set,
    /// register or map.
    #[arg(long)]
    pub replace: bool,
    /// Encoding of a file without a byte-order mark, such as windows-1252 [default: UTF-8].
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub encoding: Option<&'static Encoding>,
    /// Continue after a line that is invalid or cannot be stored.
    #[arg(long)]
    pub keep_going: bool,
    /// First line to store, to continue after an earlier run.
    #[arg(long, value_name = "LINE", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub start_line: u64,
}
