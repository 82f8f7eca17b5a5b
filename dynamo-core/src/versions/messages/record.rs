//! Records in messages: metadata as JSON, values raw in the frame's body. Clocks name their nodes
//! by index into a table, as on disk.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{ActorId, NodeId, PutId};
use crate::limits::CLOCK_ENTRIES_MAX;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::{Dvv, Run};
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::record::provenance::Provenance;
use crate::versions::record::{Content, Record, Sibling, Value};
use crate::wire::frame::{FrameError, Parts};

/// A clock: nodes, then `[node index, epoch, counter, updated_at]` for the version vector (`v`)
/// and `[node index, epoch, first, last, updated_at]` for runs of loose dots (`d`).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClockDto {
    /// The nodes that the entries name.
    pub n: Vec<NodeId>,
    /// The version vector.
    pub v: Vec<(usize, u64, u64, WallMs)>,
    /// Loose dots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub d: Vec<(usize, u64, u64, u64, WallMs)>,
}

/// One sibling without its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiblingDto {
    /// `[node index, epoch, counter]`.
    pub dot: (usize, u64, u64),
    /// The client put behind it.
    pub put: PutId,
    /// Time at which it was accepted.
    pub stamp: Hlc,
    #[serde(default, skip_serializing_if = "Generation::is_first")]
    pub generation: Generation,
    /// Absent if it was written before cluster version 8.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<Provenance>,
    /// The writes that a tombstone with a provenance has observed.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub observed: Option<Box<ClockDto>>,
    /// The dot of the put that a touch with a provenance has copied.
    #[serde(rename = "c", default, skip_serializing_if = "Option::is_none")]
    pub copied: Option<(usize, u64, u64)>,
    /// True if it is in the record's reserve.
    #[serde(rename = "r", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_reserve: bool,
    /// Bytes of the value in the frame's body; absent for a tombstone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub len: Option<usize>,
    /// Stored content type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// User metadata.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub meta: Vec<(String, String)>,
    /// Absolute expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<WallMs>,
}

/// A record without the bytes of its values.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RecordDto {
    /// Its clock; the siblings' dots use the same node table.
    pub clock: ClockDto,
    /// Its siblings in dot order, and then its reserve.
    pub siblings: Vec<SiblingDto>,
    /// The end of its lifespan.
    #[serde(rename = "l", default, skip_serializing_if = "Option::is_none")]
    pub lifespan: Option<WallMs>,
}

/// Splits a record into metadata and the values that go into the frame's body, in order.
pub fn record_to_wire(record: &Record) -> (RecordDto, Vec<Bytes>) {
    let mut nodes = Nodes::default();
    let mut clock = clock_entries(record.clock(), &mut nodes);
    let mut values = Vec::with_capacity(record.sibling_count());
    let siblings = record
        .versions()
        .enumerate()
        .map(|(index, sibling)| {
            let actor = sibling.dot.actor;
            let mut dto = SiblingDto {
                dot: (nodes.index(actor.node), actor.epoch, sibling.dot.counter),
                put: sibling.put_id,
                stamp: sibling.stamp,
                generation: sibling.generation,
                provenance: sibling.provenance.clone(),
                observed: sibling.observed().map(|clock| Box::new(clock_to_wire(clock))),
                copied: sibling
                    .copied()
                    .map(|it| (nodes.index(it.actor.node), it.actor.epoch, it.counter)),
                is_in_reserve: index >= record.sibling_count(),
                len: None,
                content_type: None,
                meta: Vec::new(),
                expires_at: None,
            };
            if let Content::Value(value) = &sibling.content {
                dto.len = Some(value.bytes.len());
                dto.content_type.clone_from(&value.content_type);
                dto.meta.clone_from(&value.meta);
                dto.expires_at = value.expires_at;
                values.push(value.bytes.clone());
            }
            dto
        })
        .collect();
    clock.n = nodes.0;
    (RecordDto { clock, siblings, lifespan: record.lifespan() }, values)
}

/// Puts a record together from its metadata and the values at the front of `parts`.
///
/// Returns [`FrameError::Body`] if the metadata is inconsistent or beyond its limits, or the bytes
/// do not match it.
pub fn record_from_wire(dto: RecordDto, parts: &mut Parts) -> Result<Record, FrameError> {
    let clock = clock_from_wire(&dto.clock)?;
    let mut siblings = Vec::with_capacity(dto.siblings.len());
    let mut reserve = Vec::new();
    for sibling in dto.siblings {
        let dot_of = |(node, epoch, counter)| dot(&dto.clock.n, node, epoch, counter);
        let copied = sibling.copied.map(dot_of).transpose()?;
        let dot = dot_of(sibling.dot)?;
        if !clock.covers(&dot) {
            return Err(FrameError::Body);
        }
        let content = match sibling.len {
            None => Content::Tombstone,
            Some(length) => {
                let value = Value {
                    bytes: parts.take(length)?,
                    content_type: sibling.content_type,
                    meta: sibling.meta,
                    expires_at: sibling.expires_at,
                };
                if !value.is_within_limits() {
                    return Err(FrameError::Body);
                }
                Content::Value(value)
            }
        };
        let SiblingDto { put: put_id, stamp, generation, is_in_reserve, .. } = sibling;
        let observed = sibling.observed.as_deref().map(clock_from_wire).transpose()?.map(Arc::new);
        let provenance = sibling.provenance.map(|known| Provenance { observed, copied, ..known });
        let version = Sibling { dot, put_id, stamp, generation, provenance, content };
        if is_in_reserve { reserve.push(version) } else { siblings.push(version) }
    }
    let record = Record::of_parts(clock, siblings, reserve).ok_or(FrameError::Body)?;
    Ok(record.with_lifespan(dto.lifespan))
}

/// The message form of a clock alone.
pub fn clock_to_wire(clock: &Dvv) -> ClockDto {
    let mut nodes = Nodes::default();
    let mut dto = clock_entries(clock, &mut nodes);
    dto.n = nodes.0;
    dto
}

/// Reads the message form of a clock.
///
/// Returns [`FrameError::Body`] for entries that name no node, zero counters and clocks that are
/// too long.
pub fn clock_from_wire(dto: &ClockDto) -> Result<Dvv, FrameError> {
    if dto.v.len().saturating_add(dto.d.len()) > CLOCK_ENTRIES_MAX {
        return Err(FrameError::Body);
    }
    let mut clock = Dvv::new();
    for (node, epoch, counter, at) in &dto.v {
        let dot = dot(&dto.n, *node, *epoch, *counter)?;
        clock.insert_up_to(dot.actor, dot.counter, *at);
    }
    for (node, epoch, first, last, at) in &dto.d {
        let Dot { actor, counter: first } = dot(&dto.n, *node, *epoch, *first)?;
        if first > *last {
            return Err(FrameError::Body);
        }
        clock.insert_run(Run { actor, first, last: *last, at: *at });
    }
    Ok(clock)
}

/// The node table under construction.
#[derive(Default)]
struct Nodes(Vec<NodeId>);

impl Nodes {
    fn index(&mut self, node: NodeId) -> usize {
        self.0.iter().position(|known| *known == node).unwrap_or_else(|| {
            self.0.push(node);
            self.0.len() - 1
        })
    }
}

fn clock_entries(clock: &Dvv, nodes: &mut Nodes) -> ClockDto {
    let mut v = Vec::new();
    for (actor, entry) in clock.vector() {
        v.push((nodes.index(actor.node), actor.epoch, entry.counter, entry.at));
    }
    let mut d = Vec::new();
    for run in clock.loose() {
        d.push((nodes.index(run.actor.node), run.actor.epoch, run.first, run.last, run.at));
    }
    ClockDto { n: Vec::new(), v, d }
}

fn dot(nodes: &[NodeId], index: usize, epoch: u64, counter: u64) -> Result<Dot, FrameError> {
    let node = *nodes.get(index).ok_or(FrameError::Body)?;
    if counter == 0 {
        return Err(FrameError::Body);
    }
    Ok(Dot { actor: ActorId { node, epoch }, counter })
}
