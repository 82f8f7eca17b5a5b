//! A get that waits until there is something that its client has not seen.
//!
//! It reads from a quorum and compares ([`dynamo_core::versions::client_view::news`]). If there is
//! nothing new, it waits until this node commits a change of the key or a version expires, and
//! reads again. The change may come from a client, a hint or a repair. So a wait that ends without
//! a response loses nothing: the next one begins with a read.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::limits::TIMEOUT_MS_DEFAULT;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::client_view::news::{KnownVersions, NextStep, next_expiry, next_step};
use dynamo_core::versions::crdt::printing::Style;
use dynamo_core::versions::messages::coordinate::{Evidence, GetMessage, VersionsView};
use dynamo_core::versions::messages::watch::{WATCH_ANSWER_MS, WatchMessage, WatchResponse};
use service_kit::http::error::{ErrorCode, Problem};
use tokio::sync::futures::Notified;

use super::get::{evidence, gather, needs_of, read_for_client, shown};
use super::refusal::{context_problem, get_problem, not_owner};
use super::request::Request;
use crate::metrics::WatchMetrics;
use crate::node::Node;
use dynamo_core::requests::write::ReadNeeds;

/// Time after which a waiting request checks if this node still gets the writes of its key. After a
/// change of the ring, the client learns of further changes that much later.
const OWNER_CHECK: Duration = Duration::from_secs(5);

/// Time after which all replicas are asked again, if one that may know more did not respond.
const ASK_AGAIN: Duration = Duration::from_secs(5);

/// The response with its values.
type Answer = (WatchResponse, Vec<Bytes>);

/// The result of a read.
enum Read {
    /// There is something new.
    News(Box<Answer>),
    /// There is nothing new, at least until the next expiry.
    Nothing { evidence: Evidence, expiry: Option<WallMs> },
    /// The client has seen writes that the responding replicas lack, and one replica is down.
    Unconfirmed(Problem),
}

/// Handles a get that waits, until shortly before `deadline`.
///
/// After `not_owner` or `not_ready`, another node can serve the request.
pub async fn watch(
    node: &Arc<Node>,
    message: WatchMessage,
    deadline: Option<Mono>,
) -> Result<Answer, Problem> {
    let WatchMessage { get, context, etags } = message;
    let request = fresh_request(node, &get, deadline)?;
    let context = context
        .map(|header| {
            node.vault.contexts().decode(&request.object, &header).map_err(context_problem)
        })
        .transpose()?;
    let seen = KnownVersions { context, etags };
    let deadline = deadline.unwrap_or(request.deadline);
    let left = node.clock.remaining(deadline);
    let answer_time = Duration::from_millis(WATCH_ANSWER_MS);
    let end = node.clock.mono().plus(left.saturating_sub(answer_time));
    let watch = node.store.watchers().watch(request.object.position());
    drop(request);
    let metrics = &node.metrics.watch;
    let _waiting = Waiting::begin(metrics);
    let mut is_woken = false;
    loop {
        let changed = watch.changed();
        if node.store.watchers().is_closed() {
            return Err(Problem::new(ErrorCode::NotReady, "this node is stopping"));
        }
        // Boxed because the wait is long, and the room for a read would be held all the time.
        let read = Box::pin(read(node, &get, &seen, deadline)).await?;
        if is_woken {
            let is_news = matches!(read, Read::News(_));
            if is_news { metrics.news.inc() } else { metrics.nothing.inc() }
        }
        let (at_end, due) = match read {
            Read::News(answer) => return Ok(*answer),
            Read::Nothing { evidence, expiry } => (Ok(evidence), expiry),
            Read::Unconfirmed(problem) => (Err(problem), Some(node.clock.wall().plus(ASK_AGAIN))),
        };
        is_woken = wait(node, &get, changed, due, end).await?;
        if !is_woken {
            let versions = VersionsView::default();
            return Ok((WatchResponse { news: false, versions, evidence: at_end? }, Vec::new()));
        }
    }
}

/// Waits for a change, or until the next read is `due`. False if the time is over first.
async fn wait(
    node: &Node,
    get: &GetMessage,
    changed: Notified<'_>,
    due: Option<WallMs>,
    end: Mono,
) -> Result<bool, Problem> {
    let mut changed = pin!(changed);
    // Recomputed each time, because the wall clock may be adjusted.
    let until_due = || {
        let left = |due: WallMs| Duration::from_millis(due.0.saturating_sub(node.clock.wall().0));
        due.map_or(Duration::MAX, left)
    };
    loop {
        let pause = node.clock.remaining(end).min(until_due()).min(OWNER_CHECK);
        match tokio::time::timeout(pause, changed.as_mut()).await {
            Ok(()) => return Ok(true),
            Err(_) if node.clock.remaining(end).is_zero() => return Ok(false),
            Err(_) if until_due().is_zero() => return Ok(true),
            Err(_) => drop(fresh_request(node, get, Some(end))?),
        }
    }
}

/// Reads the object from its replicas and compares it with what the client has seen.
async fn read(
    node: &Arc<Node>,
    get: &GetMessage,
    seen: &KnownVersions,
    deadline: Mono,
) -> Result<Read, Problem> {
    let usual = node.clock.deadline(Duration::from_millis(TIMEOUT_MS_DEFAULT));
    let request = Arc::new(fresh_request(node, get, Some(deadline.min(usual)))?);
    let needs = needs_of(&request, get)?;
    let mut runner = node.runner(Arc::clone(&request.group));
    let mut found = runner.run(read_for_client(node, &request, needs)).await?;
    let now = node.clock.wall();
    let mut step = next_step(seen, &found.record, now);
    if step == NextStep::AskAll {
        // A small cluster has fewer owners than N.
        let owners = u8::try_from(request.replicas.owners.len()).unwrap_or(request.props.n);
        let all = ReadNeeds { r: owners, pr: owners, ..needs };
        found = match runner.run(gather(node, &request, all)).await {
            Ok(found) => found,
            Err(failure) => return Ok(Read::Unconfirmed(get_problem(&failure))),
        };
        step = next_step(seen, &found.record, now);
    }
    if step == NextStep::Wait {
        let expiry = next_expiry(&found.record, now);
        return Ok(Read::Nothing { evidence: evidence(node, &request, &found), expiry });
    }
    let (answer, mut values) = shown(node, &request, &found, get.values, Style::default())?;
    let (mut versions, evidence) = (answer.versions, answer.evidence);
    get.fit(&mut versions, &mut values);
    Ok(Read::News(Box::new((WatchResponse { news: true, versions, evidence }, values))))
}

/// The read under the ring in use. Refused if this node does not get all writes of the key.
fn fresh_request(
    node: &Node,
    get: &GetMessage,
    deadline: Option<Mono>,
) -> Result<Request, Problem> {
    let request = Request::new(node, Arc::default(), &get.bucket, get.key.clone(), deadline, None)?;
    let replicas = &request.replicas;
    if replicas.owners.contains(&node.me) || replicas.holders.contains(&node.me) {
        Ok(request)
    } else {
        Err(not_owner(&request))
    }
}

/// Counts a request as waiting until it is dropped.
struct Waiting<'a>(&'a WatchMetrics);

impl<'a> Waiting<'a> {
    fn begin(metrics: &'a WatchMetrics) -> Self {
        metrics.waiting.inc();
        Self(metrics)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.dec();
    }
}
