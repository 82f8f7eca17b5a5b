//! Reads the keys of a Redis or Valkey. A value is read only as far as Atoll could store it.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynamo_core::limits::{CRDT_NAME_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use parking_lot::Mutex;
use redis::{
    Client, ClientTlsConfig, Connection, ConnectionInfo, ErrorKind, RedisError, RedisResult,
    TlsCertificates, cmd, pipe,
};
use request_router::limits::TTL_S_MAX;
use request_router::redis::{hash_change, set_change};

use super::report::Fate;
use crate::exit;
use crate::load::args::RedisOptions;
use crate::load::exported::check_new_state;
use crate::load::object::Object;
use crate::output::Failure;

/// Keys of one batch: as many as Atoll is asked for at once.
pub(super) const BATCH_KEYS_MAX: usize = crate::reading::GETS_MAX;

/// Bytes of values at which a batch ends.
const BATCH_BYTES: usize = 1024 * 1024;

/// Strings, fields or members that one round trip reads. Each may be as large as a value.
const READ_AT_ONCE: usize = 16;

/// Keys that the server examines for one page. It serves nobody else meanwhile.
const SCAN_COUNT: usize = 1000;

/// Time for a connection, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A key, with its value or the reason why there is none to store.
pub(super) type Entry = (Bytes, Result<Object, Fate>);

pub(super) struct Source {
    /// Address and database, without the password.
    pub(super) name: String,
    reader: Arc<Mutex<Reader>>,
}

struct Reader {
    connection: Connection,
    pattern: String,
    /// `None` after the last page.
    cursor: Option<u64>,
    listed: Vec<Vec<u8>>,
    read: VecDeque<Entry>,
}

impl Source {
    pub(super) fn connect(url: &str, options: &RedisOptions) -> Result<Self, Failure> {
        let client = client(url, options)?;
        let info = client.get_connection_info();
        let name = format!("{}/{}", info.addr(), info.redis_settings().db());
        let open = || {
            let mut connection = client.get_connection_with_timeout(TIMEOUT)?;
            connection.set_read_timeout(Some(TIMEOUT))?;
            connection.set_write_timeout(Some(TIMEOUT))?;
            // A missing password or permission shows before anything is changed in Atoll.
            cmd("SCAN").arg(0).exec(&mut connection)?;
            Ok(connection)
        };
        let reader = Reader {
            connection: open().map_err(|error| failure(&name, &error))?,
            pattern: options.pattern.clone().unwrap_or_else(|| "*".to_owned()),
            cursor: Some(0),
            listed: Vec::new(),
            read: VecDeque::new(),
        };
        Ok(Self { name, reader: Arc::new(Mutex::new(reader)) })
    }

    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Reader) -> RedisResult<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let reader = Arc::clone(&self.reader);
        let result = tokio::task::spawn_blocking(move || work(&mut reader.lock())).await;
        result.map_err(std::io::Error::from)?.map_err(|error| failure(&self.name, &error))
    }

    /// True if the server says that it is a node of a Redis Cluster.
    pub(super) async fn is_sharded(&self) -> Result<bool, Failure> {
        let info =
            self.call(|reader| optional(cmd("INFO").arg("cluster").query(&mut reader.connection)));
        Ok(info.await?.is_some_and(|info: String| info.contains("cluster_enabled:1")))
    }

    /// The next keys; none at the end.
    pub(super) async fn next_batch(&self, keys_max: usize) -> Result<Vec<Entry>, Failure> {
        self.call(move |reader| {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while batch.len() < keys_max && bytes < BATCH_BYTES {
                let Some(entry) = reader.next()? else { break };
                bytes += entry.1.as_ref().map_or(0, |object| object.value.len());
                batch.push(entry);
            }
            Ok(batch)
        })
        .await
    }

    /// Whether each of `keys` exists.
    pub(super) async fn has(&self, keys: &[Bytes]) -> Result<Vec<bool>, Failure> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let mut questions = pipe();
        for key in keys {
            questions.cmd("EXISTS").arg(&key[..]);
        }
        self.call(move |reader| questions.query(&mut reader.connection)).await
    }
}

fn client(url: &str, options: &RedisOptions) -> Result<Client, Failure> {
    let usage = |error: RedisError| Failure::new(exit::USAGE, format!("the source: {error}"));
    let mut info: ConnectionInfo = url.parse().map_err(usage)?;
    if let (None, Ok(password)) = (info.redis_settings().password(), std::env::var("REDISCLI_AUTH"))
    {
        let settings = info.redis_settings().clone().set_password(password);
        info = info.set_redis_settings(settings);
    }
    let read = |file: &Option<PathBuf>| {
        let Some(file) = file else { return Ok(None) };
        let unreadable = |error| Failure::new(exit::USAGE, format!("{}: {error}", file.display()));
        std::fs::read(file).map(Some).map_err(unreadable)
    };
    let identity = read(&options.source_cert)?.zip(read(&options.source_key)?);
    let client_tls =
        identity.map(|(client_cert, client_key)| ClientTlsConfig { client_cert, client_key });
    match (client_tls, read(&options.source_ca)?) {
        (None, None) => Client::open(info),
        (client_tls, root_cert) => {
            Client::build_with_tls(info, TlsCertificates { client_tls, root_cert })
        }
    }
    .map_err(usage)
}

fn failure(name: &str, error: &RedisError) -> Failure {
    let text = error.to_string();
    let (exit, hint) = if error.kind() == ErrorKind::AuthenticationFailed
        || text.contains("NOAUTH")
        || text.contains("Authentication required")
    {
        (exit::FAILURE, "; give the password in REDISCLI_AUTH, or as redis://USER:PASSWORD@HOST")
    } else if text.to_lowercase().contains("certificate") {
        (exit::FAILURE, "; see --source-ca and --source-cert")
    } else if error.is_io_error() {
        (exit::UNAVAILABLE, "; check the address, and whether it has TLS (rediss://)")
    } else {
        (exit::FAILURE, "")
    };
    Failure::new(exit, format!("the source {name}: {text}{hint}"))
}

/// The reply to a command that a server may not have or allow.
fn optional<T>(reply: RedisResult<T>) -> RedisResult<Option<T>> {
    match reply {
        Err(error) if matches!(error.code(), Some("ERR" | "NOPERM")) => Ok(None),
        reply => reply.map(Some),
    }
}

fn too_large() -> Fate {
    Fate::Skipped(format!("the value exceeds {VALUE_BYTES_MAX} bytes"))
}

impl Reader {
    fn next(&mut self) -> RedisResult<Option<Entry>> {
        while self.read.is_empty() {
            if self.listed.is_empty() {
                let Some(cursor) = self.cursor else { break };
                let arguments = (cursor, "MATCH", &self.pattern, "COUNT", SCAN_COUNT);
                let (next, keys): (u64, _) =
                    cmd("SCAN").arg(arguments).query(&mut self.connection)?;
                (self.cursor, self.listed) = ((next != 0).then_some(next), keys);
            } else {
                let keys = self.listed.split_off(self.listed.len().saturating_sub(READ_AT_ONCE));
                self.read_keys(keys)?;
            }
        }
        Ok(self.read.pop_front())
    }

    fn read_keys(&mut self, keys: Vec<Vec<u8>>) -> RedisResult<()> {
        let (mut types, mut strings) = (pipe(), pipe());
        for key in &keys {
            types.cmd("TYPE").arg(key).cmd("PTTL").arg(key);
        }
        // Expiries are relative, so the clocks of the servers need not agree.
        let now = SystemTime::now();
        let types: Vec<(String, i64)> = types.query(&mut self.connection)?;
        for (key, _) in keys.iter().zip(&types).filter(|(_, (kind, _))| kind == "string") {
            // `GETRANGE` does not tell an empty value from a deleted one.
            strings.cmd("GETRANGE").arg((key, 0, VALUE_BYTES_MAX)).cmd("EXISTS").arg(key);
        }
        let strings: Vec<(Vec<u8>, bool)> =
            if strings.is_empty() { Vec::new() } else { strings.query(&mut self.connection)? };
        let mut strings = strings.into_iter();
        for (key, (kind, left_ms)) in keys.into_iter().map(Bytes::from).zip(types) {
            let mut value = match kind.as_str() {
                "string" => match strings.next() {
                    Some((value, true)) if value.len() > VALUE_BYTES_MAX => Err(too_large()),
                    Some((value, true)) => Ok(value.into()),
                    _ => Err(Fate::Expired),
                },
                "hash" | "set" => self.read_collection(&key, kind == "hash")?,
                "none" => Err(Fate::Expired),
                other => Err(Fate::Skipped(format!("Atoll does not support type {other}"))),
            };
            if left_ms == -2 {
                value = Err(Fate::Expired);
            } else if key == "." || key == ".." {
                value = Err(Fate::Skipped("URLs cannot carry the keys . and ..".to_owned()));
            } else if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
                value = Err(Fate::Skipped(format!("a key must be 1 to {KEY_BYTES_MAX} bytes")));
            }
            let left = u64::try_from(left_ms).ok().map(|ms| ms.min(TTL_S_MAX * 1000));
            let object = value.map(|value| Object {
                key: key.clone(),
                value,
                is_change: kind != "string",
                content_type: None,
                meta: BTreeMap::new(),
                expires_at: left.map(|ms| now + Duration::from_millis(ms)),
                never_expires: false,
                is_sliding: false,
            });
            self.read.push_back((key, object));
        }
        Ok(())
    }

    /// The change that creates a hash or set.
    fn read_collection(&mut self, key: &[u8], is_hash: bool) -> RedisResult<Result<Bytes, Fate>> {
        let (mut cursor, mut items, mut bytes) = (0_u64, Vec::new(), 0);
        loop {
            let mut step = pipe();
            step.cmd(if is_hash { "HSCAN" } else { "SSCAN" }).arg((
                key,
                cursor,
                "COUNT",
                READ_AT_ONCE,
            ));
            // A key that is deleted between two pages must not be stored in part.
            let ((next, page), exists): ((u64, Vec<Vec<u8>>), bool) =
                step.cmd("EXISTS").arg(key).query(&mut self.connection)?;
            bytes += page.iter().map(Vec::len).sum::<usize>();
            items.extend(page.into_iter().map(Bytes::from));
            match next {
                _ if !exists => return Ok(Err(Fate::Expired)),
                _ if bytes > VALUE_BYTES_MAX => return Ok(Err(too_large())),
                0 => break,
                next => cursor = next,
            }
        }
        if is_hash && self.has_field_expiries(key, &items)? {
            return Ok(Err(Fate::Skipped("Atoll does not support hash field expiry".to_owned())));
        }
        Ok(match if is_hash { hash_change(items) } else { set_change(items) } {
            Some(change) if change.len() > VALUE_BYTES_MAX => Err(too_large()),
            Some(change) => check_new_state(&change).map(|()| change).map_err(Fate::Skipped),
            None => Err(Fate::Skipped(format!(
                "field names and members must be UTF-8 of at most {CRDT_NAME_BYTES_MAX} bytes"
            ))),
        })
    }

    fn has_field_expiries(&mut self, key: &[u8], pairs: &[Bytes]) -> RedisResult<bool> {
        let names: Vec<&[u8]> = pairs.iter().step_by(2).map(|name| &name[..]).collect();
        let left =
            cmd("HPTTL").arg((key, "FIELDS", names.len(), names)).query(&mut self.connection);
        Ok(optional(left)?.is_some_and(|left: Vec<i64>| left.iter().any(|ms| *ms >= 0)))
    }
}
