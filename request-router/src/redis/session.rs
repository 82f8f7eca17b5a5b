//! The state of one connection: its API key, database, version and transaction. It answers the
//! commands about these, and makes a job of every other.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dynamo_core::time::WallMs;
use service_kit::auth::api_keys::Principal;
use service_kit::http::accept::Endpoint;
use service_kit::http::body::ByteReservation;
use service_kit::http::error::ErrorCode;
use service_kit::shutdown::Shutdown;
use service_kit::text::escape_echo;

use super::Redis;
use super::command::{Command, Local, Request};
use super::database::Database;
use super::failure::Failure;
use super::info::REDIS_VERSION;
use super::pipeline::Arrival;
use super::reply::{Reply, Version};
use super::sentinel::{self, Sentinel};
use super::table::{Name, is, wrong_arity};
use super::transaction::{Folded, Transaction, aborted};
use super::unsupported::check_atomic;
use super::wire::{Limits, integer};
use crate::limits::{
    REDIS_ARGUMENTS_MAX, REDIS_EXTRA_BYTES_MAX, REDIS_LINE_BYTES_MAX, REDIS_SMALL_COMMAND_BYTES,
    REDIS_STRANGER_COMMANDS_MAX,
};

/// A command about data, with the state that its connection had when it arrived.
#[derive(Debug)]
pub(super) struct Job<'r> {
    pub(super) command: Command,
    pub(super) database: &'r Database,
    pub(super) source: IpAddr,
    /// The number of its connection.
    pub(super) connection: i64,
    /// `None` if this router asks for no API keys.
    pub(super) password: Option<Arc<str>>,
    /// Set if it stands for a transaction.
    pub(super) folded: Option<Folded>,
    pub(super) client_gone: Shutdown,
}

/// What a command leads to.
#[derive(Debug)]
pub(super) enum Task<'r> {
    Reply(Reply),
    Run(Job<'r>),
    /// `INFO`, with its caller and arguments.
    Info(Option<Arc<Principal>>, Vec<Bytes>),
}

#[derive(Debug)]
pub(super) struct Session<'r> {
    redis: &'r Redis,
    source: IpAddr,
    id: i64,
    sentinel: Sentinel<'r>,
    client_name: Option<Bytes>,
    database: &'r Database,
    /// The API key that was accepted last. It is checked again for every command.
    password: Option<Arc<str>>,
    /// Commands that came before it.
    commands_of_stranger: usize,
    transaction: Option<Transaction>,
    /// The refusal of a `WATCH`. The next transaction relies on it, and so is refused too.
    watch: Option<Failure>,
    pub(super) version: Version,
    /// True if no further command is taken.
    pub(super) is_over: bool,
    /// Ends the waits of its commands for admission.
    pub(super) client_gone: Shutdown,
}

impl<'r> Session<'r> {
    pub(super) fn new(redis: &'r Redis, source: IpAddr, dialed: Endpoint) -> Self {
        Self {
            redis,
            source,
            id: redis.connections.fetch_add(1, Ordering::Relaxed) + 1,
            sentinel: Sentinel::new(redis, dialed),
            client_name: None,
            database: &redis.databases[0],
            password: None,
            commands_of_stranger: 0,
            transaction: None,
            watch: None,
            version: Version::Resp2,
            is_over: false,
            client_gone: Shutdown::new(),
        }
    }

    /// True if the client has yet to show an API key.
    pub(super) fn is_stranger(&self) -> bool {
        self.redis.app.keys.is_some() && self.password.is_none()
    }

    /// Checks that the client has an API key that is valid now, if it needs one.
    pub(super) fn check_key(&self) -> Result<(), Failure> {
        self.caller().map(drop)
    }

    fn caller(&self) -> Result<Option<Arc<Principal>>, Failure> {
        match (&self.redis.app.keys, &self.password) {
            (None, _) => Ok(None),
            (Some(_), None) => Err(Failure::no_key()),
            (Some(keys), Some(password)) => Ok(Some(keys.principal_now(password)?)),
        }
    }

    /// The limits of the next command.
    pub(super) fn limits(&self) -> Limits {
        if self.is_stranger() {
            let (arguments, bytes) = (REDIS_STRANGER_COMMANDS_MAX, REDIS_SMALL_COMMAND_BYTES);
            return Limits { arguments, argument_bytes: bytes, command_bytes: bytes };
        }
        let value_bytes = self.redis.app.config.limits.value_bytes;
        Limits {
            arguments: REDIS_ARGUMENTS_MAX,
            argument_bytes: value_bytes.max(REDIS_LINE_BYTES_MAX),
            command_bytes: value_bytes + REDIS_EXTRA_BYTES_MAX,
        }
    }

    /// The refusal of a command that is beyond these limits.
    pub(super) fn too_large(&mut self) -> Failure {
        if self.is_stranger() {
            self.is_over = true;
            return Failure::no_key();
        }
        let Limits { arguments, argument_bytes, command_bytes } = self.limits();
        Failure::unsupported(format_args!(
            "the command is too large: it has at most {arguments} arguments of {argument_bytes} \
             bytes each, and {command_bytes} bytes in all"
        ))
    }

    /// Notes that a command was refused before it was queued or run.
    pub(super) fn refused(&mut self, failure: &Failure) {
        if let Some(transaction) = &mut self.transaction {
            transaction.doom(failure);
        }
    }

    /// Waits for the next message of its subscriptions; `None` at once if it has none.
    pub(super) async fn event(&mut self) -> Option<(Arrival, Task<'r>)> {
        let messages = self.sentinel.event().await?;
        Some(self.unasked(messages))
    }

    /// The last messages of its subscriptions, when this router dismisses the client.
    pub(super) fn farewell(&self) -> Option<(Arrival, Task<'r>)> {
        self.sentinel.farewell().map(|messages| self.unasked(messages))
    }

    fn unasked(&self, messages: Reply) -> (Arrival, Task<'r>) {
        let (name, version) = (Name::Unknown, self.version);
        (Arrival { name, version, bytes: 0, memory: Vec::new() }, Task::Reply(messages))
    }

    /// True if a client could not tell a reply from a message, as in RESP2 with a subscription.
    fn only_listens(&self) -> bool {
        self.sentinel.is_subscribed() && self.version == Version::Resp2
    }

    /// Takes a command. `memory` is its share of the budget; a transaction keeps it until `EXEC`.
    pub(super) fn take(
        &mut self,
        name: Name,
        words: Vec<Bytes>,
        memory: &mut Vec<ByteReservation>,
    ) -> Result<Task<'r>, Failure> {
        if self.is_stranger() {
            self.commands_of_stranger += 1;
            self.is_over = self.commands_of_stranger > REDIS_STRANGER_COMMANDS_MAX;
            if self.is_over || !matches!(name.as_str(), "auth" | "hello" | "quit") {
                return Err(Failure::no_key());
            }
        }
        if self.only_listens()
            && !(name.as_str().ends_with("subscribe") || matches!(name.as_str(), "ping" | "quit"))
        {
            return Err(Failure::refused(format_args!(
                "Can't execute '{}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT are allowed \
                 in this context",
                name.as_str()
            )));
        }
        let now = self.redis.app.clock.wall();
        if let Some(transaction) = &mut self.transaction
            && !matches!(name.as_str(), "multi" | "exec" | "discard" | "quit")
        {
            name.check(&words)?;
            transaction.queue(name, words, std::mem::take(memory))?;
            transaction.check(&self.redis.app.config.redis, now)?;
            return Ok(Task::Reply(Reply::Status("QUEUED")));
        }
        let request = name.read(&words, now);
        if name == Name::Refused("watch") {
            self.watch = request.clone().err();
        }
        match request? {
            Request::Data(command) => self.job(command, None),
            Request::Local(local) => self.answer(local, &words[1..], now, memory),
        }
    }

    fn job(&self, command: Command, folded: Option<Folded>) -> Result<Task<'r>, Failure> {
        check_atomic(&command, &self.redis.app.config.redis)?;
        let (database, source, password) = (self.database, self.source, self.password.clone());
        let (connection, client_gone) = (self.id, self.client_gone.clone());
        Ok(Task::Run(Job { command, database, source, connection, password, folded, client_gone }))
    }

    fn answer(
        &mut self,
        local: Local,
        arguments: &[Bytes],
        now: WallMs,
        memory: &mut Vec<ByteReservation>,
    ) -> Result<Task<'r>, Failure> {
        // The others must work without a valid key, or they leave the check to their job.
        if matches!(local, Local::Ping | Local::Echo | Local::Client | Local::Select) {
            self.check_key()?;
        }
        let reply = match local {
            Local::Sentinel => self.discover(arguments)?,
            Local::Role => self.check_key().map(|()| sentinel::role())?,
            Local::Subscribe(by) => {
                self.check_key().and_then(|()| self.sentinel.subscribe(by, arguments))?
            }
            Local::Unsubscribe(by) => self.sentinel.unsubscribe(by, arguments),
            Local::Ping if self.only_listens() => sentinel::pong(arguments.first()),
            Local::Hello => self.hello(arguments)?,
            Local::Auth if arguments.len() > 2 => return Err(Failure::syntax()),
            Local::Auth => {
                self.authenticate(&arguments[arguments.len() - 1]).map(|()| Reply::OK)?
            }
            Local::Select => self.select(&arguments[0]).map(|()| Reply::OK)?,
            Local::Ping | Local::Echo => {
                arguments.first().cloned().map_or(Reply::Status("PONG"), Reply::Bulk)
            }
            Local::Info => return Ok(Task::Info(self.caller()?, arguments.to_vec())),
            Local::Client => self.client(arguments)?,
            Local::Quit => {
                self.is_over = true;
                Reply::OK
            }
            Local::Multi if self.transaction.is_some() => {
                return Err(Failure::refused("MULTI calls can not be nested"));
            }
            Local::Multi => {
                self.transaction = Some(Transaction::after(self.watch.take()));
                Reply::OK
            }
            Local::Discard => {
                self.transaction.take().ok_or_else(|| Failure::refused("DISCARD without MULTI"))?;
                Reply::OK
            }
            Local::Time => self.check_key().map(|()| Reply::time(now))?,
            Local::Unwatch => {
                self.watch = None;
                Reply::OK
            }
            Local::Exec => {
                let transaction = self.transaction.take();
                let transaction =
                    transaction.ok_or_else(|| Failure::refused("EXEC without MULTI"))?;
                let Some((command, folded)) = transaction.fold(now)? else {
                    return Ok(Task::Reply(Reply::Array(Vec::new())));
                };
                memory.extend(transaction.memory);
                return self.job(command, Some(folded)).map_err(|failure| aborted(&failure));
            }
        };
        Ok(Task::Reply(reply))
    }

    fn discover(&mut self, arguments: &[Bytes]) -> Result<Reply, Failure> {
        self.check_key()?;
        let reply = self.sentinel.command(arguments, self.source)?;
        self.is_over |= reply.is_none();
        Ok(reply.unwrap_or(Reply::Several(Vec::new())))
    }

    /// A router without API keys takes any password, as it ignores one over HTTP.
    fn authenticate(&mut self, password: &[u8]) -> Result<(), Failure> {
        let Some(keys) = &self.redis.app.keys else { return Ok(()) };
        let password = String::from_utf8_lossy(password);
        keys.authenticate_password(&password, self.source).map_err(|problem| {
            if problem.code() == ErrorCode::Unauthorized {
                let reason = "the password is not a valid Atoll API key; in a URL it follows a colon: \
                              rediss://:API_KEY@HOST";
                Failure::denied("WRONGPASS", reason)
            } else {
                problem.into()
            }
        })?;
        self.password = Some(password.into());
        Ok(())
    }

    fn hello(&mut self, arguments: &[Bytes]) -> Result<Reply, Failure> {
        let version = match arguments.first().map(|text| integer(text)) {
            None => self.version,
            Some(Some(2)) => Version::Resp2,
            Some(Some(3)) => Version::Resp3,
            Some(Some(_)) => {
                return Err(Failure::of_kind("NOPROTO", "unsupported protocol version"));
            }
            Some(None) => {
                return Err(Failure::refused("Protocol version is not an integer or out of range"));
            }
        };
        let (mut options, mut client_name) = (arguments.get(1..).unwrap_or_default(), None);
        loop {
            options = match options {
                [] => break,
                [word, _user, password, rest @ ..] if is(word, "auth") => {
                    self.authenticate(password)?;
                    rest
                }
                [word, name, rest @ ..] if is(word, "setname") => {
                    client_name = Some(name);
                    rest
                }
                [word, ..] => {
                    let reason = format!("Syntax error in HELLO option '{}'", escape_echo(word));
                    return Err(Failure::refused(reason));
                }
            };
        }
        self.check_key()?;
        if let Some(name) = client_name {
            self.set_name(name)?;
        }
        self.version = version;
        let text = |text: &'static str| Reply::Bulk(text.into());
        let fields = [
            ("server", text("atoll")),
            ("version", text(REDIS_VERSION)),
            ("proto", Reply::Number(if version == Version::Resp3 { 3 } else { 2 })),
            ("id", Reply::Number(self.id)),
            ("mode", text("standalone")),
            ("role", text("master")),
            ("modules", Reply::Array(Vec::new())),
        ];
        Ok(Reply::Map(fields.into_iter().flat_map(|(name, value)| [text(name), value]).collect()))
    }

    fn select(&mut self, number: &[u8]) -> Result<(), Failure> {
        let number = integer(number).ok_or_else(Failure::no_integer)?;
        let database = usize::try_from(number).ok().and_then(|n| self.redis.databases.get(n));
        self.database = database.ok_or_else(|| Failure::refused("DB index is out of range"))?;
        Ok(())
    }

    fn client(&mut self, arguments: &[Bytes]) -> Result<Reply, Failure> {
        let known = ["id", "getname", "setname", "setinfo"];
        match (known.into_iter().find(|name| is(&arguments[0], name)), &arguments[1..]) {
            (Some("id"), []) => Ok(Reply::Number(self.id)),
            (Some("getname"), []) => Ok(Reply::optional(self.client_name.clone())),
            (Some("setname"), [name]) => self.set_name(name).map(|()| Reply::OK),
            // Only `CLIENT LIST` would show it.
            (Some("setinfo"), [what, text]) if is(what, "lib-name") || is(what, "lib-ver") => {
                one_word(&escape_echo(what), text).map(|()| Reply::OK)
            }
            (Some("setinfo"), [what, _]) => {
                Err(Failure::refused(format_args!("Unrecognized option '{}'", escape_echo(what))))
            }
            (Some(name), _) => Err(wrong_arity(&format!("client|{name}"))),
            (None, _) => Err(Failure::refused(format_args!(
                "unknown subcommand '{}'; Atoll has CLIENT ID, GETNAME, SETNAME and SETINFO",
                escape_echo(&arguments[0])
            ))),
        }
    }

    fn set_name(&mut self, name: &[u8]) -> Result<(), Failure> {
        one_word("Client names", name)?;
        if name.len() > REDIS_SMALL_COMMAND_BYTES {
            let reason = format!("a client name has at most {REDIS_SMALL_COMMAND_BYTES} bytes");
            return Err(Failure::refused(reason));
        }
        self.client_name = (!name.is_empty()).then(|| Bytes::copy_from_slice(name));
        Ok(())
    }
}

fn one_word(what: &str, text: &[u8]) -> Result<(), Failure> {
    if text.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    let reason = "cannot contain spaces, newlines or special characters.";
    Err(Failure::refused(format_args!("{what} {reason}")))
}
