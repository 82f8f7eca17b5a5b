//! The feed cursor. It is all the state of a consumer.
//!
//! ```text
//! token    = base64url( version u8 = 0x11 │ cluster u128 │ bucket │ stamp │ shard u8 u8 │ as_of │
//!                       count │ position… │ CRC32C )
//! position = node u64 │ run u64 │ head │ head − number
//! ```
//!
//! Fields without a type are varints, and `bucket` and `node` are hashes. The version differs from those
//! of listing cursors. It is unsigned, because a forged one harms only its own consumer.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::message::{Position, Shard};
use crate::binary::{DecodeError, Reader, Writer};
use crate::id::{ClusterId, NodeId};
use crate::key::Bucket;
use crate::limits::FEED_HOSTS_MAX;
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

const VERSION: u8 = 0x11;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    pub(super) cluster: ClusterId,
    pub(super) bucket: u64,
    pub(super) stamp: Hlc,
    pub(super) shard: Shard,
    pub(super) as_of: WallMs,
    pub(super) positions: BTreeMap<u64, Position>,
}

pub(super) fn bucket_hash(bucket: &Bucket) -> u64 {
    xxh3_64(bucket.as_str().as_bytes())
}

pub(super) fn node_hash(node: NodeId) -> u64 {
    xxh3_64(&node.0.to_be_bytes())
}

impl Cursor {
    pub fn encode(&self) -> String {
        let mut form = Writer::default();
        form.u8(VERSION);
        form.u128(self.cluster.0);
        form.varint(self.bucket);
        form.varint(self.stamp.0);
        form.raw(&[self.shard.index, self.shard.count]);
        form.varint(self.as_of.0);
        form.len(self.positions.len());
        for (node, position) in &self.positions {
            form.u64(*node);
            form.u64(position.run);
            form.varint(position.head);
            form.varint(position.head.saturating_sub(position.number));
        }
        form.raw(&crc32c::crc32c(form.as_slice()).to_be_bytes());
        URL_SAFE_NO_PAD.encode(form.finish())
    }

    pub fn decode(token: &[u8]) -> Result<Self, DecodeError> {
        let form = URL_SAFE_NO_PAD.decode(token).or(Err(DecodeError::Invalid("base64url")))?;
        let (form, checksum) = form.split_last_chunk().ok_or(DecodeError::Truncated)?;
        if crc32c::crc32c(form) != u32::from_be_bytes(*checksum) {
            return Err(DecodeError::Checksum);
        }
        let mut form = Reader::new(Bytes::copy_from_slice(form));
        match form.u8()? {
            VERSION => {}
            other => return Err(DecodeError::Version(other)),
        }
        let mut cursor = Self {
            cluster: ClusterId(form.u128()?),
            bucket: form.varint()?,
            stamp: Hlc(form.varint()?),
            shard: Shard::new(form.u8()?, form.u8()?).or(Err(DecodeError::Invalid("shard")))?,
            as_of: WallMs(form.varint()?),
            positions: BTreeMap::new(),
        };
        for _ in 0..form.count(FEED_HOSTS_MAX, "number of hosts")? {
            let (node, run, head) = (form.u64()?, form.u64()?, form.varint()?);
            let number =
                head.checked_sub(form.varint()?).ok_or(DecodeError::Invalid("position"))?;
            cursor.positions.insert(node, Position { run, head, number });
        }
        form.finish().map(|()| cursor)
    }
}
