//! The supported commands, and the reading of their arguments. Errors have the words of Redis
//! wherever it has one for the same input.

use bytes::Bytes;
use dynamo_core::time::WallMs;

use super::command::{Addition, Command, HashRead, Local, Request, SetRead, Verb};
use super::failure::Failure;
use super::glob::Pattern;
use super::sentinel::By;
use super::unsupported;
use super::wire::integer;
use crate::limits::TTL_S_MAX;

/// One supported command.
pub(super) struct Row {
    pub(super) name: &'static str,
    /// Least and most arguments behind the name.
    arity: (usize, usize),
    read: fn(&Arguments<'_>) -> Result<Request, Failure>,
}

const MANY: usize = usize::MAX;

const fn row(
    name: &'static str,
    arity: (usize, usize),
    read: fn(&Arguments<'_>) -> Result<Request, Failure>,
) -> Row {
    Row { name, arity, read }
}

/// The most frequent commands come first.
pub(super) const COMMANDS: &[Row] = &[
    row("get", (1, 1), |a| a.on_key(Verb::Get)),
    row("set", (2, MANY), set),
    row("setex", (3, 3), |a| set_for(a, Unit::SECONDS)),
    row("expire", (2, MANY), |a| expire(a, Unit::SECONDS)),
    row("exists", (1, MANY), |a| Ok(Request::Data(Command::Exists(a.from(0))))),
    row("del", (1, MANY), |a| Ok(Request::Data(Command::Del(a.from(0))))),
    row("unlink", (1, MANY), |a| Ok(Request::Data(Command::Del(a.from(0))))),
    row("mget", (1, MANY), |a| Ok(Request::Data(Command::MGet(a.from(0))))),
    row("psetex", (3, 3), |a| set_for(a, Unit::MILLIS)),
    row("setnx", (2, 2), |a| {
        a.on_key(Verb::SetNew { value: a.at(1), expires_at: None, replies_number: true })
    }),
    row("pexpire", (2, MANY), |a| expire(a, Unit::MILLIS)),
    row("expireat", (2, MANY), |a| expire(a, Unit::AT_SECONDS)),
    row("pexpireat", (2, MANY), |a| expire(a, Unit::AT_MILLIS)),
    row("persist", (1, 1), |a| a.on_key(Verb::Persist)),
    row("getex", (1, MANY), get_ex),
    row("getdel", (1, 1), |a| a.on_key(Verb::GetDel)),
    row("type", (1, 1), |a| a.on_key(Verb::Type)),
    row("ttl", (1, 1), |a| a.on_key(Verb::Ttl(1000))),
    row("pttl", (1, 1), |a| a.on_key(Verb::Ttl(1))),
    row("expiretime", (1, 1), |a| a.on_key(Verb::ExpireTime(1000))),
    row("pexpiretime", (1, 1), |a| a.on_key(Verb::ExpireTime(1))),
    row("strlen", (1, 1), |a| a.on_key(Verb::Length)),
    row("getrange", (3, 3), |a| a.on_key(Verb::Range(a.number(1)?, a.number(2)?))),
    // Nothing is evicted, so there is no access time to update.
    row("touch", (1, MANY), |a| Ok(Request::Data(Command::Exists(a.from(0))))),
    row("rename", (2, 2), |a| Ok(Request::Data(Command::Rename { from: a.at(0), to: a.at(1) }))),
    row("hset", (3, MANY), |a| set_fields(a, true)),
    row("hmset", (3, MANY), |a| set_fields(a, false)),
    row("hget", (2, 2), |a| a.on_key(Verb::ReadHash(HashRead::One(a.at(1))))),
    row("hmget", (2, MANY), |a| a.on_key(Verb::ReadHash(HashRead::Some(a.from(1))))),
    row("hexists", (2, 2), |a| a.on_key(Verb::ReadHash(HashRead::Has(a.at(1))))),
    row("hgetall", (1, 1), |a| a.on_key(Verb::ReadHash(HashRead::All))),
    row("hkeys", (1, 1), |a| a.on_key(Verb::ReadHash(HashRead::Names))),
    row("hvals", (1, 1), |a| a.on_key(Verb::ReadHash(HashRead::Values))),
    row("hlen", (1, 1), |a| a.on_key(Verb::ReadHash(HashRead::Count))),
    row("hstrlen", (2, 2), |a| a.on_key(Verb::ReadHash(HashRead::Length(a.at(1))))),
    row("hscan", (2, MANY), |a| {
        let ScanOptions { pattern, values, .. } = scan_options(a, 1)?;
        a.on_key(Verb::ReadHash(HashRead::Scan { pattern, values }))
    }),
    row("hdel", (2, MANY), |a| a.on_key(Verb::RemoveFields(a.from(1)))),
    row("incr", (1, 1), |a| a.add(Addition::Increment(1))),
    row("decr", (1, 1), |a| a.add(Addition::Increment(-1))),
    row("incrby", (2, 2), |a| a.add(Addition::Increment(a.number(1)?))),
    row("decrby", (2, 2), |a| {
        let amount = a.number(1)?.checked_neg();
        a.add(Addition::Increment(amount.ok_or(Failure::refused("decrement would overflow"))?))
    }),
    row("hincrby", (3, 3), |a| a.add(Addition::FieldIncrement(a.at(1), a.number(2)?))),
    row("sadd", (2, MANY), |a| a.add(Addition::Members(a.from(1)))),
    row("srem", (2, MANY), |a| a.on_key(Verb::RemoveMembers(a.from(1)))),
    row("sismember", (2, 2), |a| a.on_key(Verb::ReadSet(SetRead::Has(a.at(1))))),
    row("smembers", (1, 1), |a| a.on_key(Verb::ReadSet(SetRead::All))),
    row("scard", (1, 1), |a| a.on_key(Verb::ReadSet(SetRead::Count))),
    row("smismember", (2, MANY), |a| a.on_key(Verb::ReadSet(SetRead::HasEach(a.from(1))))),
    row("sscan", (2, MANY), |a| {
        a.on_key(Verb::ReadSet(SetRead::Scan(scan_options(a, 1)?.pattern)))
    }),
    row("scan", (1, MANY), |a| {
        let ScanOptions { cursor, pattern, of_type, .. } = scan_options(a, 0)?;
        Ok(Request::Data(Command::Scan { cursor, pattern, of_type }))
    }),
    row("dbsize", (0, 0), |_| Ok(Request::Data(Command::DbSize))),
    row("time", (0, 0), |_| Ok(Request::Local(Local::Time))),
    row("keys", (1, 1), |a| Ok(Request::Data(Command::Keys(Pattern::new(&a.all[0])?)))),
    row("flushdb", (0, MANY), |a| match a.all {
        [] => Ok(Request::Data(Command::FlushDb)),
        [how] if is(how, "sync") || is(how, "async") => Ok(Request::Data(Command::FlushDb)),
        _ => Err(Failure::syntax()),
    }),
    row("multi", (0, 0), |_| Ok(Request::Local(Local::Multi))),
    row("exec", (0, 0), |_| Ok(Request::Local(Local::Exec))),
    row("discard", (0, 0), |_| Ok(Request::Local(Local::Discard))),
    row("unwatch", (0, 0), |_| Ok(Request::Local(Local::Unwatch))),
    row("ping", (0, 1), |_| Ok(Request::Local(Local::Ping))),
    row("echo", (1, 1), |_| Ok(Request::Local(Local::Echo))),
    row("hello", (0, MANY), |_| Ok(Request::Local(Local::Hello))),
    row("auth", (1, MANY), |_| Ok(Request::Local(Local::Auth))),
    row("select", (1, 1), |_| Ok(Request::Local(Local::Select))),
    row("client", (1, MANY), |_| Ok(Request::Local(Local::Client))),
    row("info", (0, MANY), |_| Ok(Request::Local(Local::Info))),
    row("quit", (0, MANY), |_| Ok(Request::Local(Local::Quit))),
    row("sentinel", (1, MANY), |_| Ok(Request::Local(Local::Sentinel))),
    row("role", (0, 0), |_| Ok(Request::Local(Local::Role))),
    row("subscribe", (1, MANY), |_| Ok(Request::Local(Local::Subscribe(By::Name)))),
    row("psubscribe", (1, MANY), |_| Ok(Request::Local(Local::Subscribe(By::Pattern)))),
    row("unsubscribe", (0, MANY), |_| Ok(Request::Local(Local::Unsubscribe(By::Name)))),
    row("punsubscribe", (0, MANY), |_| Ok(Request::Local(Local::Unsubscribe(By::Pattern)))),
];

/// The name of a command, as one of a closed set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Name {
    /// Its row in [`COMMANDS`].
    Supported(usize),
    /// A command of Redis that is refused.
    Refused(&'static str),
    Unknown,
}

impl Name {
    pub(super) fn of(word: &[u8]) -> Self {
        match COMMANDS.iter().position(|row| is(word, row.name)) {
            Some(row) => Self::Supported(row),
            None => unsupported::find(word).map_or(Self::Unknown, |(name, _)| Self::Refused(name)),
        }
    }

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Supported(row) => COMMANDS[row].name,
            Self::Refused(name) => name,
            Self::Unknown => "unknown",
        }
    }

    /// Its row, if it is supported and `words`, which begin with it, are as many as it takes.
    pub(super) fn check(self, words: &[Bytes]) -> Result<&'static Row, Failure> {
        let Self::Supported(row) = self else { return Err(unsupported::refusal(&words[0])) };
        let row = &COMMANDS[row];
        if (row.arity.0..=row.arity.1).contains(&(words.len() - 1)) {
            Ok(row)
        } else {
            Err(wrong_arity(row.name))
        }
    }

    /// Reads `words`, which begin with this name.
    pub(super) fn read(self, words: &[Bytes], now: WallMs) -> Result<Request, Failure> {
        let row = self.check(words)?;
        (row.read)(&Arguments { name: row.name, all: &words[1..], now })
    }
}

/// True if a client's `word` is `name`, in any case.
pub(super) fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

pub(super) fn wrong_arity(name: &str) -> Failure {
    Failure::refused(format_args!("wrong number of arguments for '{name}' command"))
}

/// The arguments of a command, as many as its row allows.
struct Arguments<'a> {
    name: &'static str,
    all: &'a [Bytes],
    now: WallMs,
}

impl Arguments<'_> {
    fn at(&self, index: usize) -> Bytes {
        self.all[index].clone()
    }

    fn from(&self, index: usize) -> Vec<Bytes> {
        self.all[index..].to_vec()
    }

    fn number(&self, index: usize) -> Result<i64, Failure> {
        integer(&self.all[index]).ok_or_else(Failure::no_integer)
    }

    fn on_key(&self, verb: Verb) -> Result<Request, Failure> {
        Ok(Request::Data(Command::Key(self.at(0), verb)))
    }

    fn add(&self, addition: Addition) -> Result<Request, Failure> {
        self.on_key(Verb::Add(addition, None))
    }

    /// The time that `text` stands for. A number below `least` is refused.
    fn time(&self, text: &[u8], unit: Unit, least: i64) -> Result<WallMs, Failure> {
        let invalid = || format!("invalid expire time in '{}' command", self.name);
        let number = integer(text).ok_or_else(Failure::no_integer)?;
        let from = if unit.is_absolute { 0 } else { i64::try_from(self.now.0).unwrap_or(0) };
        let at = number.checked_mul(unit.millis).and_then(|ms| ms.checked_add(from));
        let at = at.filter(|_| number >= least).ok_or_else(|| Failure::refused(invalid()))?;
        // Applications say "never" with a huge number.
        let latest = self.now.0.saturating_add(TTL_S_MAX * 1000);
        Ok(WallMs(u64::try_from(at).unwrap_or(0).min(latest)))
    }
}

/// The meaning of the number of an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Unit {
    millis: i64,
    is_absolute: bool,
}

impl Unit {
    const SECONDS: Self = Self { millis: 1000, is_absolute: false };
    const MILLIS: Self = Self { millis: 1, is_absolute: false };
    const AT_SECONDS: Self = Self { millis: 1000, is_absolute: true };
    const AT_MILLIS: Self = Self { millis: 1, is_absolute: true };

    fn of_option(word: &[u8]) -> Option<Self> {
        let options = [
            ("ex", Self::SECONDS),
            ("px", Self::MILLIS),
            ("exat", Self::AT_SECONDS),
            ("pxat", Self::AT_MILLIS),
        ];
        options.into_iter().find(|(name, _)| is(word, name)).map(|(_, unit)| unit)
    }
}

/// The expiry among `options`, and the one of `flags` that they have.
fn expiry_and_flag(
    arguments: &Arguments<'_>,
    options: &[Bytes],
    flags: &[&'static str],
) -> Result<(Option<WallMs>, Option<&'static str>), Failure> {
    let (mut expiry, mut flag, mut options) = (None, None, options.iter());
    while let Some(option) = options.next() {
        let named = flags.iter().copied().find(|name| is(option, name));
        match Unit::of_option(option) {
            Some(unit) if expiry.is_none_or(|(before, _)| before == unit) => {
                expiry = Some((unit, options.next().ok_or_else(Failure::syntax)?));
            }
            None if named.is_some() && (flag.is_none() || flag == named) => flag = named,
            None if arguments.name == "set" => return Err(unsupported::option_of_set(option)),
            _ => return Err(Failure::syntax()),
        }
    }
    if expiry.is_some() && flag == Some("persist") {
        return Err(Failure::syntax());
    }
    Ok((expiry.map(|(unit, text)| arguments.time(text, unit, 1)).transpose()?, flag))
}

fn set(arguments: &Arguments<'_>) -> Result<Request, Failure> {
    let (expires_at, flag) = expiry_and_flag(arguments, &arguments.all[2..], &["nx", "xx"])?;
    let value = arguments.at(1);
    arguments.on_key(match flag {
        None => Verb::Set { value, expires_at, persists: false },
        Some("nx") => Verb::SetNew { value, expires_at, replies_number: false },
        Some(_) => Verb::SetExisting { value, expires_at },
    })
}

fn set_for(arguments: &Arguments<'_>, unit: Unit) -> Result<Request, Failure> {
    let expires_at = Some(arguments.time(&arguments.all[1], unit, 1)?);
    arguments.on_key(Verb::Set { value: arguments.at(2), expires_at, persists: false })
}

fn get_ex(arguments: &Arguments<'_>) -> Result<Request, Failure> {
    arguments.on_key(match expiry_and_flag(arguments, &arguments.all[1..], &["persist"])? {
        (None, None) => Verb::Get,
        (at, _) => {
            let unit = Unit::of_option(&arguments.all[1]);
            Verb::GetEx { at, is_relative: unit.is_some_and(|unit| !unit.is_absolute) }
        }
    })
}

fn expire(arguments: &Arguments<'_>, unit: Unit) -> Result<Request, Failure> {
    let options = &arguments.all[2..];
    if let Some(option) = options.iter().find(|option| !is(option, "nx")) {
        return Err(unsupported::option_of_expire(option));
    }
    let at = arguments.time(&arguments.all[1], unit, i64::MIN)?;
    arguments.on_key(Verb::Expire {
        at,
        is_relative: !unit.is_absolute,
        only_first: !options.is_empty(),
    })
}

fn set_fields(arguments: &Arguments<'_>, replies_number: bool) -> Result<Request, Failure> {
    if arguments.all.len().is_multiple_of(2) {
        return Err(wrong_arity(arguments.name));
    }
    arguments.add(Addition::Fields { pairs: arguments.from(1), replies_number })
}

struct ScanOptions {
    cursor: u64,
    pattern: Pattern,
    of_type: Option<Bytes>,
    values: bool,
}

/// The arguments of `SCAN`, `HSCAN` or `SSCAN`, whose cursor is at `first`.
fn scan_options(arguments: &Arguments<'_>, first: usize) -> Result<ScanOptions, Failure> {
    let cursor = std::str::from_utf8(&arguments.all[first]).ok().and_then(|text| text.parse().ok());
    let cursor = cursor.ok_or_else(|| Failure::refused("invalid cursor"))?;
    let (mut pattern, mut of_type, mut values) = (&b"*"[..], None, true);
    let mut words = arguments.all[first + 1..].iter();
    while let Some(name) = words.next() {
        if is(name, "novalues") && arguments.name == "hscan" {
            values = false;
            continue;
        }
        match words.next() {
            Some(value) if is(name, "match") => pattern = value,
            // It is a hint. A page costs a question to every host, so it is always a full one.
            Some(count) if is(name, "count") => {
                if integer(count).ok_or_else(Failure::no_integer)? < 1 {
                    return Err(Failure::syntax());
                }
            }
            Some(value) if is(name, "type") && arguments.name == "scan" => {
                of_type = Some(value.clone());
            }
            _ => return Err(Failure::syntax()),
        }
    }
    Ok(ScanOptions { cursor, pattern: Pattern::new(pattern)?, of_type, values })
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const NOW: WallMs = WallMs(1_000_000);

    pub(in crate::redis) fn read(line: &str) -> Result<Request, Failure> {
        let words: Vec<Bytes> = line.split(' ').map(|word| word.to_owned().into()).collect();
        Name::of(&words[0]).read(&words, NOW)
    }

    #[test]
    fn expiries_become_times() {
        let set =
            |at| Verb::Set { value: "v".into(), expires_at: Some(WallMs(at)), persists: false };
        let expire =
            |at, is_relative| Verb::Expire { at: WallMs(at), is_relative, only_first: false };
        let cases = [
            ("SET k v EX 2", set(1_002_000)),
            ("set k v px 1 PX 2", set(1_000_002)),
            ("SET k v EXAT 2", set(2_000)),
            ("PSETEX k 2 v", set(1_000_002)),
            ("SET k v EX 9999999999", set(NOW.0 + TTL_S_MAX * 1000)),
            ("EXPIRE k -5000", expire(0, true)),
            ("PEXPIREAT k 7", expire(7, false)),
            ("GETEX k", Verb::Get),
            ("GETEX k PERSIST", Verb::GetEx { at: None, is_relative: false }),
            ("GETEX k PX 2", Verb::GetEx { at: Some(WallMs(1_000_002)), is_relative: true }),
            ("GETEX k PXAT 2", Verb::GetEx { at: Some(WallMs(2)), is_relative: false }),
        ];
        for (line, verb) in cases {
            assert_eq!(read(line), Ok(Request::Data(Command::Key("k".into(), verb))), "{line}");
        }
    }

    #[test]
    fn wrong_arguments_are_refused_with_their_reason() {
        let cases = [
            ("GET", "wrong number of arguments for 'get'"),
            ("HSET k a 1 b", "wrong number of arguments for 'hset'"),
            ("SET k v EX", "syntax error"),
            ("SET k v EX 1 PX 1", "syntax error"),
            ("SET k v EX 0", "invalid expire time in 'set'"),
            ("SET k v EX 9223372036854775807", "invalid expire time in 'set'"),
            ("SET k v EX +1", "not an integer"),
            ("SET k v XX NX", "syntax error"),
            ("SET k v GET", "SET GET is not supported"),
            ("GETEX k EX 1 PERSIST", "syntax error"),
            ("EXPIRE k 1 GT", "EXPIRE GT is not supported"),
            ("DECRBY k -9223372036854775808", "overflow"),
            ("SCAN x", "invalid cursor"),
            ("SCAN 0 COUNT 0", "syntax error"),
            ("EVAL return 0", "scripts"),
            ("NOPE", "unknown command 'NOPE'"),
        ];
        for (line, reason) in cases {
            let text = read(line).unwrap_err().text;
            assert!(text.starts_with("ERR ") && text.contains(reason), "{line}: {text}");
        }
    }

    proptest! {
        #[test]
        fn no_arguments_are_out_of_reach(
            row in 0..COMMANDS.len(),
            arguments in vec("ex|nx|match|count|k|-?[0-9]{1,19}", 0..6),
        ) {
            let line = [vec![COMMANDS[row].name.to_owned()], arguments].concat().join(" ");
            if let Err(failure) = read(&line) {
                prop_assert!(failure.text.starts_with("ERR "), "{failure:?}");
            }
        }
    }
}
