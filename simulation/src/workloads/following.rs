//! Consumers that keep copies of buckets by their change feeds. Each [`Poll`] goes to a random router, and
//! each of its reads to a random coordinator, so all three may see different rings and properties.
//!
//! In the end every copy must equal its bucket. A cursor may expire only if its consumer has not caught up
//! for `feed_s`, or the feed was enabled twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::limits::FEED_S_MIN;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::registers::{BucketEntry, Feed, WriteStamp};
use dynamo_core::membership::view::Delta;
use dynamo_core::requests::feed::cursor::Cursor;
use dynamo_core::requests::feed::message::Shard;
use dynamo_core::requests::feed::poll::{Expiry, Poll, PollError, PollPlan};
use dynamo_core::requests::listing::page::NoPage;
use dynamo_core::requests::quorum::GetOutcome;
use dynamo_core::requests::write::ReadNeeds;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::Record;

use crate::cluster::founding::{buckets, key_of, object};
use crate::cluster::network::{Body, ClientOp, Endpoint, Message, Reply, Request};
use crate::cluster::node::{ProcessState, Requester};
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World, id_of, index_of};
use crate::config::SimConfig;
use crate::mutant::Mutant;

/// Behaviours that the runs with consumers must reach.
pub(crate) const FOLLOWING_MUST_COVER: &[&str] = &[
    "copy equal to its bucket",
    "cursor too old",
    "dead record reaped everywhere",
    "host replaced itself",
    "n lowered",
    "n raised",
    "node joined",
    "node left",
    "partition",
    "poll with an outdated ring",
    "power loss",
    "read of a poll with another n",
    "store rejected a position",
    "value expired",
];

const FEED: Feed = Feed { stamp: Hlc(0), seconds: FEED_S_MIN };

/// Time that a router waits for the pages, and for a read.
const TIMEOUT: Duration = Duration::from_millis(700);

/// Time in which all consumers must catch up with a cluster at rest.
const CATCH_UP_MAX: Duration = Duration::from_secs(60);

impl SimConfig {
    /// The run of a seed in which consumers follow all buckets.
    #[must_use]
    pub fn following(seed: u64) -> Self {
        let kinds = [
            Self::copies,
            Self::moving,
            Self::copies,
            Self::rebuilding,
            Self::copies,
            Self::reaping,
            Self::buffered,
        ];
        Self {
            damaged_feeds: seed.is_multiple_of(5),
            ..kinds[(seed % 7) as usize](seed).followed()
        }
    }

    /// The same run with consumers, and with agents that miss changes.
    pub(crate) fn followed(self) -> Self {
        Self {
            consumers: if self.copies { 12 } else { 3 },
            keys: self.keys.max(12),
            listers: 0,
            stalled_agents: true,
            skew: false,
            expiry: self.reap.is_some(),
            ..self
        }
    }
}

#[derive(Debug)]
pub(crate) struct Consumer {
    bucket: &'static Bucket,
    /// A bucket has one consumer for all keys, which enables its feed, and two that pause for long.
    shard: Shard,
    cursor: Option<String>,
    /// The last record of each key, and the time at which it was read.
    copy: BTreeMap<Key, (Record, WallMs)>,
    /// The beginning of its first poll, or of the last one that left nothing.
    caught_up: Mono,
    /// The end of its last poll without a change.
    idle_at: Mono,
    enablings: usize,
    /// The number of the messages and the timer that it waits for.
    call: u64,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    poll: Poll,
    host: usize,
    view: Arc<ClusterView>,
    began: Mono,
    /// `None` while pages arrive.
    keys: Option<Vec<ObjectKey>>,
    read: Vec<(Record, WallMs)>,
}

impl Consumer {
    pub(crate) fn new(index: usize, config: &SimConfig) -> Self {
        let count = config.consumers / 3;
        Self {
            bucket: buckets().nth(index % count).expect("three consumers for each bucket"),
            shard: Shard::new((index / count) as u8, 2).unwrap_or(Shard::WHOLE),
            cursor: None,
            copy: BTreeMap::new(),
            caught_up: Mono(0),
            idle_at: Mono(0),
            enablings: 0,
            call: 0,
            running: None,
        }
    }
}

/// The consumer and its router.
impl World {
    fn first_consumer(&self) -> Endpoint {
        self.nodes.len() + self.clients.len() + self.listers.len() + self.watchers.len()
    }

    pub(crate) fn consumer_at(&self, endpoint: Endpoint) -> Option<usize> {
        endpoint.checked_sub(self.first_consumer()).filter(|index| *index < self.consumers.len())
    }

    /// Sets the timer of a consumer, and returns the number for its next messages.
    fn await_call(&mut self, consumer: usize, pause: Duration) -> u64 {
        let call = self.number();
        self.consumers[consumer].call = call;
        self.after(pause, Event::PollStep { consumer, call });
        call
    }

    pub(crate) fn poll_later(&mut self, consumer: usize) {
        let is_lazy = self.consumers[consumer].shard != Shard::WHOLE;
        let most = match self.healed {
            true => 8_000,
            false if is_lazy && self.rng.chance(1, 20) => 250_000,
            false => 1_500,
        };
        let pause = Duration::from_millis(self.rng.below(most));
        self.await_call(consumer, pause);
    }

    pub(crate) fn poll_step(&mut self, consumer: usize, call: u64) {
        match &self.consumers[consumer].running {
            _ if self.consumers[consumer].call != call => {}
            None => self.start_poll(consumer),
            Some(Running { keys: None, .. }) => self.read_next(consumer),
            Some(_) => self.end_poll(consumer),
        }
    }

    fn start_poll(&mut self, consumer: usize) {
        let host = self.rng.below(self.nodes.len() as u64) as usize;
        let is_up = self.nodes[host].life == ProcessState::Running && !self.is_given_up(host);
        let Some(view) = self.nodes[host].agent.view.clone().filter(|_| is_up) else {
            self.await_call(consumer, TIMEOUT / 4);
            return;
        };
        let Consumer { bucket, shard, cursor, .. } = &self.consumers[consumer];
        let cursor =
            cursor.as_ref().map(|it| Cursor::decode(it.as_bytes()).expect("its own cursor"));
        let limit = [1, 3, 50][self.rng.below(3) as usize];
        let plan = PollPlan { bucket: (*bucket).clone(), shard: *shard, cursor, limit };
        let (poll, requests) = match Poll::start(plan, &view, self.wall(host)) {
            Ok(started) => started,
            Err(error) => return self.poll_failed(consumer, host, &error),
        };
        let (from, call) = (self.first_consumer() + consumer, self.await_call(consumer, TIMEOUT));
        for (node, request) in requests {
            if self.network.connects(host, index_of(node)) {
                self.send(
                    from,
                    index_of(node),
                    Body::Request { call, request: Request::Feed(request) },
                );
            }
        }
        let running = Running { poll, host, view, began: self.now, keys: None, read: Vec::new() };
        self.consumers[consumer].running = Some(running);
    }

    pub(crate) fn consumer_receives(&mut self, consumer: usize, message: Message) {
        let (call, reply) = match message.body {
            Body::Reply { call, reply, .. } => (call, reply),
            Body::Refused { call } | Body::Answer { request: call, .. } => (call, Reply::Failed),
            _ => return,
        };
        if matches!(&reply, Reply::Feed(page) if page.is_rewound) {
            self.covered("store rejected a position");
        }
        let Consumer { call: awaited, running, .. } = &mut self.consumers[consumer];
        let Some(Running { poll, keys, read, .. }) = running.as_mut().filter(|_| call == *awaited)
        else {
            return;
        };
        match reply {
            Reply::Feed(page) => poll.on_response(id_of(message.from), Ok(*page)),
            _ if keys.is_none() => poll.on_response(id_of(message.from), Err(NoPage::Silent)),
            Reply::Entry(record, n, at) if poll.check_read(n).is_ok() => read.push((record, at)),
            Reply::Entry(..) => {
                self.covered("read of a poll with another n");
                return self.end_poll(consumer);
            }
            _ => return self.end_poll(consumer),
        }
        // Often it does not wait for the stragglers.
        if poll.open().next().is_none()
            || (!self.healed && poll.is_covered() && self.rng.chance(1, 3))
        {
            self.read_next(consumer);
        }
    }

    fn read_next(&mut self, consumer: usize) {
        let Some(running) = &mut self.consumers[consumer].running else { return };
        let host = running.host;
        let keys = match running.keys.take().map_or_else(|| running.poll.keys(), Ok) {
            Ok(keys) => running.keys.insert(keys),
            Err(error) => return self.poll_failed(consumer, host, &error),
        };
        let Some(key) = keys.get(running.read.len()).and_then(key_of) else {
            return self.end_poll(consumer);
        };
        let sets = running.view.replica_sets(object(key));
        let nodes = [sets.read_targets(), sets.fallbacks].concat();
        let to = index_of(nodes[self.rng.below(nodes.len() as u64) as usize]);
        let (request, ask) = (self.await_call(consumer, TIMEOUT), Box::new(ClientOp::Get { key }));
        self.send(
            self.first_consumer() + consumer,
            to,
            Body::ClientOp { request, ask, may_decline: false },
        );
    }

    fn end_poll(&mut self, index: usize) {
        let Some(Running { poll, host, view, began, keys, read }) =
            self.consumers[index].running.take()
        else {
            return;
        };
        let keys = keys.unwrap_or_default();
        let passed =
            if self.config.is(Mutant::PollPassesFailedRead) { keys.len() } else { read.len() };
        let polled = match poll.finish(&keys[..passed], self.wall(host)) {
            Ok(polled) => polled,
            Err(error) => return self.poll_failed(index, host, &error),
        };
        if self.nodes.iter().any(|node| node.agent.version().number > view.version().number) {
            self.covered("poll with an outdated ring");
        }
        let read: Vec<_> = keys.iter().filter_map(key_of).zip(read).collect();
        for (key, (record, _)) in &read {
            self.note(|| {
                format!("consumer {index} at node {host}, key {key}: {:?}", record.clock())
            });
        }
        let consumer = &mut self.consumers[index];
        consumer.copy.extend(read);
        // It may crash before it saves the cursor.
        if consumer.cursor.is_none() || self.healed || self.rng.chance(9, 10) {
            if consumer.cursor.replace(polled.cursor.encode()).is_none() || !polled.more {
                consumer.caught_up = began;
            }
            if keys.is_empty() && !polled.more {
                consumer.idle_at = began;
            }
        }
        if polled.more {
            self.await_call(index, Duration::ZERO);
        } else {
            self.poll_later(index);
        }
    }

    fn poll_failed(&mut self, index: usize, host: usize, error: &PollError) {
        self.consumers[index].running = None;
        self.poll_later(index);
        let Consumer { bucket, shard, caught_up, .. } = self.consumers[index];
        let is_expected = match error {
            PollError::Behind | PollError::Unavailable(_) => return,
            PollError::Disabled(_) if shard != Shard::WHOLE => return,
            PollError::Disabled(_) => {
                return self.enable_feed(index, host);
            }
            PollError::Expired(Expiry::TooOld) => {
                self.covered("cursor too old");
                shard != Shard::WHOLE
                    && self.now.since(caught_up).as_secs() + 1 >= FEED.seconds.into()
            }
            PollError::Expired(Expiry::FeedChanged) => {
                self.consumers.iter().any(|it| it.bucket == bucket && it.enablings > 1)
            }
            _ => false,
        };
        if !is_expected {
            self.violate(format!("feed: consumer {index} is refused: {error}"));
        }
        (self.consumers[index].cursor, self.consumers[index].copy) = Default::default();
    }

    /// Enables a feed that no host knows. A concurrent change of N may undo that.
    fn enable_feed(&mut self, consumer: usize, at: usize) {
        let bucket = self.consumers[consumer].bucket;
        let hosts = (0..self.nodes.len()).filter(|node| !self.is_given_up(*node));
        let mut views = hosts.filter_map(|node| self.nodes[node].agent.view.as_ref());
        if views.any(|view| view.feed(bucket).is_some())
            || (self.healed && self.agreed_at.is_none())
        {
            return;
        }
        let registers = self.nodes[at].agent.membership.registers();
        let stamp = WriteStamp { at: Hlc::after(registers.latest(), self.wall(at)), by: id_of(at) };
        let known = registers.buckets.get(bucket.as_str()).cloned();
        let feed = Some(Feed { stamp: stamp.at, ..FEED });
        let entry =
            BucketEntry { stamp, feed, ..known.unwrap_or_else(|| BucketEntry::empty(stamp)) };
        self.consumers[consumer].enablings += 1;
        self.learn(at, Delta { buckets: [(bucket.to_string(), entry)].into(), ..Delta::default() });
    }
}

/// The coordinator of a poll's read.
impl World {
    /// `None` unless a consumer asks.
    pub(crate) fn needs_of_poll(&self, asker: Requester, at: usize, key: Key) -> Option<ReadNeeds> {
        let running = self.consumers[self.consumer_at(asker.client)?].running.as_ref();
        let (n, ..) = self.quorums(self.nodes[at].agent.view.as_deref(), key);
        let quorum = running.map_or(n, |running| running.poll.read_quorum().min(n));
        let (r, pr) =
            if self.config.is(Mutant::PollReadsOneReplica) { (1, 0) } else { (quorum, quorum) };
        Some(ReadNeeds { r, pr, notfound_ok: false, explain: false, lookup: None })
    }

    pub(crate) fn send_entry(&mut self, at: usize, asker: Requester, outcome: &GetOutcome) {
        let entry = Reply::Entry(outcome.record.clone(), outcome.n, self.wall(at));
        self.reply(at, asker.client, asker.request, entry);
    }
}

/// The checks.
impl World {
    pub(crate) fn feed_retention(&self) -> Duration {
        if self.consumers.is_empty() { Duration::ZERO } else { FEED.retention() }
    }

    /// Wakes all consumers, and waits until each has an equal copy and gets an empty page.
    pub(crate) fn check_consumers(&mut self) {
        let began = self.now;
        for index in 0..self.consumers.len() {
            self.consumers[index].running = None;
            self.await_call(index, Duration::ZERO);
        }
        for index in 0..self.consumers.len() {
            while self.violation.is_none() {
                let stale = (0..self.config.keys).find(|key| self.is_stale(index, *key));
                if stale.is_none() && self.consumers[index].idle_at >= began {
                    self.covered("copy equal to its bucket");
                    break;
                }
                if self.now.since(began) > CATCH_UP_MAX {
                    self.violate(format!(
                        "feed: consumer {index} does not catch up; stale key: {stale:?}"
                    ));
                }
                let until = self.now.plus(TIMEOUT);
                while self.now < until && self.step() {}
            }
        }
    }

    fn is_stale(&self, consumer: usize, key: Key) -> bool {
        let Consumer { bucket, shard, copy, .. } = &self.consumers[consumer];
        if object(key).bucket() != *bucket || !shard.contains(object(key).position()) {
            return false;
        }
        let owner = self.owners(key)[0];
        let (stored, (read, at)) =
            (self.nodes[owner].store.peek(key), copy.get(&key).cloned().unwrap_or_default());
        let shown = |record: &Record, at| -> BTreeSet<PutId> {
            record.visible(at).iter().map(|sibling| sibling.put_id).collect()
        };
        // A feed does not retract a write that the cluster has lost with all its copies.
        let mut kept = self.audit.puts_within(key, stored.clock());
        kept.extend(self.reaped.get(&key).into_iter().flatten());
        let has_lost_write = (self.config.loses_data() || self.config.lost_volumes > 0)
            && !self.audit.puts_within(key, read.clock()).is_subset(&kept);
        shown(&read, at) != shown(&stored, self.wall(owner)) && !has_lost_write
    }
}
