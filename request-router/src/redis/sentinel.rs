//! The discovery commands of Redis Sentinel.
//!
//! Every router serves every key, so there is no election: a router names itself as the master
//! while it can serve. Otherwise it ends the connection, and the client asks the next router in
//! its list. So a client's master is always an address that it has just reached.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::Bytes;
use service_kit::http::accept::Endpoint;
use service_kit::text::{escape_echo, hex};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use super::Redis;
use super::failure::Failure;
use super::glob::Pattern;
use super::reply::Reply;
use super::table::{is, wrong_arity};
use crate::limits::{SENTINEL_CHANNEL_BYTES_MAX, SENTINEL_SUBSCRIPTIONS_MAX};

/// The event that offers this router as the master.
const SWITCH_MASTER: &str = "+switch-master";

/// An event that makes go-redis ask for the master again. Unlike a switch, it moves no client here.
const RECONFIGURED: &str = "+replica-reconf-done";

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

    /// Runs `SENTINEL`; `None` if the connection must end without a reply. After an error, some
    /// clients would not ask the next router.
    pub(super) fn command(
        &self,
        arguments: &[Bytes],
        source: IpAddr,
    ) -> Result<Option<Reply>, Failure> {
        let app = &self.redis.app;
        self.redis.failover.note_discovery(source, app.clock.mono());
        let can_serve = app.serving.borrow().outage.is_none();
        can_serve.then(|| self.answer(arguments)).transpose()
    }

    fn answer(&self, arguments: &[Bytes]) -> Result<Reply, Failure> {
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
            ("sentinels", _) => {
                Ok(Reply::Array(self.others().iter().map(describe_sentinel).collect()))
            }
            _ => Ok(Reply::Array(Vec::new())),
        }
    }

    /// The Redis ports of the other members, which are taken to be as far from their HTTP ports as
    /// here. Behind a port mapping they are unknown.
    fn others(&self) -> Vec<Endpoint> {
        let (app, own) = (&self.redis.app, &self.master);
        let port_of = |address: &str| address.rsplit_once(':')?.1.parse::<u16>().ok();
        let ring = app.watch.current().filter(|_| self.redis.advertised.is_none());
        let (Some(ring), Some(http)) = (ring, port_of(&app.config.listen)) else {
            return Vec::new();
        };
        let other = |address: &str| {
            let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned();
            let port = port_of(address)?.wrapping_add(own.port.wrapping_sub(http));
            (host != own.host || port != own.port).then_some(Endpoint { host, port })
        };
        ring.view.members().filter_map(|info| other(info.addresses.router.as_deref()?)).collect()
    }

    fn describe(&self) -> Reply {
        let hosts = self.redis.app.watch.current().map_or(0, |ring| ring.view.members().count());
        let more = [
            ("flags", "master"),
            ("role-reported", "master"),
            ("config-epoch", "0"),
            ("num-slaves", "0"),
            ("num-other-sentinels", &hosts.saturating_sub(1).to_string()),
            ("quorum", "1"),
        ];
        describe(self.name(), &self.master, &more)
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
        self.switches.get_or_insert_with(|| self.redis.app.switches.subscribe());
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
        Some(self.messages(SWITCH_MASTER, &payload))
    }

    /// The messages that tell a subscriber to look for another master.
    pub(super) fn farewell(&self) -> Option<Reply> {
        let Endpoint { host, port } = &self.master;
        let payload = format!("master {} {host} {port}", self.name());
        self.is_subscribed().then(|| self.messages(RECONFIGURED, &payload))
    }

    fn messages(&self, event: &str, payload: &str) -> Reply {
        let matches = |glob| Pattern::new(glob).is_ok_and(|p| p.matches(event.as_bytes()));
        let messages = self.subscriptions.iter().filter_map(|(by, channel)| {
            let head = match by {
                By::Name if channel == event => vec![text("message")],
                By::Pattern if matches(channel) => {
                    vec![text("pmessage"), Reply::Bulk(channel.clone())]
                }
                _ => return None,
            };
            Some(Reply::Push([head, vec![text(event), text(payload)]].concat()))
        });
        Reply::Several(messages.collect())
    }
}

fn run_id(Endpoint { host, port }: &Endpoint) -> String {
    hex(&Sha256::digest(format!("{host}:{port}"))[..20])
}

fn describe(name: &str, at: &Endpoint, more: &[(&str, &str)]) -> Reply {
    let (port, id) = (at.port.to_string(), run_id(at));
    let first = [("name", name), ("ip", &at.host), ("port", &port), ("runid", &id)];
    Reply::Map(
        first.iter().chain(more).flat_map(|(name, value)| [text(name), text(value)]).collect(),
    )
}

fn describe_sentinel(at: &Endpoint) -> Reply {
    describe(&run_id(at), at, &[("flags", "sentinel")])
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
