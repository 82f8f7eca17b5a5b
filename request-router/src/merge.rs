//! Merges records into all their replicas, for a restore or for another region. The records are
//! grouped by node, and sent in batches to all nodes at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{EXCHANGE_BATCH_BYTES, REPLICA_BATCH_MAX};
use dynamo_core::operators::messages::operations::{MergedAt, MergedDocument};
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::survey::spread::Spread;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::ring::ReplicaSets;
use dynamo_core::versions::messages::replica::{
    PutsByKey, ReplicaOp, ReplicaResult, encode_request,
};
use dynamo_core::versions::record::Record;
use dynamo_core::wire::frame::FrameError;
use service_kit::http::error::ErrorCode;
use service_kit::telemetry::hosts::host_name;
use tokio::task::JoinSet;

use crate::ring_view::RingView;
use crate::state::App;

/// The result of merging records at one node.
struct MergeOutcome {
    node: NodeId,
    /// Indexes of the records that it merged.
    merged: BTreeSet<usize>,
    failed: u64,
    error: Option<String>,
}

/// Merges every record at the nodes that are responsible for it now. The result counts the records
/// that reached all replicas, a quorum, or fewer.
pub async fn merge_everywhere(
    app: &App,
    ring: &Arc<RingView>,
    records: Vec<(ObjectKey, Record)>,
) -> MergedDocument {
    let count = records.len();
    let (sets, calls) = begin(app, ring, records, PutsByKey::new(), Some(Kind::Backup), |_| true);
    let mut taken = calls.join_all().await;
    // No outbox has these records.
    app.compare_regions(ring, None).await;
    taken.sort_by_key(|taken| taken.node);
    let mut document = MergedDocument { records: count as u64, ..MergedDocument::default() };
    for spread in spreads(&sets, &taken) {
        match spread {
            Spread::Everywhere => document.everywhere += 1,
            Spread::Quorum => document.quorum += 1,
            Spread::Short => document.short += 1,
        }
    }
    document.nodes = taken
        .into_iter()
        .map(|taken| MergedAt {
            node: taken.node,
            name: ring.view.node(taken.node).map(|info| info.name.clone()),
            merged: taken.merged.len() as u64,
            failed: taken.failed,
            error: taken.error,
        })
        .collect();
    document
}

/// Merges every record at those of its nodes that are up. Returns as soon as a quorum has each; the
/// slower nodes go on. `work` is the kind of background work, if it is any.
pub async fn merge_at_quorum(
    app: &App,
    ring: &Arc<RingView>,
    records: Vec<(ObjectKey, Record)>,
    puts: PutsByKey,
    work: Option<Kind>,
) -> Vec<Spread> {
    let is_up = |node| app.balance.state(node) != PeerState::Down;
    let (sets, mut calls) = begin(app, ring, records, puts, work, is_up);
    let mut taken = Vec::new();
    while spreads(&sets, &taken).any(|spread| spread == Spread::Short)
        && let Some(outcome) = calls.join_next().await
    {
        taken.extend(outcome.ok());
    }
    calls.detach_all();
    spreads(&sets, &taken).collect()
}

/// Starts the merges at the nodes that are `wanted`. Also returns the replicas of each record.
fn begin(
    app: &App,
    ring: &Arc<RingView>,
    records: Vec<(ObjectKey, Record)>,
    puts: PutsByKey,
    work: Option<Kind>,
    wanted: impl Fn(NodeId) -> bool,
) -> (Vec<ReplicaSets>, JoinSet<MergeOutcome>) {
    let sets: Vec<ReplicaSets> =
        records.iter().map(|(object, _)| ring.view.replica_sets(object)).collect();
    let mut of_node: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
    for (place, sets) in sets.iter().enumerate() {
        for node in sets.write_targets() {
            of_node.entry(node).or_default().push(place);
        }
    }
    let shared = Arc::new((records, puts));
    let mut calls = JoinSet::new();
    for (node, places) in of_node.into_iter().filter(|(node, _)| wanted(*node)) {
        let (app, ring, shared) = (app.clone(), Arc::clone(ring), Arc::clone(&shared));
        calls.spawn(async move {
            let (records, puts) = &*shared;
            merge_at(&app, &ring, node, work, records, puts, places).await
        });
    }
    (sets, calls)
}

fn spreads(sets: &[ReplicaSets], taken: &[MergeOutcome]) -> impl Iterator<Item = Spread> {
    sets.iter().enumerate().map(move |(place, sets)| {
        Spread::of(sets, |node| taken.iter().any(|t| t.node == node && t.merged.contains(&place)))
    })
}

/// Merges the records with these indexes at one node, batch after batch. If a batch gets no
/// response, the rest is not tried: the caller repeats the page anyway.
async fn merge_at(
    app: &App,
    ring: &RingView,
    node: NodeId,
    work: Option<Kind>,
    records: &[(ObjectKey, Record)],
    puts: &PutsByKey,
    places: Vec<usize>,
) -> MergeOutcome {
    let mut taken = MergeOutcome { node, merged: BTreeSet::new(), failed: 0, error: None };
    let mut rest = places.as_slice();
    while !rest.is_empty() {
        let (body, length) = match encode_batch(records, puts, rest) {
            Ok(encoded) => encoded,
            Err(error) => {
                tracing::error!(host = host_name(node), %node, %error, "a record could not be encoded");
                taken.failed += rest.len() as u64;
                taken.error.get_or_insert_with(|| ErrorCode::Internal.as_str().to_owned());
                break;
            }
        };
        let (batch, later) = rest.split_at(length);
        match app.replica_batch(ring, node, work, body, length).await {
            Ok(results) => {
                for (place, result) in batch.iter().zip(results) {
                    match result {
                        ReplicaResult::Merged => {
                            taken.merged.insert(*place);
                        }
                        ReplicaResult::Refused { code } => {
                            taken.failed += 1;
                            taken.error.get_or_insert(code);
                        }
                        ReplicaResult::Record { .. }
                        | ReplicaResult::Same { .. }
                        | ReplicaResult::Absent { .. } => taken.failed += 1,
                    }
                }
            }
            Err(problem) => {
                taken.failed += rest.len() as u64;
                taken.error.get_or_insert_with(|| problem.code().as_str().to_owned());
                break;
            }
        }
        rest = later;
    }
    taken
}

/// Number of these records in the next batch: at least one.
fn batch_len(records: &[(ObjectKey, Record)], places: &[usize]) -> usize {
    let mut bytes = 0;
    let fits = places.iter().take(REPLICA_BATCH_MAX).take_while(|place| {
        bytes += records
            .get(**place)
            .map_or(0, |(object, record)| object.key().len() + record.payload_bytes());
        bytes <= EXCHANGE_BATCH_BYTES
    });
    fits.count().max(1)
}

/// The next batch as a message, and its number of records. It has fewer records if their metadata
/// is long.
fn encode_batch(
    records: &[(ObjectKey, Record)],
    puts: &PutsByKey,
    places: &[usize],
) -> Result<(Bytes, usize), FrameError> {
    let mut length = batch_len(records, places);
    loop {
        let batch = places.iter().take(length).filter_map(|place| records.get(*place));
        let ops: Vec<ReplicaOp> = batch
            .map(|(object, record)| ReplicaOp::copy(object.clone(), record.clone(), puts))
            .collect();
        match encode_request(&ops) {
            Ok(body) => return Ok((body, length)),
            Err(FrameError::HeaderTooLong) if length > 1 => length /= 2,
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::{ActorId, PutId};
    use dynamo_core::versions::clock::dot::Dot;
    use dynamo_core::versions::clock::dvv::Dvv;
    use dynamo_core::versions::clock::hlc::Hlc;
    use dynamo_core::versions::record::{Content, Sibling, Value};

    use super::*;

    fn records(count: usize, bytes: usize, meta: usize) -> Vec<(ObjectKey, Record)> {
        let value = Value {
            bytes: Bytes::from(vec![0; bytes]),
            content_type: Some("t".repeat(meta)),
            meta: Vec::new(),
            expires_at: None,
        };
        let dot = Dot { actor: ActorId { node: NodeId(1), epoch: 1 }, counter: 1 };
        let content = Content::Value(value);
        let sibling = Sibling {
            dot,
            put_id: PutId(1),
            stamp: Hlc::default(),
            content,
            generation: Default::default(),
            provenance: None,
        };
        let record = Record::new(Dvv::new(), [sibling]);
        let object = |index| ObjectKey::parse("b", &format!("{index}")).unwrap();
        (0..count).map(|index| (object(index), record.clone())).collect()
    }

    #[test]
    fn a_batch_has_room_for_one_record_and_for_no_more_than_a_message() {
        let cases = [
            (1, 10, 10, 1),
            (REPLICA_BATCH_MAX + 5, 10, 10, REPLICA_BATCH_MAX),
            (9, EXCHANGE_BATCH_BYTES / 4, 10, 3),
            (9, EXCHANGE_BATCH_BYTES + 1, 10, 1),
            (9, 10, dynamo_core::limits::FRAME_HEADER_BYTES_MAX / 5, 4),
        ];
        for (count, bytes, meta, expected) in cases {
            let records = records(count, bytes, meta);
            let places: Vec<usize> = (0..count).collect();
            let (_, length) = encode_batch(&records, &PutsByKey::new(), &places).unwrap();
            assert_eq!(length, expected, "{count} of {bytes} bytes, {meta} of metadata");
        }
        let monster = records(1, 1, dynamo_core::limits::FRAME_HEADER_BYTES_MAX);
        assert!(encode_batch(&monster, &PutsByKey::new(), &[0]).is_err());
    }
}
