//! Simulated clients that list all keys, page after page, while nodes join, leave and crash. Their
//! routers drive [`PageOp`] as the real one does.
//!
//! A key that every holder has from the beginning of a listing on must be listed once. Runs with
//! listers delete nothing, so such a key lives throughout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::cluster::founding::{PARTITIONS, bucket_keys, object};
use crate::cluster::network::{Body, Message, Reply, Request};
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World, id_of, index_of};
use crate::mutant::Mutant;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::moves::Moves;
use dynamo_core::requests::listing::message::{Name, NamesPage, NamesRequest};
use dynamo_core::requests::listing::page::{NoPage, PageOp, PagePlan};
use dynamo_core::requests::listing::range::NameRange;
use dynamo_core::ring::PartitionSet;

/// Time that a router waits for the pages of the nodes.
const PAGE: Duration = Duration::from_millis(700);

/// Most keys of a page; small, so that a listing has several.
const KEYS_PAGE: u64 = 3;

/// A client that lists.
#[derive(Debug)]
pub(crate) struct Lister {
    /// Index of the node whose agent the router follows.
    host: usize,
    listing: Option<Listing>,
}

#[derive(Debug)]
struct Listing {
    /// The keys that must be listed.
    due: BTreeSet<Key>,
    listed: Vec<Bytes>,
    range: NameRange,
    page: Option<Page>,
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
        let mut listing = begun.unwrap_or_else(|| Listing {
            due: (0..self.config.keys)
                .filter(|key| object(*key).bucket() == bucket)
                .filter(|key| self.is_everywhere(*key) || self.is_promised(host, *key))
                .collect(),
            listed: Vec::new(),
            range: NameRange::new(b"", b"", None, None),
            page: None,
        });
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
            Body::Refused { call } => (call, Reply::Failed),
            _ => return,
        };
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
        let page = listing.page.take();
        let has_pending = page.is_some_and(|page| Moves::of(&page.view).unsettled() > 0);
        let Ok(draft) = outcome else {
            self.covered("page of a listing refused");
            return self.list_later(lister);
        };
        listing.listed.extend(draft.candidates.iter().map(|key| key.object.key().clone()));
        let is_over = draft.end.is_none();
        if let Some(end) = draft.end {
            listing.range = listing.range.after(&end);
        }
        if has_pending {
            self.covered("page of a listing with a pending owner");
        }
        if is_over {
            self.check_listing(lister);
        }
        self.list_later(lister);
    }

    /// Checks a listing that has come to its end.
    fn check_listing(&mut self, lister: usize) {
        let Some(listing) = self.listers[lister].listing.take() else { return };
        self.covered("listing complete");
        let Listing { due, listed, .. } = listing;
        self.note(|| format!("lister {lister}: {listed:?}, due {due:?}"));
        if !listed.is_sorted_by(|a, b| a < b) {
            self.violate(format!("listing: out of order, or a key twice: {listed:?}"));
        }
        if let Some(key) = due.iter().find(|key| !listed.contains(object(**key).key())) {
            self.violate(format!("listing: key {key} lives throughout and is not in {listed:?}"));
        }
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
        let name = |key: Key| Name { key: object(key).key().clone(), living: true };
        let mut names: Vec<Name> = node
            .store
            .keys()
            .filter(|key| *object(*key).bucket() == request.bucket)
            .map(name)
            .filter(is_asked)
            .collect();
        names.sort_by(|a, b| a.key.cmp(&b.key));
        let has_more = names.len() > request.living;
        names.truncate(request.living);
        let end = names.last().filter(|_| has_more).map(|name| name.key.clone());
        Reply::Names(Box::new(NamesPage { ring: view.version(), held, names, end }))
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

/// The view in which every owner holds what it is to have.
fn all_held(view: &ClusterView) -> Arc<ClusterView> {
    let mut snapshot = view.to_snapshot();
    for node in &mut snapshot.nodes {
        node.buckets = None;
        let held = node.holds.get_or_insert_with(|| PartitionSet::empty(PARTITIONS));
        for partition in PARTITIONS.iter().filter(|partition| view.wants(node.id, *partition)) {
            held.insert(partition);
        }
    }
    Arc::new(ClusterView::from_snapshot(snapshot).expect("only the holdings differ"))
}
