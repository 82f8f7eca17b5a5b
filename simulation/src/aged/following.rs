//! A consumer of all buckets of the first region. Its copy must equal them whenever the replicas are equal.
//! That covers other regions' writes, disks that roll back to a snapshot, and the expiry of CRDTs.

use std::collections::BTreeMap;

use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::cluster_view::RingSnapshot;
use dynamo_core::membership::registers::Feed;
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::replica::feed::upkeep::Duty;
use dynamo_core::requests::feed::cursor::Cursor;
use dynamo_core::requests::feed::message::{FeedPage, FeedRequest, Shard};
use dynamo_core::requests::feed::poll::{Expiry, Poll, PollError, PollPlan};
use dynamo_core::requests::listing::page::NoPage;
use dynamo_core::requests::write::ReadNeeds;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::SHED_DELAY;
use dynamo_core::versions::client_view::version_set_etag;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::digest::Etag;

use crate::feed_table::INTACT;
use crate::regions::cluster::{Region, viewed};
use crate::regions::world::World;

/// Longer than the outages.
pub(super) const FEED: Feed = Feed { stamp: Hlc(0), seconds: 14 * 24 * 60 * 60 };

#[derive(Debug, Default)]
pub(super) struct Consumer {
    cursors: BTreeMap<Bucket, Cursor>,
    copy: BTreeMap<ObjectKey, Option<Etag>>,
    /// True from a restore of all hosts until it has caught up. Only then may its cursors expire.
    pub(super) may_expire: bool,
}

pub(super) fn enable<'b>(region: &mut Region, buckets: impl Iterator<Item = &'b Bucket>) {
    let feeds = buckets.map(|bucket| (bucket.to_string(), FEED)).collect();
    region.view = viewed(RingSnapshot { feeds, ..region.view.to_snapshot() });
}

fn before_delay(now: WallMs) -> WallMs {
    WallMs(now.0 - SHED_DELAY.as_millis() as u64)
}

/// A node's page, after all its background work.
fn page(region: &mut Region, at: usize, request: &FeedRequest, now: WallMs) -> Option<FeedPage> {
    let (view, node, bucket) = (&region.view, &mut region.nodes[at], &request.bucket);
    let duty = Duty::of(view, node.id(), &Inventory::founding(view, node.id()), bucket)?;
    let (moment, table) = (node.moment(now), &mut node.disk.feed);
    let records = node.disk.records.iter().map(|(object, stored)| (object, &stored.record));
    while let Some(step) = table.of(bucket).next_step(Some(&duty)).expect(INTACT) {
        table.take_step(bucket, step, records.clone().collect(), moment);
    }
    for (object, record) in records.filter(|(object, _)| object.bucket() == bucket) {
        table
            .of_mut(bucket)
            .on_timer((object.key(), record), before_delay(now), moment)
            .expect(INTACT);
    }
    table.of(bucket).page(request, &duty).expect(INTACT)
}

impl Consumer {
    /// Polls each feed once. Returns true if it has caught up with all.
    pub(super) fn poll_all(&mut self, world: &mut World) -> Result<bool, String> {
        let mut is_current = true;
        for bucket in world.regions[0].view.clone().feed_buckets() {
            let polled = self.poll(world, &bucket);
            is_current &= polled == Ok(false);
            match polled {
                Ok(_) | Err(PollError::Unavailable(_)) => {}
                Err(PollError::Expired(Expiry::Rewound)) if self.may_expire => {
                    world.covered.insert("cursor expired by a restore");
                    self.cursors.remove(&bucket);
                    self.copy.retain(|object, _| *object.bucket() != bucket);
                }
                Err(error) => return Err(format!("feed of {bucket}: {error}")),
            }
        }
        Ok(is_current)
    }

    /// Returns true if there is more.
    fn poll(&mut self, world: &mut World, bucket: &Bucket) -> Result<bool, PollError> {
        let (router, now) = (world.below(world.regions[0].nodes.len()), world.now);
        let (region, cursor) = (&mut world.regions[0], self.cursors.get(bucket).cloned());
        let plan = PollPlan { bucket: bucket.clone(), shard: Shard::WHOLE, cursor, limit: 1_000 };
        let (mut poll, requests) = Poll::start(plan, &region.view, now)?;
        for (node, request) in requests {
            let at = Region::index(node);
            if region.reaches(router, at) && !region.nodes[at].is_fenced() {
                poll.on_response(node, page(region, at, &request, now).ok_or(NoPage::NotReady));
            }
        }
        let (mut read, r) = (poll.keys()?, poll.read_quorum());
        let needs = ReadNeeds { r, pr: r, notfound_ok: false, explain: false, lookup: None };
        read.retain(|object| {
            let request = region.request((router, object), &mut world.random, now);
            let found = request.and_then(|mut request| request.read(needs).ok());
            found
                .map(|it| self.copy.insert(object.clone(), version_set_etag(&it.record, now)))
                .is_some()
        });
        let polled = poll.finish(&read, now)?;
        self.cursors.insert(bucket.clone(), polled.cursor);
        Ok(polled.more)
    }

    /// Catches up with a region at rest, and compares the copy with it.
    pub(super) fn check(&mut self, world: &mut World) -> Result<(), String> {
        if !self.poll_all(world)? && !self.poll_all(world)? {
            let is_fenced = world.regions[0].nodes.iter().any(|node| node.is_fenced());
            return if is_fenced {
                Ok(())
            } else {
                Err("the consumer does not catch up".to_owned())
            };
        }
        self.may_expire = false;
        let (region, now) = (&world.regions[0], world.now);
        let stored = region.nodes.iter().flat_map(|node| node.disk.records.keys());
        for object in
            stored.chain(self.copy.keys()).filter(|it| region.view.feed(it.bucket()).is_some())
        {
            let record = region.replicas(object).swap_remove(0);
            let tags = [now, before_delay(now)].map(|at| version_set_etag(&record, at));
            if !tags.contains(&self.copy.get(object).copied().flatten()) {
                return Err(format!("the consumer's copy of {object:?} is stale: {record:?}"));
            }
        }
        Ok(())
    }
}
