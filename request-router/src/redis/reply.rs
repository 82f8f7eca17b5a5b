//! Replies, and their bytes in both versions of the protocol.

use std::io::Write;

use bytes::Bytes;
use dynamo_core::time::WallMs;

/// The version of the protocol that a connection has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    Resp2,
    Resp3,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reply {
    Status(&'static str),
    /// Its first word is its kind.
    Error(String),
    Number(i64),
    Bulk(Bytes),
    Nil,
    /// Text for people.
    Text(String),
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    /// Names and values in turn.
    Map(Vec<Reply>),
    /// A message of a subscription.
    Push(Vec<Reply>),
    /// Replies that follow each other without a header.
    Several(Vec<Reply>),
}

impl Reply {
    pub(super) const OK: Self = Self::Status("OK");

    pub(super) fn count(count: usize) -> Self {
        Self::Number(i64::try_from(count).unwrap_or(i64::MAX))
    }

    pub(super) fn flag(is_so: bool) -> Self {
        Self::Number(is_so.into())
    }

    pub(super) fn optional(bytes: Option<Bytes>) -> Self {
        bytes.map_or(Self::Nil, Self::Bulk)
    }

    /// The reply to `TIME`: seconds and microseconds.
    pub(super) fn time(now: WallMs) -> Self {
        let parts = [now.0 / 1000, now.0 % 1000 * 1000];
        Self::Array(parts.map(|part| Self::Bulk(part.to_string().into())).into())
    }

    /// A page of `SCAN`, `HSCAN` or `SSCAN`. The last one has the cursor 0.
    pub(super) fn page(cursor: u64, items: Self) -> Self {
        Self::Array(vec![Self::Bulk(cursor.to_string().into()), items])
    }

    /// The memory that it takes.
    pub(super) fn size(&self) -> usize {
        let content = match self {
            Self::Status(_) | Self::Number(_) | Self::Nil => 0,
            Self::Error(text) | Self::Text(text) => text.len(),
            Self::Bulk(bytes) => bytes.len(),
            Self::Array(all)
            | Self::Set(all)
            | Self::Map(all)
            | Self::Push(all)
            | Self::Several(all) => all.iter().map(Self::size).sum(),
        };
        size_of::<Self>() + content
    }

    pub(super) fn encode(&self, version: Version, out: &mut Vec<u8>) {
        let is_resp3 = version == Version::Resp3;
        match self {
            Self::Status(text) => line(b'+', text.bytes(), out),
            Self::Error(text) => {
                line(b'-', text.bytes().map(|b| if b.is_ascii_control() { b' ' } else { b }), out);
            }
            Self::Number(number) => head(b':', number, out),
            Self::Bulk(bytes) => string(b'$', bytes, out),
            Self::Nil if is_resp3 => out.extend_from_slice(b"_\r\n"),
            Self::Nil => out.extend_from_slice(b"$-1\r\n"),
            Self::Text(text) if is_resp3 => string(b'=', format!("txt:{text}").as_bytes(), out),
            Self::Text(text) => string(b'$', text.as_bytes(), out),
            Self::Several(all) => all.iter().for_each(|reply| reply.encode(version, out)),
            Self::Array(all) | Self::Set(all) | Self::Map(all) | Self::Push(all) => {
                match self {
                    Self::Push(_) if is_resp3 => head(b'>', all.len(), out),
                    Self::Set(_) if is_resp3 => head(b'~', all.len(), out),
                    Self::Map(_) if is_resp3 => head(b'%', all.len() / 2, out),
                    _ => head(b'*', all.len(), out),
                }
                all.iter().for_each(|reply| reply.encode(version, out));
            }
        }
    }
}

fn line(mark: u8, text: impl Iterator<Item = u8>, out: &mut Vec<u8>) {
    out.push(mark);
    out.extend(text);
    out.extend_from_slice(b"\r\n");
}

fn head(mark: u8, number: impl std::fmt::Display, out: &mut Vec<u8>) {
    out.push(mark);
    write!(out, "{number}\r\n").expect("writing to a vector does not fail");
}

fn string(mark: u8, bytes: &[u8], out: &mut Vec<u8>) {
    head(mark, bytes.len(), out);
    out.reserve(bytes.len() + 2);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_have_the_forms_of_both_versions() {
        let pair = || vec![Reply::Bulk("a".into()), Reply::Number(-1)];
        let cases = [
            (Reply::OK, "+OK\r\n", "+OK\r\n"),
            (Reply::Error("ERR a\r\n+OK".to_owned()), "-ERR a  +OK\r\n", "-ERR a  +OK\r\n"),
            (Reply::Nil, "$-1\r\n", "_\r\n"),
            (Reply::Text("a".to_owned()), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"),
            (Reply::Array(vec![Reply::Nil]), "*1\r\n$-1\r\n", "*1\r\n_\r\n"),
            (Reply::Set(pair()), "*2\r\n$1\r\na\r\n:-1\r\n", "~2\r\n$1\r\na\r\n:-1\r\n"),
            (Reply::Map(pair()), "*2\r\n$1\r\na\r\n:-1\r\n", "%1\r\n$1\r\na\r\n:-1\r\n"),
        ];
        for (reply, resp2, resp3) in cases {
            for (version, expected) in [(Version::Resp2, resp2), (Version::Resp3, resp3)] {
                let mut out = Vec::new();
                reply.encode(version, &mut out);
                assert_eq!(String::from_utf8(out).unwrap(), expected);
            }
        }
    }
}
