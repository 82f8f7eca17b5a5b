//! The remembered puts that accompany a record in a [replica message](super::replica).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{ActorId, NodeId, PutId};
use crate::key::ObjectKey;
use crate::limits::FORWARDED_IDS_MAX;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::record::digest::RecordDigest;
use crate::versions::record::fingerprint::Fingerprint;
use crate::wire::frame::FrameError;

/// A remembered put: node, epoch and counter of its dot, and the exact fingerprint of its content
/// as 32 hexadecimal digits. Its stamp follows if it has one.
#[derive(Serialize, Deserialize)]
pub(super) struct AppliedDto(
    NodeId,
    u64,
    u64,
    RecordDigest,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<u64>,
);

impl From<AppliedPut> for AppliedDto {
    fn from(put: AppliedPut) -> Self {
        let Dot { actor, counter } = put.dot;
        let stamp = Some(put.stamp.0).filter(|stamp| *stamp != 0);
        Self(actor.node, actor.epoch, counter, RecordDigest(put.content.exact), stamp)
    }
}

impl AppliedDto {
    pub(super) fn read(self, alias: Option<RecordDigest>) -> Result<AppliedPut, FrameError> {
        let Self(node, epoch, counter, exact, stamp) = self;
        let stamp = Hlc(stamp.unwrap_or_default());
        if counter == 0 || !stamp.is_valid() {
            return Err(FrameError::Body);
        }
        let dot = Dot { actor: ActorId { node, epoch }, counter };
        let content = Fingerprint { exact: exact.0, canonical: alias.unwrap_or(exact).0 };
        Ok(AppliedPut { dot, content, stamp })
    }
}

/// Up to [`FORWARDED_IDS_MAX`] cached puts of one object. They accompany its record to another replica
/// or region, so that a retry is recognized there.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "RecentDto", try_from = "RecentDto")]
pub struct RecentPuts(pub Vec<(PutId, AppliedPut)>);

/// The [`RecentPuts`] of those records in a batch that have any.
pub type PutsByKey = BTreeMap<ObjectKey, RecentPuts>;

#[derive(Serialize, Deserialize)]
struct RecentDto(Vec<(PutId, AppliedDto, Option<RecordDigest>)>);

impl RecentPuts {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<RecentPuts> for RecentDto {
    fn from(RecentPuts(puts): RecentPuts) -> Self {
        Self(puts.into_iter().map(|(id, put)| (id, put.into(), alias_of(put))).collect())
    }
}

impl TryFrom<RecentDto> for RecentPuts {
    type Error = FrameError;

    fn try_from(RecentDto(all): RecentDto) -> Result<Self, FrameError> {
        let (puts, aliases): (_, Vec<_>) =
            all.into_iter().map(|(id, put, alias)| ((id, put), alias)).unzip();
        puts_from_wire(puts, &aliases).map(Self)
    }
}

/// The alias of a put, which has a field of its own beside [`AppliedDto`].
pub(super) fn alias_of(put: AppliedPut) -> Option<RecordDigest> {
    put.content.alias().map(RecordDigest)
}

pub(super) fn puts_from_wire(
    forwarded_ids: Vec<(PutId, AppliedDto)>,
    aliases: &[Option<RecordDigest>],
) -> Result<Vec<(PutId, AppliedPut)>, FrameError> {
    if forwarded_ids.len() > FORWARDED_IDS_MAX {
        return Err(FrameError::Body);
    }
    let aliases = aliases.iter().copied().chain(std::iter::repeat(None));
    let forwarded_ids = forwarded_ids.into_iter().zip(aliases);
    forwarded_ids.map(|((put, applied), alias)| Ok((put, applied.read(alias)?))).collect()
}
