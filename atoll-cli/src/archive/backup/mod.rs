//! `atoll backup`, with `list`, `verify` and `prune`.

mod copies;
mod prune;
mod shard;

use std::collections::BTreeMap;
use std::time::SystemTime;

use atoll_client::{Client, Cluster};
use clap::{Args, Subcommand};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::messages::backup::BackupReport;
use dynamo_core::time::WallMs;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use service_kit::time::Clock;

use self::prune::{Prune, Retention};
use self::shard::{Counts, Job};
use super::repository::layer::{Layer, ShardReader, Total};
use super::repository::lock::Access;
use super::repository::snapshot::{Buckets, READS_MAX, Snapshot, Summary};
use super::repository::{Encryption, Location, Repository};
use super::selection::{Purpose, Selection};
use super::source::Source;
use super::unreadable::REMEDY;
use super::{
    CONCURRENCY_DEFAULT, CONCURRENCY_MAX, HINTS_WAIT_S, failed, id_time, seconds, undelivered_hints,
};
use crate::exit;
use crate::human::{self, rfc3339};
use crate::output::{Done, Failure, Output, complain, table};
use crate::retry::with_retries;

/// Backups within which each file is renewed. Each then uploads a twelfth of the data.
const RENEW_WITHIN_DEFAULT: u16 = 12;

/// Back up all data while the cluster is online. Uploads only the changes since the last backup at
/// the same location.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Backup {
    #[command(subcommand)]
    command: Option<Command>,
    /// A directory, or s3://BUCKET/PREFIX. It must be empty, or have earlier backups. S3 is
    /// configured by AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
    #[arg(long, value_name = "LOCATION", required = true)]
    out: Option<Location>,
    #[command(flatten)]
    encryption: Encryption,
    /// Read and upload everything, and share no file with earlier backups.
    #[arg(long)]
    full: bool,
    /// Check and rewrite a share of the old files, so that each is renewed within this many backups.
    /// This finds damage, and lets a prune remove deleted values. 0 turns it off.
    #[arg(long, value_name = "RUNS", default_value_t = RENEW_WITHIN_DEFAULT)]
    renew_within: u16,
    /// The same by elapsed time, for frequent backups: each file is renewed once in this many days,
    /// however many backups run.
    #[arg(long, value_name = "DAYS", overrides_with = "renew_within", value_parser = clap::value_parser!(u16).range(1..))]
    renew_within_days: Option<u16>,
    /// Save whatever is reachable, even if most or all replicas of a partition do not respond. Such
    /// a backup may lack data, and is restored only if it is named.
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    retention: Retention,
    /// Raise the alert AtollBackupOverdue when the last backup is older than this. The cluster
    /// remembers the value; 0 turns the alert off.
    #[arg(long, value_name = "HOURS")]
    alert_after_hours: Option<u16>,
    /// Time to wait for the delivery of hints, before the backup starts without them.
    #[arg(long, value_name = "SECONDS", default_value_t = HINTS_WAIT_S)]
    hints_wait_s: u64,
    /// Number of shards to read in parallel.
    #[arg(long, default_value_t = CONCURRENCY_DEFAULT, value_parser = clap::value_parser!(u16).range(1..=CONCURRENCY_MAX))]
    concurrency: u16,
}

#[derive(Debug, Args)]
struct Place {
    /// A directory, or s3://BUCKET/PREFIX.
    location: Location,
    #[command(flatten)]
    encryption: Encryption,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the backups at a location
    List(Place),
    /// Read a backup and check all its files
    Verify(Selection),
    /// Delete old backups, and the files that only they need
    #[group(skip)]
    Prune {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        prune: Prune,
    },
}

/// The least number of replicas that a bucket has.
fn replicas_min(view: &ClusterView) -> u8 {
    let hosts = u8::try_from(view.members().count()).unwrap_or(u8::MAX);
    view.classes().iter().map(|class| class.n()).fold(hosts, u8::min)
}

/// The time up to which the last of these backups lacks expired values. Their own times may be wrong.
fn expired_before(backups: &[Summary]) -> Option<WallMs> {
    backups.iter().map(|backup| (backup.run, backup.expired_until_ms)).max()?.1
}

impl Backup {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        match (&self.command, &self.out) {
            (None, Some(out)) => self.create(&client.cluster(), out, output).await,
            (Some(command), None) if !self.retention.is_set() => command.run(output).await,
            _ => Err(Failure::new(exit::USAGE, "options belong after list, verify or prune")),
        }
    }

    async fn create(&self, cluster: &Cluster, out: &Location, output: Output) -> Done {
        // Before anything can fail, so that a schedule that has never worked raises the alert.
        if self.alert_after_hours.is_some() {
            self.report(cluster, false).await;
        }
        let ring = cluster.ring().await?;
        let repository = &Repository::create(out, &self.encryption).await?;
        let (id, partitions, counts) = (ring.cluster, ring.partitions.get(), Counts::default());
        let (mut own, others): (Vec<_>, Vec<_>) =
            repository.summaries().await?.0.into_iter().partition(|backup| backup.cluster == id);
        let run = own.iter().map(|backup| backup.run).max().unwrap_or(0) + 1;
        let view = ClusterView::from_snapshot(ring.clone()).map_err(failed)?;
        let lock = repository.lock(Access::Shared, output).await?;
        let last = shards_of(repository, own.last()).await;
        let in_use = last.iter().flatten().map(|layer| layer.id).collect();
        let last_complete = match own.last().is_some_and(|last| last.partial) {
            true => shards_of(repository, own.iter().rfind(|backup| !backup.partial)).await,
            false => last,
        };
        let expired_until = cluster.horizon().await.unwrap_or_default().expired_until;
        let began = SystemTime::now();
        let job = Job {
            options: self,
            cluster,
            repository,
            id,
            partitions,
            run,
            period: last_time(&own, began)..began,
            in_use,
            last_complete,
            replicas_min: replicas_min(&view),
            expired_until,
            // The clocks were ahead, so the earlier layers lack values that are alive.
            is_full: self.full || expired_until.is_some_and(|now| Some(now) < expired_before(&own)),
            counts,
            output,
        };
        let written = async {
            let snapshot = self.snapshot(&job, Buckets::of(ring), &own).await?;
            Ok::<_, Failure>((commit(repository, &snapshot, output).await?, snapshot.summary))
        };
        let written = written.await;
        lock.release().await;
        let (bytes, summary) = written.map_err(suggest_partial)?;
        self.report(cluster, summary.is_complete()).await;
        let mut document = describe(&job, &summary, bytes)?;
        if !others.is_empty() {
            output.note(format!(
                "{out} also has {} of another cluster, which this one never prunes; see `atoll \
                 backup list`",
                human::counted(others.len() as u64, "backup")
            ));
        }
        own.push(summary.clone());
        if self.retention.is_due(&own) && summary.unreadable_keys.is_empty() {
            let prune = Prune::after(self.retention, id);
            let pruned = prune.run(repository, output).await.map_err(|failure| Failure {
                message: format!(
                    "the backup is complete, but the prune failed: {}",
                    failure.message
                ),
                ..failure
            })?;
            document["pruned"] = json!(pruned);
        }
        if output.is_json() {
            output.document(&document)?;
        }
        conclude(&summary, &job.counts.damage.take())
    }

    async fn snapshot(
        &self,
        job: &Job<'_>,
        buckets: Buckets,
        earlier: &[Summary],
    ) -> Result<Snapshot, Failure> {
        let began_at = rfc3339(job.period.end);
        let hints = undelivered_hints(job.cluster, self.hints_wait_s).await;
        let mut layers = shards(job, &[]).await?;
        // Damage seldom comes alone.
        if !job.counts.damage.borrow().is_empty() {
            layers = shards(job, &layers).await?;
        }
        let (time, ended, partial) =
            (id_time(&began_at), SystemTime::now(), job.counts.partial.get());
        let follows = earlier.iter().filter(|backup| backup.ended() > ended);
        let records = layers.iter().map(|layers| Total::of(layers).records).sum();
        let objects = if partial { None } else { live_objects(job, &layers).await };
        let summary = Summary {
            id: format!("{time}-{:08x}", getrandom::u32().map_err(failed)?),
            cluster: job.id,
            // The upgrade may have been finalized meanwhile.
            cluster_version: with_retries(|| job.cluster.ring()).await?.cluster_version,
            began_at,
            ended_at: rfc3339(ended),
            written_by: env!("CARGO_PKG_VERSION").to_owned(),
            partitions: job.partitions,
            records,
            objects: objects.map(|objects| objects.min(records)),
            bytes: layers.iter().flatten().map(|layer| layer.bytes).sum(),
            new_bytes: job.counts.new_bytes.get(),
            hints,
            unreadable: job.counts.unreadable.get(),
            unreadable_keys: job.counts.unreadable_keys.take(),
            partial,
            // It has renewed nothing.
            run: job.run - u64::from(partial),
            follows: follows.map(|backup| backup.id.clone()).collect(),
            expired_until_ms: job.expired_until.or(expired_before(earlier)),
        };
        Ok(Snapshot { summary, buckets, shards: layers })
    }

    async fn report(&self, cluster: &Cluster, succeeded: bool) {
        let max_age_s = self.alert_after_hours.map(|hours| u32::from(hours) * 3600);
        if let Err(error) = cluster.report_backup(&BackupReport { succeeded, max_age_s }).await {
            complain(format!("the backup metrics of the cluster were not updated: {error}"));
        }
    }
}

/// The start of the last backup that has renewed files, and whose time can be right.
fn last_time(earlier: &[Summary], now: SystemTime) -> SystemTime {
    let times = earlier.iter().filter(|backup| !backup.partial).map(Summary::began);
    times.filter(|time| *time <= now).max().unwrap_or(now)
}

/// The layers of each shard of `backup`; none if it cannot be read.
async fn shards_of(repository: &Repository, backup: Option<&Summary>) -> Vec<Vec<Layer>> {
    let Some(backup) = backup else { return Vec::new() };
    repository.snapshot(&backup.id).await.map(|snapshot| snapshot.shards).unwrap_or_default()
}

/// Fails if the cluster has unreadable records, or if earlier backups have `damage`.
fn conclude(summary: &Summary, damage: &[String]) -> Done {
    let mut failures = Vec::new();
    if !summary.unreadable_keys.is_empty() {
        failures.push(format!(
            "{}\nThe backup has everything else, and any copy of these keys from the previous \
             backup. Nothing was pruned. {REMEDY}",
            summary.unreadable_keys.describe()
        ));
    }
    if !damage.is_empty() {
        let state = if failures.is_empty() { "complete and checked" } else { "checked" };
        failures.push(format!(
            "the backup is {state}, but earlier ones that use these files are damaged. Check the \
             storage:\n{}",
            damage.join("\n")
        ));
    }
    if failures.is_empty() { Ok(exit::OK) } else { Err(failed(failures.join("\n"))) }
}

fn suggest_partial(mut failure: Failure) -> Failure {
    if failure.details.as_ref().is_some_and(|it| it["problem"]["code"] == "quorum_unavailable") {
        failure.message += "; see `atoll health`. --partial saves what is reachable";
    }
    failure
}

/// The layers of all shards. Those that are `made` already are only checked.
async fn shards(job: &Job<'_>, made: &[Vec<Layer>]) -> Result<Vec<Vec<Layer>>, Failure> {
    let progress = job.output.progress(Some(job.shards().into()), "{bar:30} {elapsed} {msg}");
    let shards = stream::iter(0..job.shards()).map(async |shard| {
        let layers = job.back_up(shard, made.get(shard as usize).cloned()).await?;
        progress.inc(1);
        progress.set_message(human::bytes(job.counts.new_bytes.get()));
        Ok::<_, Failure>((shard, layers))
    });
    let shards: BTreeMap<_, _> =
        shards.buffer_unordered(job.options.concurrency.into()).try_collect().await?;
    progress.finish_and_clear();
    Ok(shards.into_values().collect())
}

/// The cluster's own count, because an incremental backup does not see values expire. If the cluster
/// has none, this reads the whole backup.
async fn live_objects(job: &Job<'_>, shards: &[Vec<Layer>]) -> Option<u64> {
    if let Some(buckets) = job.cluster.bucket_list().await.ok().filter(|list| list.complete) {
        return Some(buckets.list.iter().map(|bucket| bucket.objects).sum());
    }
    let (now, mut objects) = (Clock::system().wall(), 0);
    for layers in shards {
        let mut reader = ShardReader::new(job.repository, layers);
        while let Some((_, record)) = reader.next_record().await.ok()? {
            objects += u64::from(!record.is_deleted(now));
        }
    }
    Some(objects)
}

/// Commits the backup. It locks again and rechecks the layers, in case the first lock expired and a
/// prune ran.
async fn commit(at: &Repository, snapshot: &Snapshot, output: Output) -> Result<u64, Failure> {
    at.locked(Access::Shared, output, async |lock| {
        let shards = stream::iter(&snapshot.shards).map(Ok);
        let checked = shards.try_for_each_concurrent(READS_MAX, |layers| async {
            let is_intact = at.intact(layers).await? == layers.len();
            let message = "files of this backup were deleted while it ran; run it again";
            is_intact.then_some(()).ok_or_else(|| Failure::new(exit::UNAVAILABLE, message))
        });
        checked.await?;
        at.save_snapshot(snapshot, lock).await
    })
    .await
}

/// Prints the result as text, and returns it as JSON.
fn describe(job: &Job<'_>, summary: &Summary, snapshot_bytes: u64) -> Result<Value, Failure> {
    let Summary { id, records, unreadable, .. } = summary;
    let (output, location, read) = (job.output, &job.repository.location, job.counts.read.get());
    let uploaded = summary.new_bytes + job.counts.other_bytes.get() + snapshot_bytes;
    if !output.is_json() {
        let (bytes, uploaded) = (human::bytes(summary.bytes), human::bytes(uploaded));
        output.line(format!("{records} records, {bytes}, in {location}"))?;
        output.line(format!("backup {id}: {read} records read, {uploaded} written"))?;
    }
    match summary.hints {
        Some(0) => {}
        Some(hints) => output.note(format!(
            "{hints} hints were undelivered; writes that exist only as hints are not included"
        )),
        None => output.note("a host did not respond; writes that only it has are not included"),
    }
    if *unreadable > 0 && summary.unreadable_keys.is_empty() {
        output.note(format!(
            "{unreadable} records could not be read at one of their nodes; run `atoll verify`"
        ));
    }
    if summary.partial {
        output.note("too few replicas responded: this backup is partial, and may lack data");
    }
    let unreachable = job.counts.unreachable.get();
    if unreachable > 0 {
        output.note(format!("{unreachable} of {} partitions were unreachable", job.partitions));
    }
    let mut document = json!(summary);
    document["directory"] = json!(location.to_string());
    document["records_read"] = json!(read);
    document["unreachable_partitions"] = json!(unreachable);
    document["uploaded_bytes"] = json!(uploaded);
    Ok(document)
}

impl Command {
    async fn run(&self, output: Output) -> Done {
        match self {
            Self::List(place) => list(place, output).await,
            Self::Verify(backup) => {
                backup.with(Purpose::Verify, output, async |it| it.verify(output).await).await
            }
            Self::Prune { place, prune } => {
                let repository = Repository::open(&place.location, &place.encryption).await?;
                let pruned = prune.run(&repository, output).await?;
                if output.is_json() {
                    output.document(&pruned)?;
                }
                Ok(exit::OK)
            }
        }
    }
}

async fn list(Place { location, encryption }: &Place, output: Output) -> Done {
    let (backups, failures) = match Source::of_first_format(location)? {
        Some(source) => (vec![source.summary], Vec::new()),
        None => Repository::open(location, encryption).await?.summaries().await?,
    };
    if output.is_json() {
        output.document(&json!({ "backups": backups }))?;
    } else {
        let mut rows = table(["ID", "COMPLETED", "RECORDS", "SIZE", "ADDED", "CLUSTER", "NOTE"]);
        for backup in &backups {
            let note = match backup.hints {
                _ if backup.is_from_future(SystemTime::now()) => "from the future",
                _ if backup.partial => "partial",
                _ if !backup.unreadable_keys.is_empty() => "unreadable keys",
                Some(0) => "",
                _ => "without hints",
            };
            rows.add_row([
                backup.id.clone(),
                seconds(&backup.ended_at),
                backup.records.to_string(),
                human::bytes(backup.bytes),
                human::bytes(backup.new_bytes),
                backup.cluster.to_string(),
                note.to_owned(),
            ]);
        }
        output.table(&rows)?;
    }
    failures.iter().for_each(|(_, failure)| output.failure(failure));
    Ok(if failures.is_empty() { exit::OK } else { exit::FAILURE })
}
