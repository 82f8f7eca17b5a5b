//! Sends the outbox of this host's storage node, page by page.
//!
//! Invariant: a record is read after its row, and is read again for a retry. The data sent is
//! therefore never older than its row, or than one call.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::by_bucket::BucketSet;
use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{OUTBOX_PAGE_ROWS_MAX, OUTBOX_ROWS_MAX, REGION_RETRY};
use dynamo_core::regions::messages::{OutboxPage, OutboxRequest, Waiting};
use dynamo_core::regions::mismatch;
use dynamo_core::regions::outbox::{Lane, Row, messages};
use dynamo_core::regions::sending::{Page, Sorted};
use dynamo_core::repair::merkle::exchange::{MergeResponse, ReadResponse, RecordRead};
use dynamo_core::versions::messages::replica::PutsByKey;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Far, Region, Regions};
use crate::limits::FORGOTTEN_INTERVAL;
use crate::peers::call::CallError;
use crate::peers::stores::Stores;

impl Regions {
    pub(super) async fn send(&self, region: &Region, lane: Lane) {
        let stores = self.runner.stores.in_foreground();
        let mut next: Option<OutboxRequest> = None;
        loop {
            let linked = self.view.load().as_deref().and_then(|view| self.linked(view, region));
            let Some(cluster) = linked else {
                *region.progress.lock() = super::Progress::default();
                sleep(REGION_RETRY).await;
                continue;
            };
            let request = next.take().filter(|request| request.region == cluster);
            let request = request.unwrap_or_else(|| OutboxRequest::first(cluster, lane));
            let pause = match self.send_page(&stores, region, &request).await {
                Ok((request, pause)) => {
                    next = Some(request);
                    pause
                }
                Err(error) => {
                    tracing::debug!(region.name, %error, "the outbox cannot be read");
                    REGION_RETRY
                }
            };
            sleep(pause).await;
        }
    }

    /// Gets a page, and sends it. Returns the request for the next one, and the pause before it.
    async fn send_page(
        &self,
        stores: &Stores,
        region: &Region,
        request: &OutboxRequest,
    ) -> Result<(OutboxRequest, Duration), CallError> {
        let OutboxPage { rows, puts, next, read_at, waiting, has_gap } =
            stores.outbox(request).await?;
        {
            let mut progress = region.progress.lock();
            match request.lane {
                Lane::Fresh => {
                    progress.waiting = waiting;
                    // A full outbox has dropped rows. It may have shrunk by a page since.
                    let was_full = waiting + OUTBOX_PAGE_ROWS_MAX as u64 >= OUTBOX_ROWS_MAX;
                    progress.comparisons.requested += u64::from(was_full);
                    progress.oldest = rows.iter().map(|Waiting(_, row)| row.since).min();
                }
                Lane::Refused => progress.is_refusing = !rows.is_empty() || request.after.is_some(),
            }
        }
        let mut report =
            OutboxRequest { read_at, ..OutboxRequest::first(request.region, request.lane) };
        let Some(far) = region.far().filter(|far| far.cluster == request.region) else {
            return Ok((report, REGION_RETRY));
        };
        let is_empty = rows.is_empty();
        let view = self.view.load_full().ok_or(CallError::NoAddress)?;
        let hello = region.hello.load_full().ok_or(CallError::NoAddress)?;
        // During a recovery, one record without a quorum would fail its whole message.
        let omitted = if has_gap { mismatch::omitted(&view, &hello) } else { BucketSet::default() };
        let held_back = mismatch::held_back(&view, &hello).union(&omitted);
        let keyed =
            |(Waiting(object, _), puts): (&Waiting, _)| Some((object.try_into().ok()?, puts));
        let puts = Arc::new(rows.iter().zip(puts).filter_map(keyed).collect());
        let Sorted { wanted, dropped, hopeless } = Sorted::of(rows, &view, &held_back);
        report.sent = dropped;
        let missed = if has_gap && !is_empty { self.missed(far, &omitted).await? } else { None };
        let stores = &stores.having_missed(missed);
        let began = self.runner.clock.mono();
        let failure = self.deliver_all(stores, region, far, wanted, puts, &mut report).await?;
        let took = failure.is_none().then(|| self.runner.clock.mono().since(began));
        if request.lane == Lane::Fresh {
            region.progress.lock().failure = failure;
        }
        self.metrics.of(&region.name).refused.inc_by(hopeless.len() as u64);
        Ok(Page { bytes: request.bytes, is_empty, next, hopeless, took }.conclude(report))
    }

    /// Sends the records of `rows`, and adds the results to `report`. Returns the error if some got
    /// no response.
    async fn deliver_all(
        &self,
        stores: &Stores,
        region: &Region,
        far: Far,
        rows: Vec<Waiting>,
        puts: Arc<PutsByKey>,
        report: &mut OutboxRequest,
    ) -> Result<Option<String>, CallError> {
        let objects = rows.iter().map(|Waiting(object, _)| ObjectKey::try_from(object));
        let objects: Arc<[ObjectKey]> =
            objects.collect::<Result<_, _>>().map_err(CallError::bad)?;
        let mut batches = JoinSet::new();
        for all in messages(&rows.iter().map(|Waiting(_, row)| *row).collect::<Vec<Row>>()) {
            let (stores, objects, puts) = (stores.clone(), Arc::clone(&objects), Arc::clone(&puts));
            batches
                .spawn(async move { deliver(&stores, far.as_node(), &objects, &puts, all).await });
        }
        let (mut last_failure, metrics) = (None, self.metrics.of(&region.name));
        let mut link = region.link.subscribe();
        loop {
            // Calls over a link that drops packets end late, and the outbox is not counted meanwhile.
            let batch = tokio::select! {
                batch = batches.join_next() => batch,
                _ = link.wait_for(Result::is_err) => return Ok(Some("the link was down".to_owned())),
            };
            let Some(batch) = batch else { return Ok(last_failure) };
            let (answers, failure) = batch.map_err(CallError::bad)?;
            let now = self.runner.clock.wall();
            for (index, answer) in answers {
                let Some(row) = rows.get(index).cloned() else { continue };
                if answer == MergeResponse::Merged {
                    metrics.sent.inc();
                    metrics.delivery.observe(now.since(row.1.since).as_secs_f64());
                    report.sent.push(row);
                } else {
                    metrics.refused.inc();
                    report.refused.push(row);
                }
            }
            if let Some(error) = failure {
                tracing::debug!(region.name, %error, "records were not sent");
                metrics.failed.inc();
                region.doubted.notify_one();
                last_failure = Some(format!("sending records fails: {error}"));
            }
        }
    }

    /// Empties the outbox of regions that were forgotten.
    pub(super) async fn drop_forgotten(&self) {
        loop {
            let view = self.view.load_full();
            for link in view.iter().flat_map(|view| view.forgotten_links()) {
                for lane in [Lane::Refused, Lane::Fresh] {
                    if let Err(error) = self.drop_lane(link.cluster, lane).await {
                        tracing::debug!(link.name, %error, "the outbox cannot be emptied");
                    }
                }
            }
            sleep(FORGOTTEN_INTERVAL).await;
        }
    }

    async fn drop_lane(&self, region: ClusterId, lane: Lane) -> Result<(), CallError> {
        let mut request = OutboxRequest::first(region, lane);
        loop {
            let page = self.runner.stores.outbox(&request).await?;
            if page.rows.is_empty() {
                return Ok(());
            }
            (request.sent, request.read_at) = (page.rows, page.read_at);
        }
    }
}

/// Sends the records of some `objects`, in halves while they are too large for one message. Returns
/// the responses by index, and the failure that has ended it early.
async fn deliver(
    stores: &Stores,
    far: NodeId,
    objects: &[ObjectKey],
    puts: &PutsByKey,
    all: Range<usize>,
) -> (Vec<(usize, MergeResponse)>, Option<CallError>) {
    let (mut answers, mut left) = (Vec::new(), vec![all]);
    while let Some(part) = left.pop() {
        match deliver_at_once(stores, far, &objects[part.clone()], puts).await {
            Ok(of_part) => answers.extend(part.zip(of_part)),
            Err(error) if !error.is_too_large() => return (answers, Some(error)),
            Err(_) if part.len() == 1 => answers.push((part.start, MergeResponse::Refused)),
            Err(_) => {
                let middle = part.start + part.len() / 2;
                left.extend([middle..part.end, part.start..middle]);
            }
        }
    }
    (answers, None)
}

async fn deliver_at_once(
    stores: &Stores,
    far: NodeId,
    objects: &[ObjectKey],
    puts: &PutsByKey,
) -> Result<Vec<MergeResponse>, CallError> {
    let reads = objects.iter().map(|object| RecordRead { object: object.clone(), unless: None });
    let found = stores.read(stores.caller().me(), reads.collect()).await?;
    let (mut answers, mut places, mut records) = (Vec::new(), Vec::new(), Vec::new());
    for (place, (object, found)) in objects.iter().zip(found).enumerate() {
        // A record that is gone was removed in all regions, or has moved to a node that compares it.
        let is_gone = found == ReadResponse::Absent;
        answers.push(if is_gone { MergeResponse::Merged } else { MergeResponse::Refused });
        if let ReadResponse::Record(record, _) = found {
            places.push(place);
            records.push((object.clone(), record));
        }
    }
    if !records.is_empty() {
        let merged = stores.merge(far, records, puts).await?;
        places.into_iter().zip(merged).for_each(|(place, answer)| answers[place] = answer);
    }
    Ok(answers)
}
