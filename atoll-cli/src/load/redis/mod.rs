//! `atoll import` from a running Redis or Valkey.
//!
//! | module | does |
//! |---|---|
//! | `source` | reads the server, and never writes to it |
//! | `target` | sets up the bucket, and stores each key at most once |
//! | `report` | counts what became of each key |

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
use crate::cmd::confirm::Interrupt;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Batches in flight. Each has about 2 MiB at most.
const BATCHES_MAX: usize = 4;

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
    if source.is_sharded().await? {
        report.warnings.push("this server is one shard of a cluster: import each primary");
    }
    target.set_up().await?;
    let interrupt = Interrupt::listen();
    let mut result = copy(&source, &target, args, &mut report, &interrupt, output).await;
    if result.is_ok() && args.redis.sync_deletes {
        result = target
            .sync_deletes(
                &source,
                args.redis.pattern.as_deref().unwrap_or("*"),
                &mut report,
                &interrupt,
            )
            .await;
    }
    if interrupt.came() {
        result = result.and(Err(Failure::new(exit::FAILURE, "interrupted")));
    }
    report.print(result, output)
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
