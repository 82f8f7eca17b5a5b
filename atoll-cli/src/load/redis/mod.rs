//! `atoll import` from a running Redis or Valkey.
//!
//! | module | does |
//! |---|---|
//! | `source` | reads the server, and never writes to it |
//! | `target` | sets up the bucket, and stores each key at most once |
//! | `locality` | keeps the receipts of a region-local bucket in its region |
//! | `report` | counts what became of each key |

mod locality;
mod report;
mod source;
mod target;

use std::pin::pin;

use atoll_client::Client;
use futures_util::{TryStreamExt, stream};

use self::report::Report;
use self::source::{BATCH_KEYS_MAX, Source};
use self::target::Target;
use super::args::Import;
use crate::cmd::confirm::{Interrupt, can_ask, is_agreed};
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Batches in flight. Each has about 2 MiB at most.
const BATCHES_MAX: usize = 4;

/// `--sync-deletes` asks from this share of deleted keys on. After a flush, a few come back.
const LOSS_PERCENT: usize = 90;

/// True if the operand of `atoll import` names a server.
pub(super) fn is_url(operand: &str) -> bool {
    let schemes = ["redis", "rediss", "valkey", "valkeys"];
    operand.split_once("://").is_some_and(|(scheme, _)| schemes.contains(&scheme))
}

pub(super) async fn import(url: &str, args: &Import, client: &Client, output: Output) -> Done {
    let options = &args.options;
    if options.replace || options.encoding.is_some() || options.start_line != 1 {
        let message = "--replace, --encoding and --start-line are for files, not for Redis";
        return Err(Failure::new(exit::USAGE, message));
    }
    let source = Source::connect(url, &args.redis)?;
    let target = Target::new(client, &args.bucket, &source.name, options)?;
    let mut report = Report::default();
    let is_sharded = source.is_sharded().await?;
    if is_sharded {
        report.warnings.push("this server is one shard of a cluster: import each primary".into());
    }
    locality::follow(client, &args.bucket, target.receipts()).await?;
    target.set_up().await?;
    let pattern = args.redis.pattern.as_deref().unwrap_or("*");
    if args.redis.sync_deletes && !args.redis.yes {
        let (missing, present) = target.count_missing(&source, pattern).await?;
        confirm_loss(missing, missing + present, &source)?;
    }
    let interrupt = Interrupt::listen();
    let mut result = copy(&source, &target, args, &mut report, &interrupt, output).await;
    if result.is_ok() && args.redis.sync_deletes {
        result = target.sync_deletes(&source, pattern, &mut report, &interrupt).await;
    }
    if let Some(other) = target.other_source().filter(|_| !is_sharded) {
        report.warnings.push(format!(
            "earlier keys were imported from {other}, not from {}; --sync-deletes covers them only \
             if you give that address",
            source.name
        ));
    }
    if interrupt.came() {
        result = result.and(Err(Failure::new(exit::FAILURE, "interrupted")));
    }
    report.print(result, output)
}

/// A source that lacks nearly `all` imported keys was more likely flushed or restarted.
fn confirm_loss(missing: usize, all: usize, source: &Source) -> Result<(), Failure> {
    let fact =
        format!("{} lacks {missing} of the {all} keys that were imported from it", source.name);
    let is_usual = missing == 0 || missing * 100 < all * LOSS_PERCENT;
    if is_usual || (can_ask() && is_agreed(&format!("{fact}. Delete them in Atoll?"))?) {
        return Ok(());
    }
    let message = format!("{fact}, so nothing was changed; to delete them in Atoll, add --yes");
    Err(Failure::new(exit::CONFLICT, message))
}

async fn copy(
    source: &Source,
    target: &Target<'_>,
    args: &Import,
    report: &mut Report,
    interrupt: &Interrupt,
    output: Output,
) -> Result<(), Failure> {
    let in_flight = usize::from(args.options.concurrency);
    let batches = stream::try_unfold((), |()| async {
        if interrupt.came() {
            return Ok(None);
        }
        let batch = source.next_batch(in_flight.min(BATCH_KEYS_MAX)).await?;
        Ok::<_, Failure>((!batch.is_empty()).then(|| (target.store(batch), ())))
    });
    let mut stored = pin!(batches.try_buffered((in_flight / BATCH_KEYS_MAX).clamp(1, BATCHES_MAX)));
    let progress = output.progress(None, "{spinner} {pos} keys {elapsed}");
    while let Some(fates) = stored.try_next().await? {
        progress.inc(fates.len() as u64);
        for (key, fate) in fates {
            report.add(&key, fate);
        }
    }
    progress.finish_and_clear();
    Ok(())
}
