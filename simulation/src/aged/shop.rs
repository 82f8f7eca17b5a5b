//! The workload: a shop whose customers use any host of any region, and leave pages open for days.

use std::collections::VecDeque;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::requests::write::Write;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::client_view::news::context_at;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::crdt::stored::{is_crdt, joined};
use dynamo_core::versions::record::expired::written_expiry;
use dynamo_core::versions::record::{Record, Value};
use serde_json::{Value as Json, json};

use super::DAY;
use super::reference::{Items, Operation, Reference, Removal, Response, Shown};
use crate::regions::cluster::{LOGIN_BUCKET, LWW_BUCKET};
use crate::regions::node::SKEW;
use crate::regions::world::World;
use crate::values::{change_action, text_of};

/// The pages of one object that its customer keeps open.
const PAGES: usize = 3;

/// The requests of one visit with a [`Kind::Login`].
const REQUESTS: u128 = 3;

/// The attempts of one write.
const ATTEMPTS: usize = 3;

/// The pieces of one line in a cart. Piece `i` adds `2^i`, so a quantity tells its pieces.
const PIECES: u32 = 40;

/// The kinds of objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A map of quantities that expires. Every change extends it.
    Cart,
    /// A set that never expires.
    List,
    /// A map of counters that are never removed.
    Views,
    /// A register.
    Address,
    /// A plain value that expires, in a `lww` bucket.
    Session,
    /// A plain value with siblings.
    Note,
    /// A session that every request saves, in a bucket with `delete_wins`.
    Login,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::Cart,
        Self::List,
        Self::Views,
        Self::Address,
        Self::Session,
        Self::Note,
        Self::Login,
    ];

    /// The number of objects.
    pub(super) fn count(self) -> usize {
        match self {
            Self::Cart => 12,
            Self::Session | Self::Note => 6,
            Self::List | Self::Login => 3,
            Self::Views | Self::Address => 1,
        }
    }

    fn time_to_live(self) -> Option<Duration> {
        match self {
            Self::Cart => Some(2 * DAY),
            Self::Session => Some(DAY),
            Self::Login => Some(5 * DAY),
            Self::List | Self::Views | Self::Address | Self::Note => None,
        }
    }

    /// What a read of `record` shows at `now`.
    pub(super) fn shown(self, record: &Record, now: WallMs) -> Shown {
        let plain = record.visible(now).into_iter().filter(|sibling| !is_crdt(sibling));
        let mut items: Items = plain.filter_map(|sibling| text_of(&sibling.content)).collect();
        let state = joined(record).filter(|state| state.is_live(now));
        let json = state.and_then(|state| serde_json::from_slice(&state.to_json()).ok());
        let mut counts = Shown::default().counts;
        match json.unwrap_or(Json::Null) {
            Json::String(value) => items.extend([value]),
            Json::Array(all) => items.extend(all.iter().flat_map(Json::as_str).map(str::to_owned)),
            Json::Object(fields) => {
                counts.extend(fields.into_iter().map(|(name, n)| (name, n.as_i64().unwrap_or(-1))));
            }
            _ => {}
        }
        if self == Self::Cart {
            for (line, quantity) in std::mem::take(&mut counts) {
                let pieces = (0..i64::BITS).filter(|piece| quantity >> piece & 1 == 1);
                items.extend(pieces.map(|piece| format!("{line}/{piece}")));
            }
        }
        Shown { items, counts }
    }
}

/// The result of a read that a customer has in a tab.
#[derive(Debug, Clone, Default)]
struct Page {
    items: Items,
    context: Option<CausalContext>,
}

/// One object, and what its customer knows.
#[derive(Debug)]
pub(super) struct Object {
    pub(super) kind: Kind,
    pub(super) key: ObjectKey,
    pub(super) reference: Reference,
    /// The newest first.
    pages: VecDeque<Page>,
    /// The pieces that were ever added to a cart.
    pieces: Items,
    /// True if all replicas have been equal since the last write.
    pub(super) is_settled: bool,
}

/// A write that a customer is about to send.
struct Intent {
    action: Action,
    context: Option<CausalContext>,
    operation: Operation,
    /// The region and host to which it is sent; any if `None`.
    host: Option<(usize, usize)>,
    session: SessionHints,
}

impl Intent {
    fn new(action: Action, adds: Option<String>) -> Self {
        let operation = Operation { adds, ..Operation::default() };
        Self { action, context: None, operation, host: None, session: SessionHints::default() }
    }

    /// The same write, which also removes the `items` of a page.
    fn removing(mut self, items: Items, page: Page) -> Self {
        (self.operation.removes, self.context) = (Removal::Seen(items), page.context);
        self
    }

    fn replacing_all(mut self) -> Self {
        self.operation.removes = Removal::Earlier;
        self
    }
}

impl Object {
    pub(super) fn new(kind: Kind, number: u128) -> Self {
        let bucket = match kind {
            Kind::Session => LWW_BUCKET,
            Kind::Login => LOGIN_BUCKET,
            _ => "shop",
        };
        Self {
            kind,
            key: ObjectKey::parse(bucket, &format!("{kind:?}-{number}")).expect("a valid name"),
            reference: Reference::default(),
            pages: VecDeque::new(),
            pieces: Items::new(),
            is_settled: true,
        }
    }

    /// The customer may load a page, and then sends one write from any open page. A map of views has
    /// so many `counters`.
    pub(super) fn visit(&mut self, world: &mut World, id: PutId, counters: usize) {
        self.wait_out_skew(world);
        if self.kind == Kind::Login {
            return self.use_login(world, id);
        }
        if world.random.chance(2, 3) {
            let host = world.any_host();
            self.load_page(world, host);
        }
        let tab = if world.random.chance(2, 3) { 0 } else { world.below(PAGES) };
        let page = self.pages.get(tab).cloned().unwrap_or_default();
        let expires_at = self.kind.time_to_live().map(|time| world.now.plus(time));
        let (name, draw) = (id.0.to_string(), world.below(20));
        let chosen = page.items.iter().nth(world.below(page.items.len().max(1))).cloned();
        let change = |json: Json| change_action(&json.to_string(), expires_at);
        let value = Value { bytes: name.clone().into(), expires_at, ..Value::default() };
        let (put, delete) = (Action::Put(value), Intent::new(Action::Delete, None));
        let intent = match (self.kind, draw, chosen) {
            (Kind::Cart | Kind::Session, 10..15, _) => {
                let session = SessionHints { is_renewal: true, ..SessionHints::default() };
                Intent { session, ..Intent::new(Action::Touch { expires_at }, None) }
            }
            (Kind::Cart, 0..2, Some(_)) | (Kind::Note, 0..5, Some(_)) => {
                delete.removing(page.items.clone(), page)
            }
            (Kind::Cart, 2..5, Some(piece)) => {
                let is_of_line = |other: &&String| line_of(other) == line_of(&piece);
                let pieces = page.items.iter().filter(is_of_line).cloned().collect();
                Intent::new(change(json!({ "drop": [line_of(&piece)] })), None)
                    .removing(pieces, page)
            }
            (Kind::Cart, _, piece) => {
                let line = piece.as_deref().filter(|_| draw < 10).map_or(name.as_str(), line_of);
                let (line, piece) = self.next_piece(line, &name);
                let json = json!({ "update": { &line: { "increment": 1_i64 << piece } } });
                Intent::new(change(json), Some(format!("{line}/{piece}")))
            }
            // Lists have about twenty members.
            (Kind::List, _, Some(member)) if 2 * draw < page.items.len() => {
                Intent::new(change(json!({ "remove": [member] })), None)
                    .removing([member].into(), page)
            }
            (Kind::List, ..) => Intent::new(change(json!({ "add": [name] })), Some(name)),
            (Kind::Views, ..) => views(world.below(counters), counters, change),
            (Kind::Address, ..) => {
                Intent::new(change(json!({ "set": name })), Some(name)).replacing_all()
            }
            (Kind::Session, 0..4, _) => delete.replacing_all(),
            (Kind::Session | Kind::Login, ..) => Intent::new(put, Some(name)).replacing_all(),
            (Kind::Note, ..) => Intent::new(put, Some(name)).removing(page.items.clone(), page),
        };
        let expires_at = expires_at.filter(|_| intent.action != Action::Delete);
        self.send(world, id, intent, expires_at);
    }

    /// Requests of one browser at any hosts: each reads the session, and then saves it or logs out.
    /// The key is used again only when every logout has reached all replicas.
    fn use_login(&mut self, world: &mut World, id: PutId) {
        for request in 0..REQUESTS {
            world.now = world.now.plus(2 * SKEW);
            self.wait_out_skew(world);
            let (id, host) = (PutId(id.0 | request << 64), world.any_host());
            self.pages.clear();
            self.load_page(world, host);
            let Some(page) = self.pages.pop_front() else { continue };
            let (alive_at, name) = (Some(world.now), id.0.to_string());
            (0..world.below(12)).for_each(|_| world.work_anywhere());
            let expires_at = self.kind.time_to_live().map(|time| world.now.plus(time));
            let put = |name: &String| {
                Action::Put(Value { bytes: name.clone().into(), expires_at, ..Value::default() })
            };
            let intent = match (page.items.first(), world.below(12)) {
                (_, 0) => {
                    self.delete(world, id);
                    continue;
                }
                (None, 1) if self.is_settled => Intent::new(put(&name), Some(name)),
                (None, _) => continue,
                (Some(name), draw) => {
                    if !self.reference.promised(world.now).any(|promised| promised == name) {
                        world.covered.insert("session saved after its logout");
                    }
                    let session = SessionHints { alive_at, ..SessionHints::default() };
                    Intent {
                        context: page.context.filter(|_| draw < 6),
                        session,
                        ..Intent::new(put(name), None)
                    }
                }
            };
            self.send(world, id, Intent { host: Some(host), ..intent }, expires_at);
        }
    }

    /// Waits while the outcome of a write would depend on the clock of its coordinator: near an
    /// expiry, and just after a write that its quorum may miss.
    fn wait_out_skew(&self, world: &mut World) {
        if world.regions.len() > 1 || !world.is_whole() {
            world.now = world.now.plus(SKEW);
        }
        while self.reference.may_expire_within(world.now, SKEW) {
            world.now = world.now.plus(SKEW);
        }
    }

    /// Deletes the object, whatever it holds.
    fn delete(&mut self, world: &mut World, id: PutId) {
        self.send(world, id, Intent::new(Action::Delete, None).replacing_all(), None);
    }

    /// An unused piece of `line`, or else the first piece of the new line `other`.
    fn next_piece(&mut self, line: &str, other: &str) -> (String, u32) {
        let mut all = (0..PIECES).map(|piece| (line, piece)).chain([(other, 0)]);
        let (line, piece) = all
            .find(|(line, piece)| self.pieces.insert(format!("{line}/{piece}")))
            .expect("the name of a write is new");
        (line.to_owned(), piece)
    }

    fn load_page(&mut self, world: &mut World, (region, router): (usize, usize)) {
        let now = world.now;
        let request = world.regions[region].request((router, &self.key), &mut world.random, now);
        if let Some(Ok(read)) = request.map(|mut request| request.get()) {
            let items = self.kind.shown(&read.record, now).items;
            self.pages.push_front(Page { items, context: context_at(&read.record, now, None) });
            self.pages.truncate(PAGES);
        }
    }

    /// Sends a write. After a failure or a lost response, the customer may retry it at the same host.
    fn send(&mut self, world: &mut World, id: PutId, intent: Intent, expires_at: Option<WallMs>) {
        let ((region, router), now) = (intent.host.unwrap_or_else(|| world.any_host()), world.now);
        self.is_settled = false;
        let Intent { action, context, operation, session, .. } = intent;
        let attempt = Attempt { has_idempotency_key: id.0.is_multiple_of(2), ..Attempt::default() };
        let mut write = Write { id, action, context, condition: None, attempt, session };
        let mut operation =
            Operation { at: now, response: Response::NotApplied, expires_at, ..operation };
        for _ in 0..ATTEMPTS {
            let is_lost = world.random.chance(1, 8);
            let request =
                world.regions[region].request((router, &self.key), &mut world.random, now);
            let Some(mut request) = request else { return };
            let result = request.write(write.clone());
            match &result {
                Ok(written) if !is_lost => {
                    operation.response = Response::Acknowledged;
                    operation.returned = self.kind.shown(&written.minted.record, now).items;
                    if written.is_skipped {
                        world.covered.insert("touch skipped");
                        let mut versions = written.minted.record.siblings();
                        operation.expires_at = versions.find_map(|it| written_expiry(&it.content));
                    }
                }
                Err(failure) if failure.outcome() == Outcome::NotApplied => {}
                Ok(_) | Err(_) => operation.response = Response::Unknown,
            }
            if result.is_ok_and(|written| written.minted.replayed) {
                world.covered.insert("retry replayed");
            }
            if operation.response == Response::Acknowledged {
                break;
            }
            write.attempt.is_retry = true;
        }
        let response = operation.response;
        self.reference.record(operation);
        world.covered.insert(match response {
            Response::Acknowledged => "write acknowledged",
            Response::Unknown => "write of unknown outcome",
            Response::NotApplied => "write refused",
        });
    }
}

fn line_of(piece: &str) -> &str {
    piece.split('/').next().unwrap_or(piece)
}

/// Increments a third of the counters, beginning with `first`.
fn views(first: usize, counters: usize, change: impl Fn(Json) -> Action) -> Intent {
    let name = |offset| format!("article-{}", (first + offset) % counters);
    let names: Vec<String> = (0..counters / 3).map(name).collect();
    let update: Json = names.iter().map(|name| (name, json!({ "increment": 1 }))).collect();
    let mut intent = Intent::new(change(json!({ "update": update })), None);
    intent.operation.increments = names;
    intent
}
