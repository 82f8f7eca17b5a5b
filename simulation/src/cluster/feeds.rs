//! A store's part in change feeds: the driver of [`dynamo_core::replica::feed`].

use dynamo_core::entropy::Entropy;
use dynamo_core::key::Bucket;
use dynamo_core::params::Durability;
use dynamo_core::replica::feed::Moment;
use dynamo_core::replica::feed::upkeep::Duty;
use dynamo_core::requests::feed::message::{FeedRequest, Layout, Position};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::SHED_DELAY;

use crate::cluster::founding::{buckets, object};
use crate::cluster::network::{Endpoint, Reply};
use crate::cluster::node::AfterCommit;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::feed_table::INTACT;
use crate::mutant::Mutant;

impl World {
    fn moment(&self, at: usize) -> Moment {
        Moment { opening: self.nodes[at].generation, wall: self.wall(at) }
    }

    fn duty(&self, at: usize, bucket: &Bucket) -> Option<Duty> {
        let node = &self.nodes[at];
        Duty::of(node.agent.view.as_deref()?, node.id, node.inventory.as_ref()?, bucket)
    }

    /// Notes the change or removal of a record in the commit that has just made it.
    pub(crate) fn note_in_feed(&mut self, at: usize, key: Key) {
        if self.consumers.is_empty() {
            return;
        }
        let (now, object, record) = (self.moment(at), object(key), self.nodes[at].store.peek(key));
        self.nodes[at].store.amend_feed(|table| match table.of_mut(object.bucket()) {
            mut index if record.is_empty() => index.on_removal(object.key()).expect(INTACT),
            mut index => drop(index.on_change((object.key(), &record), now).expect(INTACT)),
        });
    }

    pub(crate) fn before_hold(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(inventory) = &node.inventory else { return };
        node.store.change_feed_durably(|table| {
            buckets().for_each(|bucket| table.of_mut(bucket).before_hold(inventory).expect(INTACT));
        });
    }

    /// Takes a step for each index, and notes the expiries that are due.
    pub(crate) fn keep_up_feeds(&mut self, at: usize) {
        if self.consumers.is_empty() {
            return;
        }
        let is_damaged = self.config.damaged_feeds && !self.healed && self.rng.chance(1, 60);
        let (store, now) = (&self.nodes[at].store, self.moment(at));
        let mut table = store.feed().clone();
        for bucket in buckets() {
            let duty = self.duty(at, bucket);
            if let Some(step) = table.of(bucket).next_step(duty.as_ref()).expect(INTACT) {
                let skips = self.config.is(Mutant::NewHolderSkipsWalk) && at >= self.config.nodes;
                table.take_step(bucket, step, store.records().filter(|_| !skips).collect(), now);
            }
            if is_damaged {
                table.of_mut(bucket).invalidate().expect(INTACT);
            }
        }
        let until = WallMs(now.wall.0 - SHED_DELAY.as_millis() as u64);
        let has_timers = self.config.expiry
            && self.has_cluster_time(at)
            && !self.config.is(Mutant::ExpiryMovesNoRow);
        for (object, record) in store.records().filter(|_| has_timers) {
            table
                .of_mut(object.bucket())
                .on_timer((object.key(), record), until, now)
                .expect(INTACT);
        }
        if table != *store.feed() {
            let ticket = self.nodes[at].store.put_feed(table);
            self.flush_soon(at, ticket, Durability::Buffered);
        }
    }

    pub(crate) fn serve_feed(
        &mut self,
        at: usize,
        to: Endpoint,
        call: u64,
        mut request: FeedRequest,
    ) {
        let (store, duty) = (&self.nodes[at].store, self.duty(at, &request.bucket));
        let read = |request: &FeedRequest| {
            store.feed().of(&request.bucket).page(request, duty.as_ref()?).expect(INTACT)
        };
        if self.config.is(Mutant::PositionsIgnoreRuns)
            && let Some((page, Position { number, .. })) = read(&request).zip(request.after)
        {
            request.after = Some(Position { number, ..page.end });
        }
        let Some(page) = read(&request) else { return self.reply(at, to, call, Reply::Failed) };
        let ticket = store.last_ticket();
        self.when_durable(at, ticket, AfterCommit::FeedPage { to, call, page: Box::new(page) });
    }

    pub(crate) fn feed_retains(&mut self, at: usize, key: Key) -> bool {
        let (node, object) = (&self.nodes[at], object(key));
        let layout = node.agent.view.as_ref().and_then(|view| Layout::of(view, object.bucket()));
        let Some(layout) = layout.filter(|_| !self.config.is(Mutant::ReaperIgnoresFeed)) else {
            return false;
        };
        let (index, record) = (node.store.feed().of(object.bucket()), node.store.peek(key));
        !record.is_empty() && index.retains(layout, (object, &record), self.wall(at)).expect(INTACT)
    }
}
