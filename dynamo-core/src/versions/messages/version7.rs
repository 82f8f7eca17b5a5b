//! Rust clients before 0.10.0, with the `atoll` commands that are built on them.
//!
//! Their direct reads, backups and rollbacks decode whole records. They would accept a record of
//! cluster version 8 and misread it: with another entity tag, or with a CRDT as a plain value. So they
//! are refused. Their `User-Agent` tells them apart, because a router of 0.9.0 accepts no new header.

use crate::versions::record::Record;

/// The first release that reads the records of version 8.
const FIRST_READER: (u32, u32) = (0, 10);

/// A client cannot read the records that it has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "these records have the formats of cluster version 8; upgrade the atoll command or the Rust \
     client to 0.10.0 or later"
)]
pub struct OlderReader;

/// Checks that the sender of `user_agent` may be given `records`.
pub fn check_reader<'r>(
    user_agent: &[u8],
    records: impl IntoIterator<Item = &'r Record>,
) -> Result<(), OlderReader> {
    let is_older = release_of(user_agent).is_some_and(|release| release < FIRST_READER);
    if is_older && records.into_iter().any(Record::needs_version8) {
        Err(OlderReader)
    } else {
        Ok(())
    }
}

fn release_of(user_agent: &[u8]) -> Option<(u32, u32)> {
    let release = std::str::from_utf8(user_agent.strip_prefix(b"atoll-client/")?).ok()?;
    let mut numbers = release.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
