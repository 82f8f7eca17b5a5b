//! `MULTI` and `EXEC`. Only one write is atomic here, so the commands of a transaction must fold
//! into one. Otherwise none of them runs. The exception is a transaction of deletes, which runs as
//! one `DEL` of all their keys: it can fail in part, and is safe to repeat.
//!
//! Invariant: `MULTI` itself is never refused. Clients send the whole block at once, and its
//! commands would then run one by one.

use bytes::Bytes;
use dynamo_core::time::WallMs;
use service_kit::http::body::ByteReservation;

use super::command::{Command, Request, Verb};
use super::failure::{Cause, Failure};
use super::reply::Reply;
use super::table::Name;
use super::unsupported::check_atomic;
use super::wire;
use crate::config::RedisConfig;
use crate::limits::{REDIS_QUEUED_DELETE_BYTES_MAX, REDIS_QUEUED_MAX};

/// The commands since `MULTI`. They are read at `EXEC`, from which their times count.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    queued: Vec<(Name, Vec<Bytes>)>,
    /// The memory that the queued deletes take.
    delete_bytes: usize,
    has_other_than_deletes: bool,
    pub(super) memory: Vec<ByteReservation>,
    /// The first reason for which `EXEC` will be refused.
    doom: Option<Failure>,
    /// The refusal of a `WATCH` before it, until its first command has repeated that.
    watch: Option<Failure>,
}

/// How the reply to `EXEC` follows from the result of the one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Folded {
    /// The result is the first reply, and these follow it.
    Before(Vec<Reply>),
    /// The result has all replies, which are so many.
    Whole(usize),
}

impl Transaction {
    /// A transaction that relies on a refused `watch` is refused too.
    pub(super) fn after(watch: Option<Failure>) -> Self {
        Self { doom: watch.clone(), watch, ..Self::default() }
    }

    /// Adds a command within the limits. After an error, the caller dooms the transaction.
    pub(super) fn queue(
        &mut self,
        name: Name,
        words: Vec<Bytes>,
        memory: Vec<ByteReservation>,
    ) -> Result<(), Failure> {
        if self.doom.is_some() {
            return self.watch.take().map_or(Ok(()), Err);
        }
        let is_delete = matches!(name.as_str(), "del" | "unlink");
        self.has_other_than_deletes |= !is_delete;
        if self.has_other_than_deletes && self.queued.len() >= REDIS_QUEUED_MAX {
            return Err(not_one_write());
        }
        if is_delete {
            self.delete_bytes += wire::size(&words);
            if self.delete_bytes > REDIS_QUEUED_DELETE_BYTES_MAX {
                return Err(Failure::unsupported(format_args!(
                    "the deletes of a transaction take at most {REDIS_QUEUED_DELETE_BYTES_MAX} bytes; send fewer"
                )));
            }
        }
        self.queued.push((name, words));
        self.memory.extend(memory);
        Ok(())
    }

    /// Fails if the last command has made the transaction unsupported. This cannot wait for `EXEC`:
    /// phpredis hangs if that fails after every command was queued. A wrong argument does wait for
    /// `EXEC`, as in Redis.
    pub(super) fn check(&self, settings: &RedisConfig, now: WallMs) -> Result<(), Failure> {
        if !self.has_other_than_deletes {
            return Ok(());
        }
        match self.fold_queued(now) {
            Ok(Some((command, _))) => check_atomic(&command, settings),
            Err(failure) if failure.is_unsupported => Err(failure),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    pub(super) fn doom(&mut self, failure: &Failure) {
        *self =
            Self { doom: self.doom.take().or_else(|| Some(failure.clone())), ..Self::default() };
    }

    /// The one command that does it all; `None` if nothing was queued.
    pub(super) fn fold(&self, now: WallMs) -> Result<Option<(Command, Folded)>, Failure> {
        if let Some(failure) = &self.doom {
            return Err(aborted(failure));
        }
        self.fold_queued(now).map_err(|failure| aborted(&failure))
    }

    fn fold_queued(&self, now: WallMs) -> Result<Option<(Command, Folded)>, Failure> {
        let requests = self.queued.iter().map(|(name, words)| name.read(words, now));
        fold(requests.collect::<Result<_, _>>()?, now)
    }
}

impl Folded {
    /// A reply to `EXEC` in which every command has failed with `error`.
    pub(super) fn repeat(&self, error: Reply) -> Reply {
        let commands = match self {
            Self::Before(rest) => 1 + rest.len(),
            Self::Whole(count) => *count,
        };
        Reply::Array(vec![error; commands])
    }

    /// The reply to `EXEC`, from the result of the one command.
    pub(super) fn reply(&self, result: Result<Reply, Failure>) -> Result<Reply, Failure> {
        match (result, self) {
            (Ok(all), Self::Whole(_)) => Ok(all),
            (Ok(first), Self::Before(rest)) => {
                Ok(Reply::Array([std::slice::from_ref(&first), rest].concat()))
            }
            (Err(failure), _) if failure.cause != Cause::Refused => Err(failure),
            (Err(failure), Self::Before(rest)) if rest.is_empty() => {
                Ok(Reply::Array(vec![Reply::Error(failure.text)]))
            }
            (Err(failure), _) => Err(aborted(&failure)),
        }
    }
}

pub(super) fn aborted(failure: &Failure) -> Failure {
    let reason = failure.text.strip_prefix("ERR ").unwrap_or(&failure.text);
    Failure::of_kind("EXECABORT", format_args!("Transaction discarded because of: {reason}"))
}

fn not_one_write() -> Failure {
    Failure::unsupported(
        "Atoll runs a transaction only if it is one command on one key, a write of one key \
         followed by its expiry, or nothing but deletes; with NX, put the expiry into the \
         command, as in SET KEY VALUE NX EX 60",
    )
}

fn fold(requests: Vec<Request>, now: WallMs) -> Result<Option<(Command, Folded)>, Failure> {
    let deletes = requests.iter().map(|request| match request {
        Request::Data(Command::Del(keys)) => Some(keys.clone()),
        _ => None,
    });
    if let Some(groups) = deletes.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()) {
        let folded = Folded::Whole(groups.len());
        return Ok(Some((Command::DelEach(groups), folded)));
    }
    let mut requests = requests.into_iter();
    let mut command = match requests.next() {
        None => return Ok(None),
        Some(Request::Data(command)) if command.keys().count() == 1 => command,
        Some(_) => return Err(not_one_write()),
    };
    let mut replies = Vec::new();
    for request in requests {
        let reply = match (&mut command, request) {
            (Command::Key(key, first), Request::Data(Command::Key(same, next))) if *key == same => {
                absorb(first, next, now)
            }
            _ => None,
        };
        replies.push(reply.ok_or_else(not_one_write)?);
    }
    Ok(Some((command, Folded::Before(replies))))
}

/// Makes `next` a part of `first`, and returns its reply; `None` if they are two writes.
fn absorb(first: &mut Verb, next: Verb, now: WallMs) -> Option<Reply> {
    match (&mut *first, next) {
        (Verb::Set { .. }, next @ Verb::Set { .. }) => {
            *first = next;
            Some(Reply::OK)
        }
        (
            Verb::Set { expires_at: Some(at), .. },
            Verb::Expire { only_first: false, .. } | Verb::Persist,
        ) if *at <= now => Some(Reply::flag(false)),
        (Verb::Set { expires_at, persists, .. }, Verb::Persist) => {
            *persists = true;
            Some(Reply::flag(expires_at.take().is_some()))
        }
        (Verb::Add(..), Verb::Expire { at, .. }) if at <= now => None,
        (
            Verb::Set { expires_at, .. } | Verb::Add(_, expires_at),
            Verb::Expire { at, only_first: false, .. },
        ) => {
            *expires_at = Some(at);
            Some(Reply::flag(true))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::table::tests::read;

    fn folded(lines: &str) -> Result<Option<(Command, Folded)>, Failure> {
        fold(lines.split("; ").map(|line| read(line).unwrap()).collect(), WallMs(1_000_000))
    }

    #[test]
    fn a_write_and_its_expiry_are_one_command() {
        let cases = [
            ("SET k v; PEXPIREAT k 2000000", "SET k v PXAT 2000000", vec![Reply::flag(true)]),
            ("SET k a EX 5; SET k b", "SET k b", vec![Reply::OK]),
            ("SET k v PXAT 1; EXPIRE k 5", "SET k v PXAT 1", vec![Reply::flag(false)]),
            ("GET k", "GET k", vec![]),
        ];
        for (lines, as_one, replies) in cases {
            let (command, others) = folded(lines).unwrap().unwrap();
            assert_eq!(
                (Ok(Request::Data(command)), others),
                (read(as_one), Folded::Before(replies))
            );
        }
        let set = Verb::Set { value: "v".into(), expires_at: None, persists: true };
        let persisted = (Command::Key("k".into(), set), Folded::Before(vec![Reply::flag(true)]));
        assert_eq!(folded("SET k v EX 5; PERSIST k"), Ok(Some(persisted)));
        let (hash, _) = folded("HSET k a 1; EXPIRE k 5").unwrap().unwrap();
        assert!(matches!(hash, Command::Key(_, Verb::Add(_, Some(WallMs(1_005_000))))), "{hash:?}");
    }

    #[test]
    fn all_else_is_refused() {
        let cases = [
            "SET a v; SET b v",
            "SET a v; EXPIRE b 5",
            "GET k; SET k v",
            "GET k; DEL k",
            "DEL a; SET b v",
            "SET k v XX; EXPIRE k 5",
            "FLUSHDB",
            "SELECT 1",
            "SET k v NX; EXPIRE k 5",
            "INCR k; EXPIRE k 5 NX",
            "HSET k a 1; EXPIRE k 0",
        ];
        for lines in cases {
            assert_eq!(folded(lines), Err(not_one_write()), "{lines}");
        }
    }
}
