//! `atoll bucket`.

use atoll_client::{
    BucketDocument, BucketPatch, BucketProps, Client, Durability, Error, Quorum, Reconciliation,
    Regions, WriteQuorum,
};
use clap::{Args, Subcommand};
use dynamo_core::membership::buckets::feed_warning;
use dynamo_core::membership::buckets::quorums::{Steps, session_warning, strict_warning};
use dynamo_core::membership::links::Link;
use dynamo_core::operators::duration::parse_seconds;
use serde_json::json;

use super::confirm::{can_ask, is_agreed};
use super::delete_many::DeleteMany;
use super::put::WriteArgs;
use super::{bucket_list, bucket_wait};
use crate::exit;
use crate::output::{Done, Failure, Output, cell, table};

/// Properties of buckets: the values that requests use unless they set their own.
#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    /// List the buckets, with their properties and approximate sizes
    List,
    /// Show a bucket's properties
    Get {
        /// Bucket
        bucket: String,
    },
    /// Change some of a bucket's properties
    Set(Set),
    /// Show the default properties, or make buckets region-local by default
    Defaults {
        /// Cross-region replication for buckets with default properties: all, or none
        /// (region-local).
        #[arg(long, value_parser = regions)]
        regions: Option<Regions>,
        /// Do not ask for confirmation if such buckets have objects.
        #[arg(long, short)]
        yes: bool,
    },
    /// Reset a bucket to the default properties
    Reset {
        /// Bucket
        bucket: String,
        /// Proceed without a majority of the hosts. That can undo other changes of the bucket.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Delete a bucket: all its objects, then its properties
    ///
    /// A session bucket keeps its properties, so that no running request can save its session again.
    /// Hosts that are down apply the deletes when they recover. If interrupted, run it again.
    /// Objects written concurrently may remain. So may writes that are still hints: the command
    /// warns if there are any hints, or if a host does not respond.
    Delete {
        /// Bucket
        bucket: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
        /// Print the keys that would be deleted, and delete nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Waiting for the copies that another number of replicas makes or removes.
#[derive(Debug, Args)]
pub struct Wait {
    /// Wait until every object has as many replicas as the bucket's n, and former replicas have
    /// dropped their copies. After n is lowered, that takes over a minute.
    #[arg(long)]
    pub wait: bool,
    /// Maximum time to wait, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    pub timeout_s: u64,
}

impl Wait {
    /// Waits if that was asked for. `before` is the N that the bucket had.
    async fn after(
        &self,
        client: &Client,
        bucket: &BucketDocument,
        before: u8,
        output: Output,
    ) -> Done {
        print(bucket, output)?;
        if !self.wait {
            if bucket.props.n != before {
                output.note("replicas are moving: `atoll transfers --watch` follows them");
            }
            return Ok(exit::OK);
        }
        bucket_wait::wait(client, bucket, bucket.props.n < before, self.timeout_s, output).await
    }
}

/// Properties to change; the others stay as they are.
#[derive(Debug, Args)]
pub struct Set {
    /// Bucket
    pub bucket: String,
    /// Replication factor. Existing objects are adjusted in the background. If --pr and --pw are
    /// majorities, they stay majorities; if they then exceed the old n, the command waits for the move.
    #[arg(long)]
    pub n: Option<u8>,
    /// Read quorum: replica responses required for a get.
    #[arg(long)]
    pub r: Option<Quorum>,
    /// Write quorum: acknowledgements required for a put.
    #[arg(long)]
    pub w: Option<WriteQuorum>,
    /// Responses from primaries required for a get.
    #[arg(long)]
    pub pr: Option<u8>,
    /// Acknowledgements from primaries required for a put.
    #[arg(long)]
    pub pw: Option<u8>,
    /// Conflict resolution: siblings (the application merges) or lww (last write wins).
    #[arg(long, value_parser = reconciliation)]
    pub reconciliation: Option<Reconciliation>,
    /// For sessions: a delete wins over every write that has not seen it. Implies lww, and
    /// majorities for --pr and --pw.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub delete_wins: Option<bool>,
    /// Durability required before a write is acknowledged: fsync or buffered.
    #[arg(long)]
    pub durability: Option<Durability>,
    /// Time until a new value expires: seconds, or 5m, 12h, 7d; 0 for never.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    pub ttl_s: Option<u64>,
    /// For sessions: a touch that would extend the expiry by less than this, and less than a tenth of
    /// its TTL, writes nothing. Seconds, or 10m; 0 for off.
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub touch_interval_s: Option<u32>,
    /// Turn on the change feed: how far its consumers may lag, from 2m to 30d; 0 for off. After any
    /// change, they must start again.
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub feed_s: Option<u32>,
    /// Allow a "not found" response without confirmation by enough primaries: true or false.
    #[arg(long)]
    pub notfound_ok: Option<bool>,
    /// Cross-region replication: all, or none (region-local).
    #[arg(long, value_parser = regions)]
    pub regions: Option<Regions>,
    /// Proceed without a majority of the hosts. That can undo other changes of the bucket.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub wait: Wait,
}

fn reconciliation(text: &str) -> Result<Reconciliation, String> {
    match text {
        "siblings" => Ok(Reconciliation::Siblings),
        "lww" => Ok(Reconciliation::Lww),
        _ => Err("expected siblings or lww".to_owned()),
    }
}

fn interval(text: &str) -> Result<u32, String> {
    let seconds = parse_seconds(text).map_err(|error| error.to_string())?;
    u32::try_from(seconds).map_err(|_| "the time is too long".to_owned())
}

fn regions(text: &str) -> Result<Regions, String> {
    serde_json::from_value(json!(text)).map_err(|_| "expected all or none".to_owned())
}

impl Set {
    fn patch(&self) -> BucketPatch {
        BucketPatch {
            n: self.n,
            r: self.r,
            w: self.w,
            pr: self.pr,
            pw: self.pw,
            reconciliation: self.reconciliation,
            durability: self.durability,
            ttl_s: self.ttl_s,
            notfound_ok: self.notfound_ok,
            delete_wins: self.delete_wins,
            touch_interval_s: self.touch_interval_s,
            feed_s: self.feed_s,
            regions: self.regions,
        }
    }

    async fn run(&self, client: &Client, output: Output) -> Done {
        let known = client.cluster().bucket_props(&self.bucket).await?;
        let before = known.props;
        let steps = Steps::of(&self.patch(), &before, known.delete_wins);
        let mut bucket = self.send(client, &steps.first).await?;
        if steps.waits_for_move {
            let change = bucket_wait::LaterQuorums::announce(bucket, steps.quorums, output);
            change.await_move(client, self.wait.timeout_s, output).await?;
            bucket = self.send(client, &steps.quorums).await?;
        }
        add_strict_warning(&mut bucket, &before);
        match self.delete_wins {
            Some(true) if self.pr.is_none() && self.pw.is_none() => {
                bucket.warnings.extend(session_warning(&self.bucket, &bucket.props));
            }
            None => add_session_warning(&mut bucket, known.delete_wins),
            Some(_) => {}
        }
        let is_changed =
            bucket.props != before || self.delete_wins.is_some() || self.touch_interval_s.is_some();
        if is_changed || self.regions.is_some() {
            note_warnings(client, output).await;
        }
        let moving_from = if steps.waits_for_move { bucket.props.n } else { before.n };
        self.wait.after(client, &bucket, moving_from, output).await
    }

    async fn send(&self, client: &Client, patch: &BucketPatch) -> Result<BucketDocument, Failure> {
        let cluster = client.cluster();
        // The first call tries all endpoints, one of which may reach a majority.
        match cluster.patch_bucket(&self.bucket, patch, false).await {
            Err(error) if self.force && error.retryable() => {
                Ok(cluster.patch_bucket(&self.bucket, patch, true).await?)
            }
            other => other.map_err(unforced),
        }
    }
}

/// Names `--force` also if the last endpoint has failed before it could count the hosts.
fn unforced(error: Error) -> Failure {
    let lacks_advice = error.retryable() && error.code() != Some("quorum_unavailable");
    let mut failure = Failure::from(error);
    if lacks_advice {
        failure.message.push_str("; if most hosts are down, use a host that is up, and --force");
    }
    failure
}

impl BucketCommand {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let cluster = client.cluster();
        match self {
            Self::List => return bucket_list::run(client, output).await,
            Self::Defaults { regions, yes } => return defaults(client, regions, yes, output).await,
            Self::Get { bucket } => {
                print(&cluster.bucket_props(&bucket).await?, output)?;
            }
            Self::Set(set) => return set.run(client, output).await,
            Self::Delete { bucket, yes, dry_run } => {
                let (prefix, write) = (None, WriteArgs::default());
                let many = DeleteMany { bucket, prefix, write, yes, dry_run, with_props: true };
                return many.run(client, output).await;
            }
            Self::Reset { bucket, force, wait } => {
                let before = cluster.bucket_props(&bucket).await?;
                match cluster.reset_bucket_props(&bucket).await {
                    Err(error) if force && error.retryable() => {
                        cluster.force_bucket_reset(&bucket).await?;
                        output.note("warning: without a majority, this can undo other changes of the bucket");
                    }
                    other => other.map_err(unforced)?,
                }
                let mut bucket = cluster.bucket_props(&bucket).await?;
                bucket.warnings.extend(feed_warning(before.feed_s, bucket.feed_s));
                add_strict_warning(&mut bucket, &before.props);
                add_session_warning(&mut bucket, before.delete_wins);
                return wait.after(client, &bucket, before.props.n, output).await;
            }
        }
        Ok(exit::OK)
    }
}

/// The document lacks this warning if it comes from a request after the one that made the change.
fn add_strict_warning(bucket: &mut BucketDocument, before: &BucketProps) {
    if let Some(warning) = strict_warning(&bucket.bucket, before, &bucket.props)
        && !bucket.warnings.contains(&warning)
    {
        bucket.warnings.push(warning);
    }
}

fn add_session_warning(bucket: &mut BucketDocument, had_delete_wins: bool) {
    if had_delete_wins && !bucket.delete_wins {
        bucket.warnings.push(format!(
            "{0} is no session bucket any more, so a late save can undo a logout; to make it one \
             again, run: atoll bucket set {0} --delete-wins",
            bucket.bucket
        ));
    }
}

/// Says which other regions get a change of properties.
async fn note_warnings(client: &Client, output: Output) {
    let links = client.cluster().ring().await.map(|ring| ring.links).unwrap_or_default();
    for Link { name, .. } in links.iter().filter(|link| !link.forgotten) {
        output.note(format!(
            "the change is being sent to {name}; `atoll region list` shows conflicts"
        ));
    }
}

async fn defaults(client: &Client, regions: Option<Regions>, yes: bool, output: Output) -> Done {
    let cluster = client.cluster();
    let ring = cluster.ring().await?;
    let before = if ring.local_by_default { Regions::None } else { Regions::All };
    if let Some(regions) = regions {
        let buckets = cluster.bucket_list().await?;
        let affected = buckets.list.iter().filter(|of| !of.own).map(|of| of.bucket.as_str());
        let affected: Vec<_> =
            affected.chain((!buckets.complete).then_some("uncounted ones")).collect();
        if regions != before && !yes && !affected.is_empty() {
            let effect = if regions.is_all() { "starts" } else { "stops" };
            let what =
                format!("this {effect} the replication of these buckets: {}", affected.join(", "));
            if !can_ask() || !is_agreed(&format!("{what}. Continue?"))? {
                return Err(Failure::new(exit::CONFLICT, what + "; confirm it with --yes"));
            }
        }
        cluster.set_default_regions(regions).await?;
        note_warnings(client, output).await;
    }
    let document = BucketDocument {
        bucket: "*".to_owned(),
        own: false,
        props: ring.defaults,
        regions: regions.unwrap_or(before),
        delete_wins: false,
        touch_interval_s: None,
        feed_s: None,
        warnings: Vec::new(),
    };
    print(&document, output).map(|()| exit::OK)
}

/// The failure for a bucket without objects and without properties.
pub(crate) fn no_bucket(name: &str) -> Failure {
    let message = format!("there is no bucket {name}: `atoll bucket list` shows the buckets");
    Failure::new(exit::NOT_FOUND, message)
}

fn print(document: &BucketDocument, output: Output) -> Result<(), Failure> {
    if output.is_json() {
        output.document(document)?;
        return Ok(());
    }
    let origin = if document.own { "custom properties" } else { "the cluster's defaults" };
    output.line(format!("{}: {origin}", document.bucket))?;
    let mut rows = table(vec!["PROPERTY", "VALUE"]);
    if let serde_json::Value::Object(fields) = json!(document.props) {
        for (name, value) in fields {
            rows.add_row(vec![name, cell(&value)]);
        }
    }
    if document.delete_wins {
        rows.add_row(vec!["delete_wins", "true"]);
    }
    if let Some(seconds) = document.touch_interval_s {
        rows.add_row(vec!["touch_interval_s", &seconds.to_string()]);
    }
    if let Some(seconds) = document.feed_s {
        rows.add_row(vec!["feed_s", &seconds.to_string()]);
    }
    rows.add_row(vec!["regions", if document.regions.is_all() { "all" } else { "none" }]);
    output.table(&rows)?;
    for warning in &document.warnings {
        output.note(format!("warning: {warning}"));
    }
    Ok(())
}
