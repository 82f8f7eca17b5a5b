//! The commands of Redis that Atoll refuses, each with its reason.

use service_kit::text::escape_echo;

use super::command::{Addition, Command, Verb};
use super::failure::Failure;
use super::table::is;
use crate::config::RedisConfig;

const COMPARES: &str = "only SET NX, SETNX and GETDEL depend on the stored value atomically";

/// The keys of Magento's sessions, which are hashes.
const MAGENTO_PREFIX: &[u8] = b"sess_";

/// Reasons, and the data commands that they are for.
const REFUSED: &[(&str, &str)] = &[
    (COMPARES, "watch getset delifeq delex hgetdel hsetnx msetnx renamenx"),
    (
        "nothing is atomic over several keys; send one command for each key",
        "mset copy move smove sdiff sinter sunion sdiffstore sinterstore sunionstore sort swapdb \
         sort_ro sintercard msetex migrate",
    ),
    (
        "scripts need one server that runs them alone; keep them in a real Redis",
        "eval evalsha eval_ro evalsha_ro script function fcall fcall_ro",
    ),
    (
        "queues and sorted data need one order of all writes; keep them in a real Redis",
        "lpush rpush lpushx rpushx lpop rpop blpop brpop lmove blmove rpoplpush brpoplpush lmpop \
         blmpop llen lrange lindex linsert lset lrem ltrim lpos spop xadd xread xreadgroup xgroup \
         xack xlen xrange xrevrange xdel xtrim xpending xclaim xautoclaim xinfo xsetid zadd zrem zcard \
         zcount zscore zincrby zrange zrevrange zrangebyscore zrevrangebyscore zremrangebyscore \
         zremrangebyrank zrank zpopmin zpopmax bzpopmin bzpopmax zscan zrevrank zmscore zmpop bzmpop \
         zrandmember zrangestore zrangebylex zrevrangebylex zremrangebylex zlexcount zdiff zinter \
         zunion zdiffstore zinterstore zunionstore zintercard",
    ),
    (
        "a string is written as a whole, and counters have whole numbers",
        "append setrange setbit bitop bitfield incrbyfloat hincrbyfloat pfadd pfmerge",
    ),
    (
        "pub/sub and keyspace notifications are not available",
        "publish spublish ssubscribe sunsubscribe pubsub monitor",
    ),
    (
        "a hash expires as a whole; use EXPIRE, or a key for each field",
        "hexpire hpexpire hexpireat hpexpireat hexpiretime hpexpiretime httl hpttl hpersist hsetex \
         hgetex",
    ),
    ("the write quorum is a bucket property", "wait waitaof"),
    ("use FLUSHDB for each database", "flushall"),
    (
        "only the commands of session stores are implemented",
        "getbit bitcount bitpos bitfield_ro lcs substr pfcount hrandfield srandmember randomkey dump \
         restore geoadd geodist geohash geopos georadius georadiusbymember geosearch geosearchstore \
         georadius_ro georadiusbymember_ro",
    ),
];

/// Commands about the server. Clients try them when they connect, and expect `ERR` if they are missing.
const PROBES: &[(&str, &str)] = &[
    (
        "every router serves every key; connect as to a single server",
        "cluster readonly readwrite asking replicaof slaveof sync psync",
    ),
    (
        "use the atoll CLI and Atoll's own settings",
        "config acl command debug memory object save bgsave bgrewriteaof shutdown slowlog",
    ),
];

/// The name and the reason of a refused command.
pub(super) fn find(word: &[u8]) -> Option<(&'static str, &'static str)> {
    find_in(REFUSED, word).or_else(|| find_in(PROBES, word))
}

fn find_in<'t>(table: &[(&'t str, &'t str)], word: &[u8]) -> Option<(&'t str, &'t str)> {
    table.iter().find_map(|(reason, names)| {
        names.split(' ').find(|name| is(word, name)).map(|name| (name, *reason))
    })
}

/// The refusal of a command that is not in the table of supported ones.
pub(super) fn refusal(word: &[u8]) -> Failure {
    match find(word) {
        Some((name, reason)) => Failure {
            is_unsupported: find_in(PROBES, word).is_none(),
            ..not_supported(&name.to_ascii_uppercase(), reason)
        },
        None => Failure::refused(format_args!(
            "unknown command '{}'; Atoll has only the commands of session stores",
            escape_echo(word)
        )),
    }
}

/// The refusal of a word behind the value of a `SET`.
pub(super) fn option_of_set(word: &[u8]) -> Failure {
    match ["GET", "KEEPTTL", "IFEQ", "IFNE", "IFDEQ", "IFDNE"]
        .into_iter()
        .find(|name| is(word, name))
    {
        Some(name) => not_supported(&format!("SET {name}"), COMPARES),
        None => Failure::syntax(),
    }
}

/// The refusal of a word behind the time of an `EXPIRE`.
pub(super) fn option_of_expire(word: &[u8]) -> Failure {
    match ["XX", "GT", "LT"].into_iter().find(|name| is(word, name)) {
        Some(name) => not_supported(&format!("EXPIRE {name}"), COMPARES),
        None => Failure::refused(format_args!("Unsupported option {}", escape_echo(word))),
    }
}

/// Refuses a command that is not atomic here, unless its keys have a relaxed prefix.
pub(super) fn check_atomic(command: &Command, settings: &RedisConfig) -> Result<(), Failure> {
    if let Command::Key(key, Verb::Add(Addition::FieldIncrement(field, _), _)) = command
        && key.starts_with(MAGENTO_PREFIX)
    {
        match &field[..] {
            // It counts the saves, from which Magento derives the session's lifetime.
            b"writes" => return Ok(()),
            b"lock" => {
                return Err(Failure::unsupported(format_args!(
                    "this is Magento's session lock, which two requests could both get in Atoll; \
                     set disable_locking to 1"
                )));
            }
            _ => {}
        }
    }
    // phpredis releases its lock with a script, so each request would wait for the expiry.
    if let Command::Key(key, Verb::SetNew { .. }) = command
        && key.ends_with(b"_LOCK")
        && !settings.is_relaxed(key)
    {
        return Err(Failure::unsupported(format_args!(
            "this is a lock that its client releases with a script, which Atoll cannot run. Keep such locks \
             in a real Redis. For PHP sessions, turn redis.session.locking_enabled off"
        )));
    }
    if let Some(race) = command.race()
        && let Some(key) = command.keys().find(|key| !settings.is_relaxed(key))
    {
        return Err(Failure::unsupported(format_args!(
            "this command is not atomic in Atoll: {race}. Keep limits and caches in a \
             real Redis. If the key '{}' is a session, add its prefix to the \
             setting redis.relaxed_prefixes (atoll dev --relaxed-prefix)",
            escape_echo(key)
        )));
    }
    Ok(())
}

fn not_supported(what: &str, reason: &str) -> Failure {
    Failure::unsupported(format_args!("{what} is not supported by Atoll: {reason}"))
}
