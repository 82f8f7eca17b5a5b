//! One poll. Its driver sends the requests, passes on the responses, reads [`Poll::keys`] in their
//! order for as long as it can, and calls [`Poll::finish`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::cursor::{Cursor, bucket_hash, node_hash};
use super::message::{FeedPage, FeedRequest, INDEX_BITS, Layout, Position, Shard};
use super::select::select;
use crate::id::NodeId;
use crate::key::{Bucket, ObjectKey};
use crate::limits::FEED_HOSTS_MAX;
use crate::membership::cluster_view::{ClusterView, MemberStatus};
use crate::requests::listing::cover::Cover;
use crate::requests::listing::page::{NoPage, Refusal};
use crate::time::WallMs;

/// A consumer's request.
#[derive(Debug, Clone)]
pub struct PollPlan {
    pub bucket: Bucket,
    pub shard: Shard,
    /// `None` starts with all existing keys.
    pub cursor: Option<Cursor>,
    /// Most keys, from 1.
    pub limit: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PollError {
    #[error("the bucket has no feed; turn it on with `atoll bucket set {0} --feed-s 1d`")]
    Disabled(Bucket),
    #[error("feeds work with at most {FEED_HOSTS_MAX} hosts")]
    TooManyHosts,
    #[error("it is a cursor of another bucket")]
    OtherBucket,
    #[error("it is a cursor of shard {0}")]
    OtherShard(Shard),
    /// The cursor is still good there, so a consumer that has failed over keeps its copy.
    #[error("the cursor is from region {0}; poll there, or start again without a cursor")]
    OtherRegion(String),
    #[error("a change of the bucket's properties has not reached all hosts; try again")]
    Behind,
    #[error("{0}; start again without a cursor, and with an empty copy")]
    Expired(Expiry),
    #[error("too few replicas of some partition serve the feed")]
    Unavailable(Refusal),
}

/// Why changes may be missing after a cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Expiry {
    #[error("the cursor is more than feed_s behind")]
    TooOld,
    #[error("the cursor is from another cluster")]
    OtherCluster,
    #[error("feed_s has changed since the cursor was made")]
    FeedChanged,
    #[error(
        "all replicas of a partition have gone back to an earlier state since the cursor was made"
    )]
    Rewound,
}

/// The end of a poll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Polled {
    pub cursor: Cursor,
    /// True if the next poll has rows to read already.
    pub more: bool,
    /// How far the cursor is behind. It expires when that exceeds `feed_s`.
    pub lag: Duration,
}

#[derive(Debug)]
pub struct Poll {
    bucket: Bucket,
    limit: usize,
    layout: Layout,
    n: u8,
    cursor: Cursor,
    began: WallMs,
    /// The cover without any response.
    blank: Cover,
    cover: Cover,
    open: BTreeSet<NodeId>,
    pages: BTreeMap<NodeId, FeedPage>,
    failures: BTreeMap<NodeId, NoPage>,
}

impl PollPlan {
    /// The layout of the feed, if the cursor belongs to it.
    fn layout(&self, view: &ClusterView) -> Result<Layout, PollError> {
        if let Some(cursor) = &self.cursor {
            if cursor.bucket != bucket_hash(&self.bucket) {
                return Err(PollError::OtherBucket);
            }
            if cursor.shard != self.shard {
                return Err(PollError::OtherShard(cursor.shard));
            }
            if let Some(link) = view.links().find(|link| link.cluster == cursor.cluster) {
                return Err(PollError::OtherRegion(link.name.clone()));
            }
            if cursor.cluster != view.cluster() {
                return Err(PollError::Expired(Expiry::OtherCluster));
            }
            match view.feed(&self.bucket) {
                Some(feed) if feed.stamp == cursor.stamp => {}
                _ if view.is_behind(None, Some(cursor.stamp.0)) => return Err(PollError::Behind),
                Some(_) => return Err(PollError::Expired(Expiry::FeedChanged)),
                None => {}
            }
        }
        Layout::of(view, &self.bucket).ok_or_else(|| PollError::Disabled(self.bucket.clone()))
    }
}

impl Poll {
    /// Begins a poll. Also returns the nodes to ask, each with its request.
    pub fn start(
        plan: PollPlan,
        view: &ClusterView,
        now: WallMs,
    ) -> Result<(Self, Vec<(NodeId, FeedRequest)>), PollError> {
        let layout = plan.layout(view)?;
        let PollPlan { bucket, shard, cursor, limit } = plan;
        let cover = Cover::new(view.replication().get(Some(&bucket)), layout.owners / 2 + 1);
        let open: BTreeSet<NodeId> = cover.nodes().collect();
        if open.len() > FEED_HOSTS_MAX {
            return Err(PollError::TooManyHosts);
        }
        let mut cursor = cursor.unwrap_or_else(|| Cursor {
            cluster: view.cluster(),
            bucket: bucket_hash(&bucket),
            stamp: layout.feed.stamp,
            shard,
            as_of: now,
            positions: BTreeMap::new(),
        });
        drop_removed_nodes(&mut cursor, view, &open);
        let request = |node| FeedRequest {
            bucket: bucket.clone(),
            layout,
            shard,
            after: cursor.positions.get(&node_hash(node)).copied(),
            rows: cover.share(node, limit),
        };
        let requests = open.iter().map(|node| (*node, request(*node))).collect();
        let (n, blank, (pages, failures)) =
            (view.bucket(&bucket).n, cover.clone(), Default::default());
        let poll = Self {
            bucket,
            limit,
            layout,
            n,
            cursor,
            began: now,
            blank,
            cover,
            open,
            pages,
            failures,
        };
        poll.check_age(now).map(|()| (poll, requests))
    }

    pub fn on_response(&mut self, node: NodeId, response: Result<FeedPage, NoPage>) {
        match response {
            _ if !self.open.remove(&node) => {}
            Ok(page) => {
                self.cover.add(node, &page.walked);
                self.pages.insert(node, page);
            }
            Err(why) => drop(self.failures.insert(node, why)),
        }
    }

    /// True if the responses suffice. Waiting briefly for the others avoids duplicates.
    pub fn is_covered(&self) -> bool {
        self.cover.is_reached()
    }

    /// The nodes that have not responded.
    pub fn open(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.open.iter().copied()
    }

    /// Gives up on the open nodes, and returns the keys to read.
    pub fn keys(&mut self) -> Result<Vec<ObjectKey>, PollError> {
        self.open.clear();
        if !self.is_covered() {
            return Err(PollError::Unavailable(self.refusal()));
        }
        self.check_restores()?;
        let keys = select(&self.pages.values().collect::<Vec<_>>(), self.limit).into_iter();
        Ok(keys.filter_map(|key| ObjectKey::new(self.bucket.clone(), key.clone()).ok()).collect())
    }

    /// Fails if a partition may have lost writes that the consumer has: a store was restored, and no other
    /// remembers its position. A rebuilt store has copied the others, and just repeats its keys.
    fn check_restores(&self) -> Result<(), PollError> {
        let restored = self.pages.iter().filter(|(node, page)| {
            let known = self.cursor.positions.get(&node_hash(**node));
            page.is_rewound && known.is_some_and(|it| (it.run ^ page.end.run) & INDEX_BITS == 0)
        });
        let is_remembered = |partition| {
            self.pages.values().any(|page| !page.is_rewound && page.walked.contains(partition))
        };
        if restored.flat_map(|(_, page)| page.walked.iter()).all(is_remembered) {
            Ok(())
        } else if self.pages.len() < self.cover.nodes().count() {
            let got = self.cover.least();
            Err(PollError::Unavailable(Refusal { reason: NoPage::Silent, required: got + 1, got }))
        } else {
            Err(PollError::Expired(Expiry::Rewound))
        }
    }

    /// The `r` and `pr` of the reads, whatever the bucket's are.
    pub fn read_quorum(&self) -> u8 {
        self.cover.required()
    }

    /// Checks the N of a read's coordinator. With a higher one, it may not have asked the replicas that
    /// remain, and these have nothing more to note.
    pub fn check_read(&self, n: u8) -> Result<(), PollError> {
        if n == self.n { Ok(()) } else { Err(PollError::Behind) }
    }

    /// Ends the poll after these of its keys were `read`.
    pub fn finish(mut self, read: &[ObjectKey], now: WallMs) -> Result<Polled, PollError> {
        self.check_age(now)?;
        let read: BTreeSet<&Bytes> = read.iter().map(ObjectKey::key).collect();
        let (mut reached, mut more) = (Vec::new(), false);
        for (node, page) in &self.pages {
            let left = page.rows.iter().find(|row| !read.contains(&row.key));
            let number = left.map_or(page.end.number, |row| row.number.saturating_sub(1));
            self.cursor.positions.insert(node_hash(*node), Position { number, ..page.end });
            let cut_at = left.map(|row| row.at).or(page.cut_at);
            more |= cut_at.is_some();
            reached.push((cut_at.unwrap_or(self.began).min(self.began), *node, &page.walked));
        }
        reached.sort_by_key(|(at, ..)| *at);
        for (at, node, walked) in reached.into_iter().rev() {
            self.blank.add(node, walked);
            if self.blank.is_reached() {
                self.cursor.as_of = self.cursor.as_of.max(at);
                break;
            }
        }
        Ok(Polled { lag: self.began.since(self.cursor.as_of), cursor: self.cursor, more })
    }

    fn check_age(&self, now: WallMs) -> Result<(), PollError> {
        let is_valid = now.since(self.cursor.as_of).as_secs() < self.layout.feed.seconds.into();
        if is_valid { Ok(()) } else { Err(PollError::Expired(Expiry::TooOld)) }
    }

    /// Its reason is the mildest failure without which the poll would succeed.
    fn refusal(&self) -> Refusal {
        let suffices = |reasons: &[NoPage]| {
            let failed = self.failures.iter().filter(|(_, why)| reasons.contains(why));
            self.blank.is_possible(failed.map(|(node, _)| node).chain(self.pages.keys()).copied())
        };
        let reason = if suffices(&[NoPage::NotReady]) {
            NoPage::NotReady
        } else if suffices(&[NoPage::NotReady, NoPage::Overloaded]) {
            NoPage::Overloaded
        } else {
            NoPage::Silent
        };
        Refusal { reason, required: self.cover.required(), got: self.cover.least() }
    }
}

/// A node that `view` does not know may be a new one, so its position stays while there is room.
fn drop_removed_nodes(cursor: &mut Cursor, view: &ClusterView, asked: &BTreeSet<NodeId>) {
    for node in view.nodes().filter(|node| node.status == MemberStatus::Removed) {
        cursor.positions.remove(&node_hash(node.id));
    }
    let asked: BTreeSet<u64> = asked.iter().copied().map(node_hash).collect();
    let others = cursor.positions.keys().filter(|node| !asked.contains(node)).count();
    if asked.len() + others > FEED_HOSTS_MAX {
        cursor.positions.retain(|node, _| asked.contains(node));
    }
}
