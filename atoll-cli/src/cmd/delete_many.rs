//! Deleting all objects of a bucket, or all with a key prefix.

use atoll_client::{Bucket, Client, Error, Keys, Outcome};
use bytes::Bytes;
use serde_json::{Value, json};

use super::bucket::no_bucket;
use super::bucket_list::estimate;
use super::confirm::{Interrupt, can_ask, is_agreed};
use super::put::WriteArgs;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Failure, Flow, Output};
use crate::retry::{admitted_batch, next_key};
use crate::text::Key;

/// Objects of one batch. They are deleted while the next keys are listed.
const BATCH_MAX: usize = 500;

/// A request to delete many objects.
#[derive(Debug)]
pub(crate) struct DeleteMany {
    pub(crate) bucket: String,
    /// `None` for all objects.
    pub(crate) prefix: Option<String>,
    pub(crate) write: WriteArgs,
    pub(crate) yes: bool,
    pub(crate) dry_run: bool,
    /// True if the bucket's properties go too, once all objects are gone. A session bucket keeps them.
    pub(crate) with_props: bool,
}

impl DeleteMany {
    /// Deletes the objects. Asks for confirmation unless `yes` is set.
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let bucket = client.bucket(&self.bucket);
        let mut keys = bucket.keys();
        if let Some(prefix) = &self.prefix {
            keys = keys.prefix(prefix);
        }
        // Before the listing, which can miss a hint that is delivered while it runs.
        let warning = if self.with_props { hints_warning(client).await } else { None };
        let first = gather(&mut keys).await?;
        if let Some(warning) = &warning {
            output.note(format!("warning: {warning}"));
        }
        let is_empty = self.prefix.is_none() && first.is_empty();
        let ring = match self.with_props || is_empty {
            true => Some(client.cluster().ring().await?),
            false => None,
        };
        let has_props = ring.as_ref().is_some_and(|ring| ring.buckets.contains_key(&self.bucket));
        if is_empty && !has_props {
            let details = warning.map(|warning| json!({ "warnings": [warning] }));
            return Err(Failure { details, ..no_bucket(&self.bucket) });
        }
        let has_sessions = ring.is_some_and(|ring| ring.delete_wins.contains(&self.bucket));
        if has_sessions && self.with_props {
            output.note(format!(
                "{0} keeps its properties, so that no running request saves its session again; \
                 `atoll bucket reset {0}` removes them",
                self.bucket
            ));
        }
        let has_props = has_props && self.with_props && !has_sessions;
        self.check_permissions(client, !first.is_empty(), has_props).await?;
        if self.dry_run {
            return self.rehearse(first, keys, has_props, warning, output).await;
        }
        let estimate = match self.prefix {
            None if first.len() == BATCH_MAX => estimate(client, &self.bucket).await,
            _ => None,
        };
        if !self.yes && (has_props || !first.is_empty()) {
            self.confirm(first.len(), estimate, has_props)?;
        }
        let style = match estimate {
            Some(_) => "{bar:30} {pos} of about {len} deleted {elapsed}",
            None => "{spinner} {pos} deleted {elapsed}",
        };
        let progress = output.progress(estimate, style);
        let note = |deleted| progress.set_position(deleted);
        let mut counts = self.delete_all(client, &bucket, first, keys, note).await;
        progress.finish_and_clear();
        if has_props && counts.stopped.is_none() && counts.failed == 0 {
            match client.cluster().reset_bucket_props(&self.bucket).await {
                Ok(_) => counts.is_reset = true,
                Err(error) => counts.stop("the bucket keeps its properties", error),
            }
        }
        counts.report(&self, warning, output)
    }

    /// Fails unless the API key permits every step, so that the command does not stop half way.
    async fn check_permissions(
        &self,
        client: &Client,
        has_objects: bool,
        has_props: bool,
    ) -> Result<(), Failure> {
        // A key that may only list can still preview a delete of objects.
        if self.dry_run && !self.with_props {
            return Ok(());
        }
        let (cluster, bucket) = (client.cluster(), &self.bucket);
        let scopes = cluster.permissions(bucket).await?;
        for (is_needed, scope, what) in
            [(has_objects, "delete", "objects"), (has_props, "admin", "properties")]
        {
            if is_needed && !scopes.iter().any(|granted| granted == scope) {
                let message = format!(
                    "nothing was deleted: the API key needs the scope '{scope}' to delete the \
                     {what} of {bucket}"
                );
                return Err(Failure::new(exit::FAILURE, message));
            }
        }
        Ok(())
    }

    /// Fails unless the user agrees. `found` objects were listed so far.
    fn confirm(&self, found: usize, estimate: Option<u64>, has_props: bool) -> Result<(), Failure> {
        let count = match estimate {
            Some(estimate) => format!("about {estimate}"),
            None if found < BATCH_MAX => found.to_string(),
            None => format!("{found} or more"),
        };
        let (name, props) = (&self.bucket, and_props(has_props));
        let what = match &self.prefix {
            Some(prefix) => format!("the objects of {name} that begin with {prefix:?} ({count})"),
            None => format!("all objects of {name} ({count}){props}"),
        };
        if self.prefix.is_none() && !can_ask() {
            let message = format!("this would delete {what}: confirm with --yes, or see --dry-run");
            return Err(Failure::new(exit::USAGE, message));
        }
        if !is_agreed(&format!("delete {what}?"))? {
            return Err(Failure::new(exit::CONFLICT, "nothing was deleted"));
        }
        Ok(())
    }

    /// Prints the keys that would be deleted, and their number.
    async fn rehearse(
        &self,
        mut next: Vec<Bytes>,
        mut keys: Keys,
        has_props: bool,
        warning: Option<String>,
        output: Output,
    ) -> Done {
        let (mut flow, mut count) = (Flow::stdout(), 0);
        while !next.is_empty() {
            count += next.len() as u64;
            for key in next.into_iter().filter(|_| !output.is_json()) {
                if !flow.write(format!("{}\n", Key(key)).as_bytes())? {
                    return Ok(exit::OK);
                }
            }
            next = gather(&mut keys).await?;
        }
        flow.flush()?;
        let (bucket, prefix) = (&self.bucket, &self.prefix);
        if output.is_json() {
            let document = json!({ "bucket": bucket, "prefix": prefix, "would_delete": count });
            output.document(&with_warning(document, warning))?;
        }
        let objects = counted(count, "object");
        output.note(format!("would delete {objects} of {bucket}{}", and_props(has_props)));
        Ok(exit::OK)
    }

    /// Deletes `next` and the rest of `keys`, and reports the running count to `note`.
    async fn delete_all(
        &self,
        client: &Client,
        bucket: &Bucket,
        mut next: Vec<Bytes>,
        mut keys: Keys,
        note: impl Fn(u64),
    ) -> Counts {
        const EARLY: &str = "stopped before the last key";
        let interrupt = Interrupt::listen();
        let mut counts = Counts::default();
        while !next.is_empty() && counts.stopped.is_none() {
            let (deleted, gathered) =
                tokio::join!(delete(client, bucket, &next, &self.write), gather(&mut keys));
            counts.add(deleted);
            note(counts.deleted);
            match gathered {
                Ok(keys) if keys.is_empty() => break,
                _ if interrupt.came() => {
                    counts.stopped =
                        Some(Failure::new(exit::FAILURE, format!("{EARLY}: interrupted")));
                    counts.may_get_further = true;
                }
                Ok(keys) => next = keys,
                Err(error) => counts.stop(EARLY, error),
            }
        }
        counts
    }
}

/// Says why a listing that begins now may miss objects: it does not see writes that are only hints.
/// Hints are not counted by bucket, so those of any bucket cause the warning.
async fn hints_warning(client: &Client) -> Option<String> {
    // Unlike `/v1/hints`, these two need no `admin` scope.
    let cluster = client.cluster();
    let answers = tokio::try_join!(cluster.health(), cluster.hosts());
    let mut reasons = Vec::new();
    match answers {
        Ok((health, hosts)) => {
            if let Some(hints) = health.hints.filter(|hints| *hints > 0) {
                reasons.push(format!("the cluster has {}", counted(hints, "undelivered hint")));
            }
            let silent = hosts.nodes.iter().filter(|host| host.report.is_none());
            let names = silent.map(|host| host.name.as_str()).collect::<Vec<_>>().join(", ");
            if !names.is_empty() {
                reasons.push(format!("{names} did not respond and may have hints"));
            }
        }
        Err(error) => reasons.push(format!("cannot check for hints ({error})")),
    }
    (!reasons.is_empty()).then(|| {
        format!(
            "{}. Hints may bring objects of the bucket back: once all hosts are up, run `atoll \
             hints --wait`, and then delete the bucket again",
            reasons.join("; ")
        )
    })
}

fn with_warning(mut document: Value, warning: Option<String>) -> Value {
    if let Some(warning) = warning {
        document["warnings"] = json!([warning]);
    }
    document
}

fn and_props(has_props: bool) -> &'static str {
    if has_props { " and its properties" } else { "" }
}

/// The next keys. Fewer than [`BATCH_MAX`] only at the end.
async fn gather(keys: &mut Keys) -> Result<Vec<Bytes>, Error> {
    let mut gathered = Vec::new();
    while gathered.len() < BATCH_MAX {
        let Some(key) = next_key(keys).await? else { break };
        gathered.push(key);
    }
    Ok(gathered)
}

async fn delete(
    client: &Client,
    bucket: &Bucket,
    keys: &[Bytes],
    write: &WriteArgs,
) -> Vec<Result<(), Error>> {
    let batch = |indexes: Vec<usize>| async move {
        let deletes = indexes.into_iter().map(|at| write.apply(bucket.delete(&keys[at])));
        let batch = deletes.fold(client.batch(), |batch, delete| batch.add(delete));
        batch.await.into_iter().map(|answer| answer.map(drop)).collect()
    };
    admitted_batch((0..keys.len()).collect(), batch).await
}

#[derive(Debug, Default)]
struct Counts {
    deleted: u64,
    failed: u64,
    /// Failed deletes that may have been applied all the same.
    unknown: u64,
    first: Option<Error>,
    /// The reason why the command did not reach its end.
    stopped: Option<Failure>,
    /// True if the bucket's properties were removed.
    is_reset: bool,
    /// True if some failure may be gone in another run.
    may_get_further: bool,
}

impl Counts {
    fn add(&mut self, results: Vec<Result<(), Error>>) {
        for result in results {
            match result {
                Ok(()) => self.deleted += 1,
                Err(error) => {
                    self.failed += 1;
                    self.unknown += u64::from(error.outcome() == Outcome::Unknown);
                    self.may_get_further |= error.retryable();
                    self.first.get_or_insert(error);
                }
            }
        }
    }

    fn stop(&mut self, consequence: &str, error: Error) {
        self.may_get_further |= error.retryable();
        let failure = Failure::from(error);
        let message = format!("{consequence}: {}", failure.message);
        self.stopped = Some(Failure { message, ..failure });
    }

    fn report(self, wish: &DeleteMany, warning: Option<String>, output: Output) -> Done {
        let Self { deleted, failed, unknown, first, stopped, is_reset, may_get_further } = self;
        let DeleteMany { bucket, prefix, .. } = wish;
        if output.is_json() {
            let document = json!({
                "bucket": bucket,
                "prefix": prefix,
                "deleted": deleted,
                "failed": failed,
                "unknown": unknown,
            });
            output.document(&with_warning(document, warning))?;
        } else {
            let objects = counted(deleted, "object");
            output.line(format!("deleted {objects} of {bucket}{}", and_props(is_reset)))?;
        }
        let (mut parts, deletes) = (Vec::new(), counted(failed, "delete"));
        match (&first, unknown) {
            (None, _) => {}
            (Some(error), 0) => parts.push(format!("{deletes} failed: {error}")),
            (Some(error), _) => parts.push(format!(
                "{deletes} failed, {unknown} of which may have been applied: {error}"
            )),
        }
        if let Some(stopped) = &stopped {
            parts.push(stopped.message.clone());
        }
        let Some(failure) = stopped.or(first.map(Failure::from)) else { return Ok(exit::OK) };
        if may_get_further {
            parts.push("run it again to delete the rest".to_owned());
        }
        Err(Failure { message: parts.join("; "), ..failure })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::tests::refusal;

    #[test]
    fn another_run_is_advised_only_if_it_may_help() {
        for (status, is_advised) in [(403, false), (400, false), (503, true)] {
            let (bucket, prefix, write) = ("b".to_owned(), None, WriteArgs::default());
            let wish =
                DeleteMany { bucket, prefix, write, yes: true, dry_run: false, with_props: false };
            let mut counts = Counts::default();
            counts.add(vec![Err(refusal(status))]);
            let message = counts.report(&wish, None, Output::new(false)).unwrap_err().message;
            assert!(message.starts_with("1 delete failed"), "{message}");
            assert_eq!(message.contains("run it again"), is_advised, "{message}");
        }
    }
}
