//! The state machine for one page of a listing: which nodes to query, when their responses suffice,
//! and the resulting page.
//!
//! All holders are asked at once. The page is ready as soon as every partition was answered by R of
//! its holders, so a slow node delays nothing while the others suffice. The ring may change between
//! two responses: then they are counted again by the new ring, and its further holders are asked
//! too.
//!
//! Not here: reading the ambiguous keys to decide whether they belong in the page.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::cover::Cover;
use super::merge::{Candidate, join};
use super::message::{Bound, NamesPage, NamesRequest};
use super::range::NameRange;
use crate::id::NodeId;
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::ring::{Partitions, ReplicaSets, RingVersion};

/// The page that is asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PagePlan {
    pub bucket: Bucket,
    pub range: NameRange,
    /// Most keys of the page, from 1.
    pub limit: usize,
    /// Holders of each partition that must respond, from 1 to N.
    pub r: u8,
    /// True if a page may lack the keys of partitions with fewer responses.
    pub incomplete_ok: bool,
}

/// Why a node gave no page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NoPage {
    /// It did not respond, or not with a page.
    Silent,
    /// It has too much to do.
    Overloaded,
    /// It does not hold anything that it could list yet.
    NotReady,
}

/// The refusal of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refusal {
    /// The reason that tells most about the nodes that gave no page.
    pub reason: NoPage,
    /// Responses that each partition needs.
    pub required: u8,
    /// Responses of the partition that has the fewest.
    pub got: u8,
}

/// A page, before its doubtful keys were read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    /// The keys, in the order of the listing.
    pub candidates: Vec<Candidate>,
    /// The last name that was looked at; `None` if this is the last page.
    pub end: Option<Bytes>,
    /// False if some partition had too few responses, so that keys may be missing.
    pub complete: bool,
}

/// The `pr` of the read that settles a doubtful key of a page with the quorum `r`. It needs as many
/// primaries as the page did. A fallback could otherwise take the place of the replica that has just
/// reported the delete.
pub fn primaries_to_settle(replicas: &ReplicaSets, r: u8) -> u8 {
    replicas.readers_needed(r)
}

#[derive(Debug)]
enum Answer {
    Open,
    Page(NamesPage),
    None(NoPage),
}

/// The state of one page.
#[derive(Debug)]
pub struct PageOp {
    plan: PagePlan,
    partitions: Partitions,
    ring: RingVersion,
    cover: Cover,
    answers: BTreeMap<NodeId, Answer>,
    /// False once some partition cannot get the responses that it needs.
    possible: bool,
}

impl PageOp {
    /// Begins a page. Also returns the nodes to ask, each with its request.
    pub fn start(plan: PagePlan, view: &ClusterView) -> (Self, Vec<(NodeId, NamesRequest)>) {
        let mut op = Self {
            partitions: view.partitions(),
            ring: view.version(),
            cover: Cover::new(view.replication().get(Some(&plan.bucket)), plan.r),
            answers: BTreeMap::new(),
            possible: true,
            plan,
        };
        let questions = op.ask();
        (op, questions)
    }

    /// Goes on with another view of the cluster. Returns the further nodes to ask.
    pub fn on_view(&mut self, view: &ClusterView) -> Vec<(NodeId, NamesRequest)> {
        if view.partitions() != self.partitions {
            return Vec::new();
        }
        self.ring = view.version();
        self.cover = Cover::new(view.replication().get(Some(&self.plan.bucket)), self.plan.r);
        for (node, answer) in &self.answers {
            if let Answer::Page(page) = answer {
                self.cover.add(*node, &page.held);
            }
        }
        self.ask()
    }

    /// Takes the page of a node.
    pub fn on_page(&mut self, node: NodeId, page: NamesPage) {
        if !self.fits(&page) {
            return self.on_failure(node, NoPage::Silent);
        }
        if !matches!(self.answers.get(&node), Some(Answer::Open)) {
            return;
        }
        if page.held.is_empty() && !self.cover.matters(node, &page.held) {
            return self.on_failure(node, NoPage::NotReady);
        }
        self.cover.add(node, &page.held);
        self.answers.insert(node, Answer::Page(page));
        self.note_prospects();
    }

    /// Notes that a node gives no page.
    pub fn on_failure(&mut self, node: NodeId, why: NoPage) {
        if matches!(self.answers.get(&node), Some(Answer::Open)) {
            self.answers.insert(node, Answer::None(why));
            self.note_prospects();
        }
    }

    /// Gives up on the nodes that have not responded.
    pub fn on_deadline(&mut self) {
        let open: Vec<NodeId> = self.open().collect();
        for node in open {
            self.answers.insert(node, Answer::None(NoPage::Silent));
        }
        self.note_prospects();
    }

    /// True if some response comes from a newer ring than the one in use.
    pub fn is_outdated(&self) -> bool {
        self.pages().any(|(_, page)| page.ring.number > self.ring.number)
    }

    /// The page or its refusal; `None` while answers are worth waiting for.
    pub fn outcome(&self) -> Option<Result<Draft, Refusal>> {
        let complete = self.cover.is_reached();
        if complete {
            return Some(Ok(self.draft(complete)));
        }
        let is_waiting = self.open().next().is_some();
        if is_waiting && (self.possible || self.plan.incomplete_ok) {
            return None;
        }
        let has_any = self.counted().next().is_some();
        if self.plan.incomplete_ok && has_any {
            return Some(Ok(self.draft(complete)));
        }
        let reasons = self.answers.values().filter_map(|answer| match answer {
            Answer::None(why) => Some(*why),
            Answer::Page(page) if page.held.is_empty() => Some(NoPage::NotReady),
            Answer::Open | Answer::Page(_) => None,
        });
        Some(Err(Refusal {
            reason: reasons.max().unwrap_or(NoPage::Silent),
            required: self.cover.required(),
            got: self.cover.least(),
        }))
    }

    fn ask(&mut self) -> Vec<(NodeId, NamesRequest)> {
        let new: Vec<NodeId> =
            self.cover.nodes().filter(|node| !self.answers.contains_key(node)).collect();
        self.answers.extend(new.iter().map(|node| (*node, Answer::Open)));
        self.note_prospects();
        let question = |node| NamesRequest {
            bucket: self.plan.bucket.clone(),
            from: self.plan.range.from.clone(),
            to: self.plan.range.to.clone().map(Bound),
            living: self.cover.share(node, self.plan.limit),
            reverse: self.plan.range.reverse,
        };
        new.into_iter().map(|node| (node, question(node))).collect()
    }

    /// True if the page answers the request. One that ends before its beginning would lead the
    /// listing in a circle.
    fn fits(&self, page: &NamesPage) -> bool {
        let range = &self.plan.range;
        let mut ends = page.names.first().into_iter().chain(page.names.last());
        page.held.partitions() == self.partitions
            && ends.all(|name| range.contains(&name.key))
            && page.end.as_ref().is_none_or(|end| range.after(end) != *range)
    }

    fn note_prospects(&mut self) {
        self.possible = self.cover.is_reached() || self.cover.is_possible(self.open());
    }

    fn open(&self) -> impl Iterator<Item = NodeId> + '_ {
        let open = self.answers.iter().filter(|(_, answer)| matches!(answer, Answer::Open));
        open.map(|(node, _)| *node)
    }

    fn pages(&self) -> impl Iterator<Item = (NodeId, &NamesPage)> {
        self.answers.iter().filter_map(|(node, answer)| match answer {
            Answer::Page(page) => Some((*node, page)),
            Answer::Open | Answer::None(_) => None,
        })
    }

    /// The pages that matter for some partition. The others must not shorten the result.
    fn counted(&self) -> impl Iterator<Item = (NodeId, &NamesPage)> {
        self.pages().filter(|(node, page)| self.cover.matters(*node, &page.held))
    }

    fn draft(&self, complete: bool) -> Draft {
        let (bucket, limit) = (&self.plan.bucket, self.plan.limit);
        let (candidates, end) =
            join(bucket, &self.cover, self.counted(), limit, self.plan.range.reverse);
        Draft { candidates, end, complete }
    }
}

impl Draft {
    /// The page after its doubtful keys were read. `lives` has the result of each read. If a key
    /// could not be read, the page ends before it, and the next page begins with it.
    ///
    /// Returns the first key's error if the page would be empty and make no progress.
    pub fn settle<E>(
        mut self,
        mut lives: impl FnMut(&Candidate) -> Result<bool, E>,
    ) -> Result<Self, E> {
        let mut last = None;
        let mut kept = Vec::with_capacity(self.candidates.len());
        for candidate in self.candidates {
            let is_alive = if candidate.doubtful { lives(&candidate) } else { Ok(true) };
            match (is_alive, last.take()) {
                (Ok(is_alive), _) => {
                    last = Some(candidate.object.key().clone());
                    if is_alive {
                        kept.push(Candidate { doubtful: false, ..candidate });
                    }
                }
                (Err(failure), None) => return Err(failure),
                (Err(_), Some(before)) => {
                    self.end = Some(before);
                    break;
                }
            }
        }
        Ok(Self { candidates: kept, ..self })
    }
}
