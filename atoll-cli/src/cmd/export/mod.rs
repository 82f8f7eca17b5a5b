//! `atoll export`. It writes every object that exists from its start to its end, or it fails.

mod target;

use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use atoll_client::{Bucket, BucketProps, Client, Error, GetResult, Keys, Quorum};
use bytes::Bytes;
use clap::Args;
use serde_json::json;
use tokio::sync::mpsc;

use self::target::{Target, is_stdout};
use super::bucket::no_bucket;
use super::confirm::Interrupt;
use crate::exit;
use crate::human::counted;
use crate::load::exported;
use crate::output::{Done, Failure, Flow, Output};
use crate::reading::{BatchReader, GETS_MAX};
use crate::retry::{next_key, with_retries};
use crate::text::Key;

/// Runs of keys that are read at the same time. They are written in order. Each holds the responses
/// to at most two batches.
const RUNS_MAX: usize = 3;

/// Options of `atoll export`.
#[derive(Debug, Args)]
pub struct Export {
    /// Bucket
    pub bucket: String,
    /// Only objects with this key prefix.
    #[arg(long, value_name = "TEXT")]
    pub prefix: Option<String>,
    /// File to write, or - for stdout. It appears when the export is complete. A .gz suffix enables
    /// gzip compression.
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    pub out: PathBuf,
}

impl Export {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let bucket = client.bucket(&self.bucket);
        let mut keys = bucket.keys();
        if let Some(prefix) = &self.prefix {
            keys = keys.prefix(prefix);
        }
        // A refusal comes before a file is made.
        let first = next_key(&mut keys).await?;
        let ring = with_retries(|| async { client.cluster().ring().await }).await?;
        let own = ring.buckets.get(self.bucket.as_str());
        if first.is_none()
            && own.is_none()
            && next_key(&mut bucket.keys().page_size(1)).await?.is_none()
        {
            return Err(no_bucket(&self.bucket));
        }
        let (path, is_stdout) = (&self.out, is_stdout(&self.out));
        let mut target = Target::open(path).map_err(|error| unwritable(path, &error))?;
        let mut writer = Writer {
            flow: Flow::new(&mut target, is_stdout && io::stdout().is_terminal()),
            props: *own.unwrap_or(&ring.defaults),
            counts: Counts::default(),
        };
        let progress = output.progress(None, "{spinner} {pos} objects {elapsed}");
        let note = |objects| progress.set_position(objects);
        let written = writer.write_all(client, &bucket, first, keys, note).await;
        progress.finish_and_clear();
        let is_taken = written.map_err(|failure| Failure {
            message: format!("the export is incomplete: {}", failure.message),
            ..failure
        })?;
        let counts = std::mem::take(&mut writer.counts);
        drop(writer);
        if is_taken {
            target.finish().map_err(|error| unwritable(path, &error))?;
        }
        if !is_stdout && !is_taken {
            return Err(unwritable(path, &io::ErrorKind::BrokenPipe.into()));
        }
        if !is_stdout {
            counts.report(&self.bucket, path, output)?;
        }
        Ok(exit::OK)
    }
}

#[derive(Debug, Default)]
struct Counts {
    objects: u64,
    lines: u64,
}

impl Counts {
    fn report(&self, bucket: &str, file: &Path, output: Output) -> io::Result<()> {
        let Self { objects, lines } = self;
        if output.is_json() {
            return output.document(&json!({
                "bucket": bucket,
                "file": file.to_string_lossy(),
                "objects": objects,
                "lines": lines,
            }));
        }
        output.line(format!("{} of {bucket} in {}", counted(*objects, "object"), file.display()))
    }
}

/// Objects that were read, with their keys.
type Objects = Vec<(Bytes, GetResult)>;

/// Writes the lines of objects.
struct Writer<'t> {
    flow: Flow<&'t mut Target>,
    props: BucketProps,
    counts: Counts,
}

impl Writer<'_> {
    /// Writes all objects, and reports the running count to `note`. False if the reader has closed
    /// the pipe.
    async fn write_all(
        &mut self,
        client: &Client,
        bucket: &Bucket,
        first: Option<Bytes>,
        mut keys: Keys,
        note: impl Fn(u64),
    ) -> Result<bool, Failure> {
        let interrupt = Interrupt::listen();
        let reader = Arc::new(BatchReader::new(client));
        let mut runs = VecDeque::new();
        let mut next: Vec<Bytes> = first.into_iter().collect();
        let mut is_last = next.is_empty();
        loop {
            while !is_last && next.len() < GETS_MAX {
                match next_key(&mut keys).await? {
                    Some(key) => next.push(key),
                    None => is_last = true,
                }
            }
            if !next.is_empty() {
                let (sender, batches) = mpsc::channel(1);
                let keys = std::mem::take(&mut next);
                let run = tokio::spawn(read(Arc::clone(&reader), bucket.clone(), keys, sender));
                runs.push_back((run, batches));
            }
            if runs.len() < RUNS_MAX && !is_last {
                continue;
            }
            let Some((run, mut batches)) = runs.pop_front() else { return Ok(self.flow.flush()?) };
            while let Some(objects) = batches.recv().await {
                if !self.write(&objects)? {
                    return Ok(false);
                }
                note(self.counts.objects);
                if interrupt.came() {
                    return Err(Failure::new(exit::FAILURE, "interrupted"));
                }
            }
            run.await.map_err(|error| Failure::new(exit::FAILURE, error.to_string()))??;
        }
    }

    fn write(&mut self, objects: &Objects) -> io::Result<bool> {
        for (key, object) in objects {
            // An import makes a state only of an absent key, so it comes before its plain siblings.
            let mut versions: Vec<_> = object.versions.iter().enumerate().collect();
            versions.sort_by_key(|(index, _)| object.versions.kind(*index).is_none());
            for (index, version) in versions {
                let is_change = object.versions.kind(index).is_some();
                let expiry = exported::Expiry::of(&object.versions, index, &self.props);
                let line = exported::write(key, version, expiry, is_change)?;
                if !self.flow.write(&line)? {
                    return Ok(false);
                }
                self.counts.lines += 1;
            }
            self.counts.objects += 1;
        }
        Ok(true)
    }
}

/// Reads objects batch by batch, as fast as they are taken. Those that were deleted meanwhile are
/// left out.
async fn read(
    reader: Arc<BatchReader>,
    bucket: Bucket,
    mut keys: Vec<Bytes>,
    sender: mpsc::Sender<Objects>,
) -> Result<(), Failure> {
    while !keys.is_empty() {
        let Ok(place) = sender.reserve().await else { break };
        let answers = reader.read_first(&keys, |key| bucket.get(key)).await;
        let mut objects = Vec::with_capacity(answers.len());
        for (key, answer) in keys.drain(..answers.len()).zip(answers) {
            let read = match answer {
                Ok(read) if is_plain(&read) => read,
                Err(error) if !error.retryable() => return Err(unread(&key, error)),
                _ => read_strictly(&bucket, &key).await.map_err(|error| unread(&key, error))?,
            };
            if !read.versions.is_empty() {
                objects.push((key, read));
            }
        }
        place.send(objects);
    }
    Ok(())
}

/// True if it has versions, and none is a state. A batch cannot read a state as a change.
fn is_plain(read: &GetResult) -> bool {
    let versions = &read.versions;
    !versions.is_empty() && (0..versions.len()).all(|index| versions.kind(index).is_none())
}

/// Reads a listed key, rejecting an unconfirmed "not found" even if the bucket allows it. Without a
/// tombstone, the key counts as absent only if all replicas agree.
async fn read_strictly(bucket: &Bucket, key: &[u8]) -> Result<GetResult, Error> {
    let get = || bucket.get(key).as_change().notfound_ok(false);
    with_retries(|| async {
        let read = get().await?;
        if read.deleted || !read.versions.is_empty() {
            return Ok(read);
        }
        get().r(Quorum::All).await
    })
    .await
}

/// Names the key at which the export has failed.
fn unread(key: &Bytes, error: Error) -> Failure {
    let failure = Failure::from(error);
    let advice = if failure.exit == exit::UNAVAILABLE {
        "; see `atoll health` and `atoll verify`"
    } else {
        ""
    };
    Failure { message: format!("key {}: {}{advice}", Key(key.clone()), failure.message), ..failure }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(exit::FAILURE, format!("cannot write {}: {error}", path.display()))
}
