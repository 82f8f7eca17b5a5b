//! Distributes the lines of a file to lanes by key.

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{BucketProps, Client, Reconciliation};
use encoding_rs::UTF_8;
use indicatif::ProgressBar;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use super::args::{Import, Load, Options, RedisOptions};
use super::lane::{Job, Lane};
use super::line::LineError;
use super::redis;
use super::report::{Cause, Counts, Ending};
use super::source::{Entry, Item, Meaning, Source};
use crate::cmd::confirm::Interrupt;
use crate::cmd::object::unreadable;
use crate::exit;
use crate::output::{Done, Failure, Output};
use crate::reading::BatchReader;

/// Lines of one batch. More save nothing, and all of them wait for the slowest.
const BATCH_LINES_MAX: usize = 100;

/// Time within which Ctrl-C and failures are noticed while the input is silent.
const SILENCE_MAX: Duration = Duration::from_millis(200);

/// Runs `atoll load`.
pub(crate) async fn load(args: Load, client: &Client, output: Output) -> Done {
    let file = args.file()?;
    let meaning = Meaning::Value { key_field: args.key, table: args.table };
    run(args.bucket, file, meaning, args.options, client, output).await
}

/// Runs `atoll import`.
pub(crate) async fn import(args: Import, client: &Client, output: Output) -> Done {
    if let Some(url) = args.file.to_str().filter(|operand| redis::is_url(operand)) {
        return redis::import(url, &args, client, output).await;
    }
    if args.redis != RedisOptions::default() || redis::is_url(&args.bucket) {
        let message = "to import from Redis, run: atoll import BUCKET redis://HOST:PORT/DATABASE";
        return Err(Failure::new(exit::USAGE, message));
    }
    run(args.bucket, args.file, Meaning::Exported, args.options, client, output).await
}

async fn run(
    bucket: String,
    file: PathBuf,
    meaning: Meaning,
    options: Options,
    client: &Client,
    output: Output,
) -> Done {
    let name: Result<dynamo_core::key::Bucket, _> = bucket.parse();
    name.map_err(|error| Failure::new(exit::USAGE, error.to_string()))?;
    let metadata = (file != Path::new("-")).then(|| std::fs::metadata(&file));
    let metadata = metadata.transpose().map_err(|error| unreadable(&file, &error))?;
    // Any API key may read the ring.
    let ring = client.cluster().ring().await;
    let adds = !options.replace && meaning == Meaning::Exported;
    let only_new = adds && ring.clone()?.delete_wins.contains(&bucket);
    let props = ring.ok().map(|ring| ring.buckets.get(&bucket).copied().unwrap_or(ring.defaults));
    let replaces_keys = options.replace && meaning == Meaning::Exported;
    let counts = Counts::new(&options, effect_of_repeats(&meaning, &options, props));
    let source = Source {
        file: file.clone(),
        bucket,
        meaning,
        encoding: options.encoding,
        start_line: options.start_line,
        keeps_siblings: props.is_some_and(|it| it.reconciliation == Reconciliation::Siblings),
    };
    let length = metadata.filter(Metadata::is_file).map(|meta| meta.len());
    let style = match length {
        Some(_) => "{bar:30} {bytes}/{total_bytes} {elapsed} {msg}",
        None => "{spinner} {bytes} {elapsed} {msg}",
    };
    let progress = output.progress(length, style);
    // Two lanes at least, so that the cluster has work while a batch is prepared.
    let in_flight = usize::from(options.concurrency);
    let lane_count = in_flight.div_ceil(BATCH_LINES_MAX).max(in_flight.min(2));
    let lines_max = in_flight / lane_count;
    let job = Arc::new(Job {
        client: client.clone(),
        bucket: client.bucket(&source.bucket),
        props,
        only_new,
        reader: BatchReader::new(client),
        replaced: replaces_keys.then(Mutex::default),
        counts: Mutex::new(counts),
        options,
    });
    let mut running = JoinSet::new();
    let mut lanes = Vec::with_capacity(lane_count);
    for _ in 0..lane_count {
        let (lane, entries) = mpsc::channel(lines_max);
        running.spawn(Lane::run(Arc::clone(&job), entries, lines_max));
        lanes.push(lane);
    }
    let (sender, items) = mpsc::channel(lines_max);
    let (bar, runtime) = (progress.clone(), tokio::runtime::Handle::current());
    // The thread is never joined: it may block on stdin forever.
    std::thread::Builder::new().spawn(move || source.read(&sender, &runtime, &bar))?;
    let mut ending = deal(items, lanes, &job, &progress, output).await;
    while let Some(ended) = running.join_next().await {
        if let Err(error) = ended {
            ending = Err(Failure::new(exit::FAILURE, format!("a batch ended abnormally: {error}")));
        }
    }
    progress.finish_and_clear();
    job.counts.lock().await.report(&file, &ending?, output)
}

/// What happens to lines with the same key. `None` if they are the versions of an exported object.
fn effect_of_repeats(
    meaning: &Meaning,
    options: &Options,
    props: Option<BucketProps>,
) -> Option<&'static str> {
    const LAST_WINS: &str = "only the last line of each key is kept";
    match (props.map(|props| props.reconciliation), meaning) {
        (Some(Reconciliation::Lww), _) => Some(LAST_WINS),
        (_, Meaning::Value { .. }) if options.replace => Some(LAST_WINS),
        (None, _) => Some("a last-write-wins bucket keeps only the last line of each key"),
        (_, Meaning::Value { .. }) => Some("different values are kept as concurrent versions"),
        (_, Meaning::Exported) => None,
    }
}

/// Gives each line to its lane, until the file ends or the command must stop.
async fn deal(
    mut items: mpsc::Receiver<Item>,
    lanes: Vec<mpsc::Sender<Entry>>,
    job: &Job,
    progress: &ProgressBar,
    output: Output,
) -> Result<Ending, Failure> {
    let interrupt = Interrupt::listen();
    let abnormal = || Failure::new(exit::FAILURE, "the file reader ended abnormally");
    loop {
        let item = tokio::time::timeout(SILENCE_MAX, items.recv()).await;
        let mut counts = job.counts.lock().await;
        if interrupt.came() {
            return Ok(Ending::Interrupted);
        }
        if counts.stops_before(counts.last_line + 1) {
            return Ok(Ending::Stopped);
        }
        let Ok(item) = item else { continue };
        match item.ok_or_else(abnormal)? {
            Item::Entry(entry) => {
                counts.last_line = entry.number;
                if !progress.is_hidden() && entry.number % BATCH_LINES_MAX as u64 == 0 {
                    progress.set_message(format!("{} stored", counts.stored));
                }
                drop(counts);
                let lane = &lanes[(entry.hash % lanes.len() as u128) as usize];
                lane.send(entry).await.map_err(|_| abnormal())?;
            }
            Item::Earlier(number, hash) => {
                counts.keys.add(hash, number, false);
                if let Some(replaced) = &job.replaced {
                    replaced.lock().await.insert(hash);
                }
            }
            Item::Warning(number, warning) => counts.add_warning(number, warning),
            Item::Note(text) => {
                progress.suspend(|| output.note(format!("warning: {text}")));
                counts.warnings.push(text);
            }
            Item::Blank(number) => {
                counts.last_line = number;
                counts.blank += 1;
            }
            Item::Header(number) => {
                counts.last_line = number;
                counts.headers += 1;
            }
            Item::Ruler(number) => {
                counts.last_line = number;
                counts.rulers += 1;
            }
            Item::Bad(number, error) => {
                counts.last_line = number;
                let reason =
                    if let LineError::Spanning(inner, _) = &error { inner } else { &error };
                let is_encoding = *reason == LineError::Encoding(UTF_8);
                let cause = if is_encoding { Cause::Encoding } else { Cause::Line };
                counts.add_failure(number, error.to_string(), exit::FAILURE, cause);
            }
            Item::End(lines) => {
                counts.last_line = lines;
                return Ok(Ending::Whole);
            }
            Item::Broken(lines, message) => {
                counts.last_line = lines;
                return Ok(Ending::Broken(message));
            }
            Item::Unopened(message) => return Err(Failure::new(exit::FAILURE, message)),
        }
    }
}
