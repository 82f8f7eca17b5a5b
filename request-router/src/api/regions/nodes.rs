//! Passes the requests of another region on to the storage nodes that they concern.

use std::collections::BTreeMap;
use std::sync::Arc;

use dynamo_core::id::{ClusterId, NodeId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::operators::health::{HealthStatus, PartitionHealth};
use dynamo_core::operators::hosts::Availability;
use dynamo_core::regions::far::{self, RecordRefusal, Unservable};
use dynamo_core::regions::recovery::{horizon, overall_horizon, without_removed};
use dynamo_core::regions::sync::{SyncRequest, SyncState};
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::{Prefix, TreeDigest};
use dynamo_core::repair::messages::reap::{
    REAP_CHECK_PATH, REAP_PATH, ReapCheckRequest, ReapCheckResponse, ReapRequest, ReapResponse,
};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, TREE_DIGESTS_PATH, TREE_KEYS_PATH,
    TreeState,
};
use dynamo_core::repair::survey::spread::Spread;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::{
    PutsByKey, RecentPuts, ReplicaOp, ReplicaResult, encode_request,
};
use dynamo_core::versions::record::Record;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::http::error::{ErrorCode, Problem};

use crate::limits::{FAN_OUT_PARALLEL_MAX, WORKER_TIMEOUT};
use crate::merge::merge_at_quorum;
use crate::replicas::unreadable;
use crate::ring_view::RingView;
use crate::state::App;

/// The storage nodes of this cluster, under one ring.
pub(super) struct Nodes<'a> {
    pub(super) app: &'a App,
    pub(super) ring: Arc<RingView>,
    /// The region that asks.
    pub(super) caller: ClusterId,
}

fn bad(error: impl ToString) -> Problem {
    Problem::new(ErrorCode::BadRequest, error.to_string())
}

fn unservable(why: Unservable) -> Problem {
    match why {
        Unservable::NoHolder => Problem::new(ErrorCode::NotReady, why.to_string()),
        Unservable::LocalBucket | Unservable::WideSubtree => bad(why),
    }
}

fn no_quorum() -> Problem {
    Problem::new(ErrorCode::NotReady, "too few storage nodes respond")
}

fn refused(code: ErrorCode) -> ReplicaResult {
    ReplicaResult::Refused { code: code.as_str().to_owned() }
}

impl Nodes<'_> {
    fn is_up(&self) -> impl Fn(NodeId) -> bool {
        |node| self.app.balance.state(node) != PeerState::Down
    }

    /// Asks every node that may hold anything, and needs all answers.
    async fn ask_all<T: DeserializeOwned>(
        &self,
        path: &str,
        question: &impl Serialize,
    ) -> Result<Vec<(NodeId, T)>, Problem> {
        let nodes = self.ring.view.nodes().filter(|node| node.status.may_hold());
        let nodes: Vec<NodeId> = nodes.map(|node| node.id).collect();
        let ask = |node| async move {
            Ok((node, self.app.ask_bulk_for(&self.ring, node, Kind::Reap, path, question).await?))
        };
        stream::iter(nodes).map(ask).buffered(FAN_OUT_PARALLEL_MAX).try_collect().await
    }

    pub(super) async fn digests(
        &self,
        request: &DigestsRequest,
    ) -> Result<DigestsResponse, Problem> {
        let (view, prefixes) = (&self.ring.view, request.prefixes().map_err(bad)?);
        let mut of_node: BTreeMap<NodeId, (Vec<usize>, Vec<Prefix>)> = BTreeMap::new();
        for (place, prefix) in prefixes.iter().enumerate() {
            let node =
                far::subtree_holder(view, request.n, *prefix, self.is_up()).map_err(unservable)?;
            let (places, prefixes) = of_node.entry(node).or_default();
            places.push(place);
            prefixes.push(*prefix);
        }
        let (mut digests, mut state) = (vec![TreeDigest::EMPTY; prefixes.len()], TreeState::Built);
        for (node, (places, prefixes)) in of_node {
            let question = DigestsRequest::new(request.n, &prefixes);
            let answer: DigestsResponse = self
                .app
                .ask_bulk_for(&self.ring, node, Kind::Exchange, TREE_DIGESTS_PATH, &question)
                .await?;
            answer.check(places.len()).map_err(|error| unreadable(node, error))?;
            if answer.state == TreeState::Building {
                (digests, state) = (Vec::new(), answer.state);
                break;
            }
            places.into_iter().zip(answer.digests).for_each(|(place, sum)| digests[place] = sum);
        }
        let store = StoreId(view.cluster().0);
        Ok(DigestsResponse { ring: view.version(), classes: None, store, state, digests })
    }

    pub(super) async fn keys(&self, request: &KeysRequest) -> Result<KeysResponse, Problem> {
        let (leaves, mut after) = request.parse().map_err(bad)?;
        far::check_class(request.n).map_err(unservable)?;
        let holder = |at| far::holder(&self.ring.view, request.n.n(), at, self.is_up());
        let runs = far::runs(&leaves, after.as_ref(), holder);
        let mut keys = Vec::new();
        for (node, leaves) in runs.ok_or_else(|| unservable(Unservable::NoHolder))? {
            let question = KeysRequest::new(request.n, &leaves, after.take().as_ref());
            let answer: KeysResponse = self
                .app
                .ask_bulk_for(&self.ring, node, Kind::Exchange, TREE_KEYS_PATH, &question)
                .await?;
            let page = answer.parse().map_err(|error| unreadable(node, error))?;
            if let Some(next) = far::join_keys(&mut keys, page) {
                return Ok(KeysResponse::new(&keys, Some(&next)));
            }
        }
        Ok(KeysResponse::new(&keys, None))
    }

    /// Reads each record at one holder, and merges each at a quorum. `missed` is the horizon of
    /// the removals that the caller has missed.
    pub(super) async fn records(
        &self,
        operations: Vec<ReplicaOp>,
        work: Option<Kind>,
        missed: Option<WallMs>,
    ) -> Result<Vec<ReplicaResult>, Problem> {
        let (view, value_bytes) = (&self.ring.view, self.app.config.limits.value_bytes);
        let mut results = vec![refused(ErrorCode::Forbidden); operations.len()];
        let mut reads: BTreeMap<NodeId, (Vec<usize>, Vec<ReplicaOp>)> = BTreeMap::new();
        let (mut places, mut records, mut recent) = (Vec::new(), Vec::new(), PutsByKey::new());
        for (place, operation) in operations.into_iter().enumerate() {
            match operation {
                ReplicaOp::Read { object, unless, .. } => {
                    let node = match far::record_holder(view, &object, self.is_up()) {
                        Err(Unservable::LocalBucket) => continue,
                        node => node.map_err(unservable)?,
                    };
                    let (places, reads) = reads.entry(node).or_default();
                    places.push(place);
                    reads.push(ReplicaOp::Read { object, unless, token: false, put: None });
                }
                ReplicaOp::Merge { object, record, puts, .. } => {
                    match far::check_record(view, &object, &record, value_bytes) {
                        Err(RecordRefusal::LocalBucket) => {}
                        Err(RecordRefusal::TooLarge) => {
                            results[place] = refused(ErrorCode::Unprocessable)
                        }
                        Ok(()) => {
                            places.push(place);
                            recent.insert(object.clone(), RecentPuts(puts));
                            records.push((object, record));
                        }
                    }
                }
            }
        }
        if let Some(horizon) = missed {
            let here = self.read_at_quorum(&records).await?;
            for ((_, record), here) in records.iter_mut().zip(&here) {
                *record = without_removed(std::mem::take(record), here, horizon);
            }
        }
        let spreads = merge_at_quorum(self.app, &self.ring, records, recent, work).await;
        if missed.is_some() && spreads.contains(&Spread::Short) {
            return Err(no_quorum());
        }
        for (place, spread) in places.into_iter().zip(spreads) {
            results[place] = match spread {
                Spread::Short => refused(ErrorCode::QuorumUnavailable),
                Spread::Quorum | Spread::Everywhere => ReplicaResult::Merged,
            };
        }
        for (node, (places, reads)) in reads {
            let found = self.read(node, &reads).await?;
            places.into_iter().zip(found).for_each(|(place, result)| results[place] = result);
        }
        Ok(results)
    }

    async fn read(&self, node: NodeId, reads: &[ReplicaOp]) -> Result<Vec<ReplicaResult>, Problem> {
        let batch = encode_request(reads).map_err(bad)?;
        self.app.replica_batch(&self.ring, node, Some(Kind::Exchange), batch, reads.len()).await
    }

    /// For the key of each record, the join of all replicas that are up. These must be a quorum.
    async fn read_at_quorum(
        &self,
        records: &[(ObjectKey, Record)],
    ) -> Result<Vec<Record>, Problem> {
        let view = &self.ring.view;
        let sets: Vec<_> = records.iter().map(|(object, _)| view.replica_sets(object)).collect();
        let mut of_node: BTreeMap<NodeId, (Vec<usize>, Vec<ReplicaOp>)> = BTreeMap::new();
        for (place, ((object, _), sets)) in records.iter().zip(&sets).enumerate() {
            for node in sets.write_targets().into_iter().filter(|node| self.is_up()(*node)) {
                let (places, reads) = of_node.entry(node).or_default();
                places.push(place);
                reads.push(ReplicaOp::Read {
                    object: object.clone(),
                    unless: None,
                    token: false,
                    put: None,
                });
            }
        }
        let (mut joined, mut heard) =
            (vec![Record::default(); sets.len()], vec![Vec::new(); sets.len()]);
        for (node, (places, reads)) in of_node {
            for (place, result) in places.into_iter().zip(self.read(node, &reads).await?) {
                match result {
                    ReplicaResult::Record { record, .. } => {
                        joined[place] = joined[place].sync(&record)
                    }
                    ReplicaResult::Absent { holds: true } => {}
                    _ if result == refused(ErrorCode::PayloadTooLarge) => {
                        return Err(Problem::new(
                            ErrorCode::PayloadTooLarge,
                            "send fewer records at once",
                        ));
                    }
                    _ => continue,
                }
                heard[place].push(node);
            }
        }
        let has_quorums = sets
            .iter()
            .zip(&heard)
            .all(|(sets, heard)| far::has_majority(sets, |node| heard.contains(&node)));
        if has_quorums { Ok(joined) } else { Err(no_quorum()) }
    }

    pub(super) async fn sync(&self, request: SyncRequest) -> Result<SyncState, Problem> {
        if request.start {
            self.app.compare_regions(&self.ring, Some(self.caller)).await;
        }
        let survey = self.app.survey_regions(&self.ring, WORKER_TIMEOUT).await;
        let has_responded = |node| {
            let store = survey.stores.iter().find(|store| store.node == node);
            store.is_some_and(|store| store.report.is_some())
        };
        let health = PartitionHealth::of_cluster(&self.ring.view, |node| {
            Availability::of(has_responded(node))
        });
        if health.status() == HealthStatus::Unavailable {
            return Err(no_quorum());
        }
        let stores =
            survey.stores.iter().filter_map(|store| Some(&store.report.as_ref()?.recovery));
        Ok(SyncState {
            horizon: horizon(stores.clone(), self.caller),
            overall: overall_horizon(stores),
            is_partial: survey.is_partial(self.caller),
            is_fenced: survey.gaps().any(|gap| gap.is_fenced),
            omitted: survey.omitted(self.caller),
            is_sent: survey.is_sent(self.caller),
            sweeps: survey.sweeps(&self.ring.view),
        })
    }

    pub(super) async fn check(
        &self,
        request: &ReapCheckRequest,
    ) -> Result<ReapCheckResponse, Problem> {
        let objects = request.objects().map_err(bad)?;
        let answers = self.ask_all(REAP_CHECK_PATH, request).await?.into_iter().collect();
        far::presence(&self.ring.view, &objects, &answers)
            .ok_or_else(|| Problem::new(ErrorCode::NotReady, "the ring is changing"))
    }

    pub(super) async fn reap(&self, request: ReapRequest) -> Result<ReapResponse, Problem> {
        let spread_by = request.spread_by;
        let items = request.items().map_err(bad)?;
        far::check_removals(&self.ring.view, &items).map_err(unservable)?;
        let order = ReapRequest::new(self.ring.view.version(), &items).announcing(spread_by);
        let mut results = Vec::new();
        for (node, answer) in self.ask_all::<ReapResponse>(REAP_PATH, &order).await? {
            answer.check(items.len()).map_err(|error| unreadable(node, error))?;
            results.push(answer.results);
        }
        Ok(ReapResponse { results: far::reaped(items.len(), &results) })
    }
}
