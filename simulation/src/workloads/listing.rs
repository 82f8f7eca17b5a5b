//! Simulated clients that list all keys, page after page, while nodes join, leave and crash. Their
//! routers drive [`PageOp`] as the real one does.
//! It also reads the keys that are *doubtful*: living at one replica, and deleted at another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::checks::fresh::Layout;
use crate::checks::listing::{Listed, check_listed};
use crate::cluster::founding::{PARTITIONS, bucket_keys, key_of, object};
use crate::cluster::network::{Body, ClientOp, Endpoint, Message, Reply, Request};
use crate::cluster::node::Requester;
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World, id_of, index_of};
use crate::config::{SimConfig, Workload};
use crate::mutant::Mutant;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::moves::Moves;
use dynamo_core::params::Durability;
use dynamo_core::requests::listing::message::{Name, NamesPage, NamesRequest, expiry_time};
use dynamo_core::requests::listing::page::{Draft, NoPage, PageOp, PagePlan, primaries_to_settle};
use dynamo_core::requests::listing::range::NameRange;
use dynamo_core::requests::write::ReadNeeds;
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::merge::reconciled;
use dynamo_core::versions::record::Record;

/// Time that a router waits for the pages of the nodes.
const PAGE: Duration = Duration::from_millis(700);

/// Most keys of a page; small, so that a listing has several.
const KEYS_PAGE: u64 = 3;

impl SimConfig {
    /// The run of a seed in which keys are listed while the ring changes. Nothing is lost.
    #[must_use]
    pub fn listing(seed: u64) -> Self {
        let run = Self {
            r: if seed.is_multiple_of(3) { 2 } else { 1 },
            keys: 12,
            listers: 2,
            workload: Workload::Interleaved,
            amnesiac: None,
            ..Self::moving(seed)
        };
        if seed % 3 == 2 { run.with_deletes() } else { run }
    }

    /// Such a run in which keys are deleted.
    #[must_use]
    pub fn listing_deletes(seed: u64) -> Self {
        Self::listing(3 * seed + 2)
    }

    fn with_deletes(self) -> Self {
        let workload = Workload::Deleting;
        let durability = Durability::Fsync;
        Self { r: 2, w: 2, workload, durability, keys: 6, requests: 40, pause_ms: 300, ..self }
    }
}

/// A client that lists.
#[derive(Debug)]
pub(crate) struct Lister {
    /// Index of the node whose agent the router follows.
    host: usize,
    listing: Option<Listing>,
}

#[derive(Debug)]
struct Listing {
    began: Mono,
    /// A key of its bucket.
    sample: Key,
    layout: Option<Layout>,
    /// As in [`Listed`].
    present: BTreeMap<Key, bool>,
    listed: Vec<ObjectKey>,
    range: NameRange,
    page: Option<Page>,
    settling: Option<Settling>,
}

/// A page whose doubtful keys are being read, one after the other.
#[derive(Debug)]
struct Settling {
    view: Arc<ClusterView>,
    draft: Draft,
    /// For each read so far: whether it has found a value, unless it has failed.
    results: Vec<Option<bool>>,
    /// The number of the running read.
    call: u64,
}

#[derive(Debug)]
struct Page {
    number: u64,
    view: Arc<ClusterView>,
    op: PageOp,
    /// Pages that are held back, and the number of nodes that have not answered (a bug, see
    /// [`Mutant::LongestPageEnds`]).
    held_back: (Vec<(NodeId, NamesPage)>, usize),
}

impl Lister {
    pub(crate) fn new(host: usize) -> Self {
        Self { host, listing: None }
    }
}

impl World {
    fn lister_endpoint(&self, lister: usize) -> usize {
        self.nodes.len() + self.clients.len() + lister
    }

    pub(crate) fn lister_at(&self, endpoint: Endpoint) -> Option<usize> {
        endpoint.checked_sub(self.lister_endpoint(0)).filter(|index| *index < self.listers.len())
    }

    fn begin_listing(&self, host: usize, sample: Key) -> Listing {
        let present = (0..self.config.keys)
            .filter(|key| object(*key).bucket() == object(sample).bucket())
            .filter(|key| self.is_everywhere(*key) || self.is_promised(host, *key))
            .map(|key| (key, self.lives_everywhere(key)));
        Listing {
            began: self.now,
            sample,
            layout: self.known_layout(host, sample),
            present: present.collect(),
            listed: Vec::new(),
            range: NameRange::new(b"", b"", None, None),
            page: None,
            settling: None,
        }
    }

    /// True if every holder has a value of `key` that no node knows to be superseded.
    fn lives_everywhere(&self, key: Key) -> bool {
        let values = self.living(key);
        let stored = self.nodes.iter().map(|node| node.store.peek(key));
        let hinted = self.nodes.iter().flat_map(|node| node.store.copies(key).cloned());
        let rule = self.config.reconciliation;
        let all = reconciled(stored.chain(hinted).fold(Record::default(), |a, b| a.sync(&b)), rule);
        !values.is_empty() && values.iter().all(|dot| all.sibling(dot).is_some())
    }

    /// Begins a listing, or its next page.
    pub(crate) fn list_step(&mut self, lister: usize) {
        if self.healed {
            return;
        }
        let Some(view) = self.nodes[self.listers[lister].host].agent.view.clone() else {
            return self.list_later(lister);
        };
        let (number, limit) = (self.number(), 1 + self.rng.below(KEYS_PAGE));
        let sample = bucket_keys().nth(lister).filter(|_| self.config.copies).unwrap_or(0);
        let (bucket, host) = (object(sample).bucket(), self.listers[lister].host);
        let begun = self.listers[lister].listing.take();
        let mut listing = begun.unwrap_or_else(|| self.begin_listing(host, sample));
        let plan = PagePlan {
            bucket: bucket.clone(),
            range: listing.range.clone(),
            limit: usize::try_from(limit).unwrap_or(1),
            r: self.quorums(Some(&view), sample).1,
            incomplete_ok: false,
        };
        let view = if self.config.is(Mutant::PendingOwnerLists) { all_held(&view) } else { view };
        let (op, questions) = PageOp::start(plan, &view);
        listing.page = Some(Page { number, view, op, held_back: (Vec::new(), questions.len()) });
        self.listers[lister].listing = Some(listing);
        self.ask_for_names(lister, number, questions);
        self.after(PAGE, Event::ListTimeout { lister, page: number });
        self.page_proceeds(lister);
    }

    fn list_later(&mut self, lister: usize) {
        let pause = Duration::from_millis(1 + self.rng.below(self.config.pause_ms));
        self.after(pause, Event::ListStep { lister });
    }

    fn ask_for_names(&mut self, lister: usize, page: u64, questions: Vec<(NodeId, NamesRequest)>) {
        let from = self.lister_endpoint(lister);
        for (node, request) in questions {
            let request = Request::Names(request);
            self.send(from, index_of(node), Body::Request { call: page, request });
        }
    }

    pub(crate) fn lister_receives(&mut self, lister: usize, message: Message) {
        let (call, reply) = match message.body {
            Body::Reply { call, reply, .. } => (call, reply),
            Body::Refused { call } | Body::Answer { request: call, .. } => (call, Reply::Failed),
            _ => return,
        };
        let lives = match &reply {
            Reply::Entry(record, _, wall) => Some(!record.visible(*wall).is_empty()),
            _ => None,
        };
        self.doubtful_key_read(lister, call, lives);
        let holds_back = self.config.is(Mutant::LongestPageEnds);
        let Some(page) = self.page_of(lister, call) else { return };
        let node = id_of(message.from);
        match reply {
            Reply::Names(names) if holds_back => {
                page.held_back.0.push((node, *names));
                page.answered_held_back();
            }
            Reply::Names(names) => page.op.on_page(node, *names),
            _ => {
                page.op.on_failure(node, NoPage::Silent);
                page.answered_held_back();
            }
        }
        self.page_proceeds(lister);
    }

    pub(crate) fn list_timeout(&mut self, lister: usize, number: u64) {
        self.doubtful_key_read(lister, number, None);
        let Some(page) = self.page_of(lister, number) else { return };
        page.feed_held_back();
        page.op.on_deadline();
        self.page_proceeds(lister);
    }

    /// The page that a lister waits for, if it has this number.
    fn page_of(&mut self, lister: usize, number: u64) -> Option<&mut Page> {
        let page = self.listers[lister].listing.as_mut()?.page.as_mut()?;
        (page.number == number).then_some(page)
    }

    fn page_proceeds(&mut self, lister: usize) {
        let newest = self.nodes[self.listers[lister].host].agent.view.clone();
        let Some(page) = self.listers[lister].listing.as_mut().and_then(|l| l.page.as_mut()) else {
            return;
        };
        let doctored = self.config.is(Mutant::PendingOwnerLists);
        if let Some(view) = newest.filter(|view| !Arc::ptr_eq(view, &page.view) && !doctored) {
            let (number, questions) = (page.number, page.op.on_view(&view));
            page.view = view;
            self.covered("view changed during a page of a listing");
            self.ask_for_names(lister, number, questions);
        }
        let Some(listing) = &mut self.listers[lister].listing else { return };
        let Some(outcome) = listing.page.as_ref().and_then(|page| page.op.outcome()) else {
            return;
        };
        let Some(Page { view, .. }) = listing.page.take() else { return };
        let Ok(draft) = outcome else {
            self.covered("page of a listing refused");
            return self.list_later(lister);
        };
        if Moves::of(&view).unsettled() > 0 {
            self.covered("page of a listing with a pending owner");
        }
        self.settle_page(lister, Settling { view, draft, results: Vec::new(), call: 0 });
    }

    /// Reads the next doubtful key of a page, or ends the page.
    fn settle_page(&mut self, lister: usize, mut settling: Settling) {
        let mut doubtful = settling.draft.candidates.iter().filter(|candidate| candidate.doubtful);
        let next = doubtful.nth(settling.results.len());
        let Some(key) = next.and_then(|candidate| key_of(&candidate.object)) else {
            return self.end_page(lister, settling);
        };
        let sets = settling.view.replica_sets(object(key));
        let nodes = [sets.read_targets(), sets.fallbacks].concat();
        let to = index_of(nodes[self.rng.below(nodes.len() as u64) as usize]);
        let request = self.number();
        settling.call = request;
        if let Some(listing) = &mut self.listers[lister].listing {
            listing.settling = Some(settling);
        }
        let ask = Box::new(ClientOp::Get { key });
        let body = Body::ClientOp { request, ask, may_decline: false };
        self.send(self.lister_endpoint(lister), to, body);
        self.after(PAGE, Event::ListTimeout { lister, page: request });
    }

    /// The requirements of a get, if it is the read of a doubtful key.
    pub(crate) fn needs_of_lister(&self, asker: Requester, key: Key) -> Option<ReadNeeds> {
        let lister = &self.listers[self.lister_at(asker.client)?];
        let settling = lister.listing.as_ref().and_then(|listing| listing.settling.as_ref());
        let view = settling.map(|settling| &*settling.view);
        let r = self.quorums(view, key).1;
        let pr = match view {
            _ if self.config.is(Mutant::DoubtfulReadIsSloppy) => 0,
            Some(view) => primaries_to_settle(&view.replica_sets(object(key)), r),
            None => r,
        };
        Some(ReadNeeds { r, pr, notfound_ok: false, explain: false, lookup: None })
    }

    fn doubtful_key_read(&mut self, lister: usize, call: u64, lives: Option<bool>) {
        let Some(listing) = &mut self.listers[lister].listing else { return };
        let Some(mut settling) = listing.settling.take_if(|it| it.call == call) else { return };
        if lives == Some(false) {
            self.covered("doubtful key was deleted");
        }
        settling.results.push(lives);
        self.settle_page(lister, settling);
    }

    fn end_page(&mut self, lister: usize, settling: Settling) {
        let mut results = settling.results.into_iter();
        let settled = settling.draft.settle(|_| results.next().flatten().ok_or(()));
        if let (Ok(draft), Some(listing)) = (settled, &mut self.listers[lister].listing) {
            listing.listed.extend(draft.candidates.into_iter().map(|key| key.object));
            match draft.end {
                Some(end) => listing.range = listing.range.after(&end),
                None => self.check_listing(lister),
            }
        }
        self.list_later(lister);
    }

    /// Checks a listing that has come to its end.
    fn check_listing(&mut self, lister: usize) {
        let Some(listing) = self.listers[lister].listing.take() else { return };
        self.covered("listing complete");
        let Listing { began, sample, layout, present, listed, .. } = listing;
        if !listed.is_sorted_by(|a, b| a.key() < b.key()) {
            self.violate(format!("listing: out of order, or a key twice: {listed:?}"));
        }
        let is_fresh = self.config.reads_meet_writes()
            && self.is_up_to_date(self.listers[lister].host, sample, layout);
        let keys = listed.iter().filter_map(key_of).collect();
        let listed = Listed { began, present, is_fresh, keys };
        self.note(|| format!("lister {lister}: {listed:?}"));
        self.demand(check_listed(&self.history, &listed, self.config.reconciliation));
    }

    /// The node's page of names.
    pub(crate) fn names(&self, at: usize, request: &NamesRequest) -> Reply {
        let node = &self.nodes[at];
        let (Some(inventory), Some(view)) = (&node.inventory, &node.agent.view) else {
            return Reply::Failed;
        };
        let mut held = PartitionSet::empty(PARTITIONS);
        for partition in PARTITIONS.iter() {
            let claims = self.config.is(Mutant::PendingOwnerLists)
                && inventory.accepts(partition, &request.bucket);
            if claims || inventory.confirms(view, node.id, partition, &request.bucket) {
                held.insert(partition);
            }
        }
        let is_asked = |name: &Name| {
            name.key >= request.from && request.to.as_ref().is_none_or(|to| name.key < to.0)
        };
        let doubts_clock = self.doubts_clock(at);
        let now = expiry_time(doubts_clock, self.wall(at));
        let name = |key: Key| {
            let living = !node.store.peek(key).visible(now).is_empty();
            Name { key: object(key).key().clone(), living }
        };
        let mut names: Vec<Name> = node
            .store
            .keys()
            .filter(|key| *object(*key).bucket() == request.bucket)
            .map(name)
            .filter(is_asked)
            .collect();
        names.sort_by(|a, b| a.key.cmp(&b.key));
        let living = names.iter().enumerate().filter(|(_, name)| name.living);
        let last = living.map(|(index, _)| index).nth(request.living.saturating_sub(1));
        let length = last.map_or(names.len(), |last| last + 1);
        let has_more = names.len() > length;
        names.truncate(length);
        let end = names.last().filter(|_| has_more).map(|name| name.key.clone());
        Reply::Names(Box::new(NamesPage { ring: view.version(), held, names, end, doubts_clock }))
    }
}

impl Page {
    fn answered_held_back(&mut self) {
        self.held_back.1 = self.held_back.1.saturating_sub(1);
        if self.held_back.1 == 0 {
            self.feed_held_back();
        }
    }

    /// Takes the pages that were held back, as if all of them ended where the longest does.
    fn feed_held_back(&mut self) {
        let pages = std::mem::take(&mut self.held_back.0);
        let ends: Option<Vec<Bytes>> = pages.iter().map(|(_, page)| page.end.clone()).collect();
        let longest = ends.and_then(|ends| ends.into_iter().max());
        for (node, page) in pages {
            self.op.on_page(node, NamesPage { end: longest.clone(), ..page });
        }
    }
}

/// The view in which every node holds exactly what it is to have.
fn all_held(view: &ClusterView) -> Arc<ClusterView> {
    let mut snapshot = view.to_snapshot();
    for node in &mut snapshot.nodes {
        node.buckets = None;
        let held = node.holds.insert(PartitionSet::empty(PARTITIONS));
        for partition in PARTITIONS.iter().filter(|partition| view.wants(node.id, *partition)) {
            held.insert(partition);
        }
    }
    Arc::new(ClusterView::from_snapshot(snapshot).expect("only the holdings differ"))
}
