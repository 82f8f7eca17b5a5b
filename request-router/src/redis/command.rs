//! Commands with checked arguments, and what each needs.

use bytes::Bytes;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::expiry::ExpiryRule;
use service_kit::auth::scope::Scope;

use super::glob::Pattern;
use super::sentinel::By;
use crate::metrics::OperationKind;

/// What a client asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Request {
    /// The session answers it, from its arguments.
    Local(Local),
    Data(Command),
}

/// A command about the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Local {
    Sentinel,
    Role,
    Subscribe(By),
    Unsubscribe(By),
    Hello,
    Auth,
    Select,
    Ping,
    Echo,
    Time,
    Quit,
    Info,
    Client,
    Multi,
    Exec,
    Discard,
    Unwatch,
}

/// A command about stored data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Command {
    Key(Bytes, Verb),
    MGet(Vec<Bytes>),
    Exists(Vec<Bytes>),
    Del(Vec<Bytes>),
    /// A transaction of deletes, with the keys of each.
    DelEach(Vec<Vec<Bytes>>),
    Rename {
        from: Bytes,
        to: Bytes,
    },
    Scan {
        cursor: u64,
        pattern: Pattern,
        of_type: Option<Bytes>,
    },
    Keys(Pattern),
    DbSize,
    FlushDb,
}

/// What a command does with its one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    Type,
    /// The time to live, in units of so many milliseconds.
    Ttl(u64),
    /// The expiry since 1970, in units of so many milliseconds.
    ExpireTime(u64),
    Length,
    /// The first and the last byte. Negative offsets count from the end.
    Range(i64, i64),
    Set {
        value: Bytes,
        expires_at: Option<WallMs>,
        /// True if `PERSIST` follows in a transaction, so the TTL of the bucket does not apply.
        persists: bool,
    },
    /// `SET NX`, or `SETNX` if the reply is a number.
    SetNew {
        value: Bytes,
        expires_at: Option<WallMs>,
        replies_number: bool,
    },
    /// `SET XX`.
    SetExisting {
        value: Bytes,
        expires_at: Option<WallMs>,
    },
    /// With `only_first`, a key that has an expiry keeps it.
    Expire {
        at: WallMs,
        is_relative: bool,
        only_first: bool,
    },
    Persist,
    GetEx {
        at: Option<WallMs>,
        is_relative: bool,
    },
    GetDel,
    ReadHash(HashRead),
    ReadSet(SetRead),
    /// With the expiry that a transaction gives the key.
    Add(Addition, Option<WallMs>),
    RemoveFields(Vec<Bytes>),
    RemoveMembers(Vec<Bytes>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HashRead {
    One(Bytes),
    Some(Vec<Bytes>),
    Has(Bytes),
    All,
    Length(Bytes),
    Scan { pattern: Pattern, values: bool },
    Names,
    Values,
    Count,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SetRead {
    Has(Bytes),
    HasEach(Vec<Bytes>),
    Scan(Pattern),
    All,
    Count,
}

/// A write that becomes a change, and creates its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Addition {
    /// Names and values in turn. `HSET` replies a number, `HMSET` does not.
    Fields {
        pairs: Vec<Bytes>,
        replies_number: bool,
    },
    Members(Vec<Bytes>),
    Increment(i64),
    FieldIncrement(Bytes, i64),
}

impl Command {
    /// The keys that it names; none if it is about the whole database.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let (keys, further) = match self {
            Self::Key(key, _) => (std::slice::from_ref(key), None),
            Self::MGet(keys) | Self::Exists(keys) | Self::Del(keys) => (keys.as_slice(), None),
            Self::Rename { from, to } => (std::slice::from_ref(from), Some(to)),
            Self::Scan { .. } | Self::Keys(_) | Self::DbSize | Self::FlushDb | Self::DelEach(_) => {
                (&[][..], None)
            }
        };
        let groups = if let Self::DelEach(groups) = self { groups.as_slice() } else { &[] };
        keys.iter().chain(further).chain(groups.iter().flatten())
    }

    pub(super) fn kind(&self) -> OperationKind {
        match self {
            Self::Del(_) | Self::DelEach(_) | Self::FlushDb | Self::Key(_, Verb::GetDel) => {
                OperationKind::Delete
            }
            Self::Key(_, Verb::Get | Verb::Type | Verb::Ttl(_))
            | Self::Key(_, Verb::ReadHash(_) | Verb::ReadSet(_))
            | Self::Key(_, Verb::ExpireTime(_) | Verb::Length | Verb::Range(..))
            | Self::DbSize
            | Self::MGet(_)
            | Self::Exists(_)
            | Self::Scan { .. }
            | Self::Keys(_) => OperationKind::Get,
            Self::Key(..) | Self::Rename { .. } => OperationKind::Put,
        }
    }

    /// The rule for the expiry of its writes. `RENAME` takes it from the key that it copies.
    pub(super) fn expiry_rule(&self) -> ExpiryRule {
        let Self::Key(_, verb) = self else { return ExpiryRule::Replace };
        match verb {
            Verb::Set { expires_at: Some(_), .. }
            | Verb::Set { persists: true, .. }
            | Verb::SetNew { expires_at: Some(_), .. }
            | Verb::SetExisting { expires_at: Some(_), .. }
            | Verb::Add(_, Some(_))
            | Verb::Expire { .. }
            | Verb::Persist
            | Verb::GetEx { .. } => ExpiryRule::Requested,
            Verb::Add(_, None) | Verb::RemoveFields(_) | Verb::RemoveMembers(_) => {
                ExpiryRule::OnlyDefault
            }
            _ => ExpiryRule::Replace,
        }
    }

    /// True if its client learns from it whether its keys exist.
    pub(super) fn observes(&self) -> bool {
        match self {
            Self::Key(_, Verb::GetEx { .. } | Verb::GetDel | Verb::SetNew { .. })
            | Self::MGet(_)
            | Self::Exists(_) => true,
            Self::Key(..) => self.kind() == OperationKind::Get,
            _ => false,
        }
    }

    /// The scopes that it needs. A write whose reply tells of stored values needs `read` too.
    pub(super) fn scopes(&self) -> &'static [Scope] {
        match (self, self.kind()) {
            (Self::Scan { of_type: Some(_), .. }, _) => &[Scope::List, Scope::Read],
            (Self::Scan { .. } | Self::Keys(_) | Self::DbSize, _) => &[Scope::List],
            (Self::FlushDb, _) => &[Scope::List, Scope::Delete],
            (Self::Key(_, Verb::GetDel), _) => &[Scope::Read, Scope::Delete],
            (Self::Rename { .. }, _) => &[Scope::Read, Scope::Write, Scope::Delete],
            (Self::Key(_, Verb::Set { .. } | Verb::Expire { .. } | Verb::Persist), _) => {
                &[Scope::Write]
            }
            (_, OperationKind::Get) => &[Scope::Read],
            (_, OperationKind::Put) => &[Scope::Read, Scope::Write],
            (_, OperationKind::Delete) => &[Scope::Delete],
        }
    }

    /// Why it is not atomic here as it is in Redis; `None` if nothing depends on that.
    pub(super) fn race(&self) -> Option<&'static str> {
        match self {
            Self::Key(_, Verb::Expire { only_first: true, .. }) => {
                Some("with NX two clients can both succeed")
            }
            Self::Key(_, Verb::Add(Addition::Increment(_) | Addition::FieldIncrement(..), _)) => {
                Some("two clients can get the same number, which breaks IDs, locks and limits")
            }
            Self::Rename { .. } => Some("it copies and then deletes, so both keys can exist"),
            _ => None,
        }
    }
}
