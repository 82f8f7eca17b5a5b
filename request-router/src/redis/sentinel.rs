//! The discovery commands of Redis Sentinel.
//!
//! Every router serves every key, so there is no election: a router names itself as the master
//! while it can serve. Otherwise it ends the connection, and the client asks the next router in
//! its list. So a client is never sent to an address that it has not just reached.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::Bytes;
use service_kit::http::accept::Endpoint;
use service_kit::text::escape_echo;
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use super::Redis;
use super::failover::not_serving;
use super::failure::Failure;
use super::glob::Pattern;
use super::reply::Reply;
use super::table::{is, wrong_arity};
use crate::limits::{SENTINEL_CHANNEL_BYTES_MAX, SENTINEL_SUBSCRIPTIONS_MAX};

/// The only channel that has messages.
const SWITCH_MASTER: &str = "+switch-master";

/// Names without a sign that Lettuce and node-redis subscribe to.
const UNSIGNED_EVENTS: [&[u8]; 3] =
    [b"failover-end", b"failover-end-for-timeout", b"switch-master"];

/// How a subscription selects channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum By {
    Name,
    Pattern,
}

/// The Sentinel state of one connection.
#[derive(Debug)]
pub(super) struct Sentinel<'r> {
    redis: &'r Redis,
    /// The address of this router for this client.
    master: Endpoint,
    subscriptions: BTreeSet<(By, Bytes)>,
    /// Set while there are subscriptions.
    switches: Option<watch::Receiver<()>>,
}

impl<'r> Sentinel<'r> {
    pub(super) fn new(redis: &'r Redis, dialed: Endpoint) -> Self {
        let master = redis.advertised.clone().unwrap_or(dialed);
        Self { redis, master, subscriptions: BTreeSet::new(), switches: None }
    }

    fn name(&self) -> &str {
        &self.redis.app.config.redis.sentinel_name
    }

    /// Runs `SENTINEL`.
    pub(super) fn command(&self, arguments: &[Bytes], source: IpAddr) -> Result<Reply, Failure> {
        let app = &self.redis.app;
        self.redis.failover.note_discovery(source, app.clock.mono());
        if let Some(outage) = &app.serving.borrow().outage {
            return Err(not_serving(outage));
        }
        const ADDRESS: &str = "get-master-addr-by-name";
        let known = [ADDRESS, "masters", "master", "replicas", "slaves", "sentinels"];
        let Some(command) = known.into_iter().find(|name| is(&arguments[0], name)) else {
            return Err(Failure::refused(format_args!(
                "unknown subcommand '{}'; Atoll has SENTINEL {}",
                escape_echo(&arguments[0]),
                known.join(", ").to_uppercase()
            )));
        };
        match (command, &arguments[1..]) {
            ("masters", []) => Ok(Reply::Array(vec![self.describe()])),
            ("masters", _) | (_, [] | [_, _, ..]) => {
                Err(wrong_arity(&format!("sentinel|{command}")))
            }
            (ADDRESS, [name]) if name != self.name() => Ok(Reply::Nil),
            (_, [name]) if name != self.name() => Err(Failure::refused(format_args!(
                "No such master with that name; redis.sentinel_name is '{}'",
                self.name()
            ))),
            (ADDRESS, _) => {
                Ok(Reply::Array(vec![text(&self.master.host), text(&self.master.port.to_string())]))
            }
            ("master", _) => Ok(self.describe()),
            _ => Ok(Reply::Array(Vec::new())),
        }
    }

    fn describe(&self) -> Reply {
        let Endpoint { host, port } = &self.master;
        let hosts = self.redis.app.watch.current().map_or(0, |ring| ring.view.members().count());
        let digest = Sha256::digest(format!("{host}:{port}"));
        let id: Vec<_> = digest.iter().take(20).map(|byte| format!("{byte:02x}")).collect();
        let fields = [
            ("name", self.name()),
            ("ip", host),
            ("port", &port.to_string()),
            ("runid", &id.concat()),
            ("flags", "master"),
            ("role-reported", "master"),
            ("config-epoch", "0"),
            ("num-slaves", "0"),
            ("num-other-sentinels", &hosts.saturating_sub(1).to_string()),
            ("quorum", "1"),
        ];
        Reply::Map(fields.into_iter().flat_map(|(name, value)| [text(name), text(value)]).collect())
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.switches.is_some()
    }

    /// Subscribes to Sentinel's events, whose names mostly begin with a sign. An application's own
    /// channel is refused, because it would stay silent.
    pub(super) fn subscribe(&mut self, by: By, channels: &[Bytes]) -> Result<Reply, Failure> {
        let command = if by == By::Name { "subscribe" } else { "psubscribe" };
        let is_event = |channel: &Bytes| match &channel[..] {
            [b'+' | b'-', ..] => true,
            [b'*'] | [b'[', b'+' | b'-', ..] => by == By::Pattern,
            name => UNSIGNED_EVENTS.contains(&name),
        };
        if !channels.iter().all(is_event) {
            return Err(Failure::refused(format_args!(
                "{} is not supported, except for Sentinel's events: no messages pass between clients",
                command.to_uppercase()
            )));
        }
        if self.subscriptions.len() + channels.len() > SENTINEL_SUBSCRIPTIONS_MAX
            || channels.iter().any(|channel| channel.len() > SENTINEL_CHANNEL_BYTES_MAX)
        {
            return Err(Failure::refused(format_args!(
                "a connection has at most {SENTINEL_SUBSCRIPTIONS_MAX} subscriptions of \
                 {SENTINEL_CHANNEL_BYTES_MAX} bytes each"
            )));
        }
        self.switches.get_or_insert_with(|| self.redis.failover.switches.subscribe());
        let replies = channels.iter().map(|channel| {
            // A copy, so that the input buffer is not kept.
            self.subscriptions.insert((by, Bytes::copy_from_slice(channel)));
            self.confirm(command, Some(channel.clone()))
        });
        Ok(Reply::Several(replies.collect()))
    }

    /// Ends these subscriptions, or all of the kind if none is named.
    pub(super) fn unsubscribe(&mut self, by: By, channels: &[Bytes]) -> Reply {
        let command = if by == By::Name { "unsubscribe" } else { "punsubscribe" };
        let mut channels = channels.to_vec();
        if channels.is_empty() {
            let all = self.subscriptions.iter().filter(|(kind, _)| *kind == by);
            channels.extend(all.map(|(_, channel)| channel.clone()));
        }
        if channels.is_empty() {
            return self.confirm(command, None);
        }
        let replies = channels.into_iter().map(|channel| {
            self.subscriptions.remove(&(by, channel.clone()));
            self.confirm(command, Some(channel))
        });
        let reply = Reply::Several(replies.collect());
        self.switches.take_if(|_| self.subscriptions.is_empty());
        reply
    }

    fn confirm(&self, command: &str, channel: Option<Bytes>) -> Reply {
        let count = Reply::count(self.subscriptions.len());
        Reply::Push(vec![text(command), Reply::optional(channel), count])
    }

    /// Waits for the next event, and returns its messages; `None` at once without subscriptions.
    /// Safe to cancel.
    pub(super) async fn event(&mut self) -> Option<Reply> {
        self.switches.as_mut()?.changed().await.ok()?;
        let Endpoint { host, port } = &self.master;
        // The client's former master is unknown here. Clients read only the new one.
        let payload = format!("{} {host} {port} {host} {port}", self.name());
        let matches = |glob| Pattern::new(glob).is_ok_and(|p| p.matches(SWITCH_MASTER.as_bytes()));
        let messages = self.subscriptions.iter().filter_map(|(by, channel)| {
            let head = match by {
                By::Name if channel == SWITCH_MASTER => vec![text("message")],
                By::Pattern if matches(channel) => {
                    vec![text("pmessage"), Reply::Bulk(channel.clone())]
                }
                _ => return None,
            };
            Some(Reply::Push([head, vec![text(SWITCH_MASTER), text(&payload)]].concat()))
        });
        Some(Reply::Several(messages.collect()))
    }
}

/// The reply to `ROLE`: a master without replicas.
pub(super) fn role() -> Reply {
    Reply::Array(vec![text("master"), Reply::Number(0), Reply::Array(Vec::new())])
}

/// The reply to `PING` in RESP2 while there are subscriptions.
pub(super) fn pong(message: Option<&Bytes>) -> Reply {
    Reply::Array(vec![text("pong"), Reply::Bulk(message.cloned().unwrap_or_default())])
}

fn text(text: &str) -> Reply {
    Reply::Bulk(Bytes::copy_from_slice(text.as_bytes()))
}
