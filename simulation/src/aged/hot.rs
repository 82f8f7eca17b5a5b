//! One cart that is never idle, while its hosts restart, lose their disks and are replaced.
//!
//! Writes come between the messages of a round that shortens its clock, and a node may deliver its
//! hints just before it is asked. Contexts travel as tokens. No acknowledged increment may be lost, the
//! clock must stay short, and each removal must take its item, at the latest after a new read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::CLOCK_ACTORS_THRESHOLD;
use dynamo_core::repair::messages::reap::{ReapCheckResponse, ReapQuery};
use dynamo_core::repair::reap::{Candidate, ReapEffect, ReapEvent};
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::requests::write::Write;
use dynamo_core::versions::apply::command::Attempt;
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::client_view::news::context_at;
use dynamo_core::versions::clock::context::{CausalContext, ContextKeys};
use dynamo_core::versions::crdt::stored::joined;
use dynamo_core::versions::record::Record;
use serde_json::{Value as Json, json};

use super::{DAY, GRACE, PASSES_MAX};
use crate::regions::cluster::Region;
use crate::regions::world::World;
use crate::values::change_action;

const HOSTS: usize = 5;

/// The bound of the entries that are no markers. It leaves room for a week without a round.
const ENTRIES_MAX: usize = 4 * CLOCK_ACTORS_THRESHOLD;

/// A bug that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HotMutant {
    /// A round needs equal records at all nodes.
    NeedsEqualRecords,
    /// A round asks every node once.
    AsksOnce,
    /// A read fails unless its token lists every host.
    ListsEveryHost,
    /// A removal goes by the entries that its token lists.
    IgnoresOmitted,
}

/// The settings of a run.
#[derive(Debug, Clone, Copy)]
pub struct HotConfig {
    pub seed: u64,
    pub regions: usize,
    pub days: usize,
    /// True if a host is replaced every day.
    pub replaces_hosts: bool,
    pub mutant: Option<HotMutant>,
}

/// Runs one seed to its end. Returns the behaviours that it has reached.
pub fn run(config: HotConfig) -> Result<BTreeSet<&'static str>, String> {
    let mut run = Run {
        world: World::new(config.seed, (config.regions, HOSTS), GRACE),
        mutant: config.mutant,
        key: ObjectKey::parse("shop", "cart").expect("a valid name"),
        keys: ContextKeys::derive([&b"secret"[..]]).expect("one secret"),
        writes: 0,
        acknowledged: 0,
        unknown: 0,
    };
    for day in 0..config.days {
        run.day(day, config.replaces_hosts).map_err(|broken| format!("day {day}: {broken}"))?;
    }
    Ok(run.world.covered)
}

struct Run {
    world: World,
    mutant: Option<HotMutant>,
    key: ObjectKey,
    keys: ContextKeys,
    writes: u128,
    /// Increments by their outcome.
    acknowledged: u64,
    unknown: u64,
}

impl Run {
    fn day(&mut self, day: usize, replaces_host: bool) -> Result<(), String> {
        let (region, _) = self.world.any_host();
        let owners = self.world.regions[region].owners(&self.key);
        let owner = owners[self.world.below(owners.len())];
        if replaces_host {
            self.world.regions[region].replace(owner, self.world.now);
            self.world.restart_workers(region, owner);
        }
        let host = self.world.any_host();
        self.change(host, &json!({ "update": { "items": { "add": [day.to_string()] } } }), None);
        if self.world.random.chance(1, 3) {
            self.strand_write(region, owner);
        }
        for _ in 0..2 {
            self.restart(region, owner);
            (0..4).for_each(|_| self.increment_anywhere());
        }
        self.pass(DAY + DAY / 2);
        self.world.regions[region].nodes.iter_mut().for_each(|node| node.side = false);
        (0..self.world.regions.len()).for_each(|region| self.shorten(region));
        self.settle()?;
        self.audit()?;
        // Half of the items stay, and the others are removed long after their hosts.
        if day.is_multiple_of(4) { self.remove(&(day / 2).to_string()) } else { Ok(()) }
    }

    fn pass(&mut self, time: Duration) {
        self.world.now = self.world.now.plus(time);
    }

    fn restart(&mut self, region: usize, node: usize) {
        self.pass(Duration::from_secs(1));
        self.world.regions[region].nodes[node].stop(self.world.now);
        self.world.regions[region].start(&[node], self.world.now);
    }

    /// Leaves an increment on a fallback that is cut off. Its coordinator loses its disk.
    fn strand_write(&mut self, region: usize, owner: usize) {
        let fallback = self.world.regions[region].view.replica_sets(&self.key).fallbacks[0];
        for node in [owner, Region::index(fallback)] {
            self.world.regions[region].nodes[node].side = true;
        }
        self.increment((region, owner));
        self.pass(Duration::from_secs(1));
        self.world.regions[region].nodes[owner].side = false;
        self.world.regions[region].lose_disk(owner, true, self.world.now);
        self.world.restart_workers(region, owner);
        self.world.covered.insert("write only on a fallback");
    }

    /// Sends a change. Returns true if it was acknowledged, and `None` if it was not applied.
    fn change(
        &mut self,
        (region, router): (usize, usize),
        json: &Json,
        context: Option<CausalContext>,
    ) -> Option<bool> {
        self.pass(Duration::from_millis(1));
        self.writes += 1;
        let write = Write {
            id: PutId(self.writes),
            action: change_action(&json.to_string(), None),
            context,
            condition: None,
            attempt: Attempt::default(),
            session: SessionHints::default(),
        };
        let World { regions, random, now, .. } = &mut self.world;
        match regions[region].request((router, &self.key), random, *now)?.write(write) {
            Ok(_) => Some(true),
            Err(failure) => (failure.outcome() != Outcome::NotApplied).then_some(false),
        }
    }

    fn increment(&mut self, host: (usize, usize)) {
        match self.change(host, &json!({ "update": { "views": { "increment": 1 } } }), None) {
            Some(true) => self.acknowledged += 1,
            Some(false) => self.unknown += 1,
            None => {}
        }
    }

    /// Increments through the router of an owner.
    fn increment_anywhere(&mut self) {
        let (region, _) = self.world.any_host();
        let owners = self.world.regions[region].owners(&self.key);
        let router = owners[self.world.below(owners.len())];
        self.increment((region, router));
    }

    /// Runs a round at the first owner. Its messages arrive in any order.
    fn shorten(&mut self, region: usize) {
        let at = (region, self.world.regions[region].owners(&self.key)[0]);
        let record = self.record(region);
        let partition = self.world.regions[region].view.partitions().of(self.key.position());
        let candidates = Candidate::of_record(&self.key, &record, self.world.now, GRACE);
        let begun = self.world.begin_round(at, partition, Vec::from_iter(candidates));
        let Some((mut round, mut effects)) = begun.map(|begun| *begun) else { return };
        let mut answers: BTreeMap<NodeId, Option<ReapCheckResponse>> = BTreeMap::new();
        while let Some(effect) = effects.swap_remove_back(self.world.below(effects.len().max(1))) {
            let event = match effect {
                ReapEffect::Check { node, queries } => {
                    let first =
                        answers.get(&node).filter(|_| self.is(HotMutant::AsksOnce)).cloned();
                    let answer = first.unwrap_or_else(|| self.check(at, node, &queries, &record));
                    answers.insert(node, answer.clone());
                    ReapEvent::Checked { node, answer }
                }
                ReapEffect::Reap { node, items, .. } => {
                    ReapEvent::Reaped { node, results: self.world.order(at, node, &items) }
                }
                ReapEffect::Announce { .. } => unreachable!("no record is removed"),
                ReapEffect::Over(_) => return,
            };
            effects.extend(round.on_event(event));
        }
    }

    /// The response of `node` in a round that has begun with `record`.
    fn check(
        &mut self,
        at: (usize, usize),
        node: NodeId,
        queries: &[ReapQuery],
        record: &Record,
    ) -> Option<ReapCheckResponse> {
        if self.world.random.chance(2, 3) {
            self.increment_anywhere();
        }
        let host = self.world.regions[at.0].nodes.iter().position(|host| host.id() == node);
        if let Some(host) = host.filter(|_| self.world.random.chance(2, 3)) {
            self.world.regions[at.0].deliver_hints(host, self.world.now);
        }
        let is_refused = self.is(HotMutant::NeedsEqualRecords) && self.record(at.0) != *record;
        self.world.check(at, node, queries).filter(|_| !is_refused)
    }

    fn is(&self, mutant: HotMutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// The record of the first owner.
    fn record(&self, region: usize) -> Record {
        self.world.regions[region].replicas(&self.key).swap_remove(0)
    }

    /// Runs repair and replication until all replicas are equal.
    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..PASSES_MAX {
            let now = self.world.now;
            self.world.regions.iter_mut().for_each(|region| region.repair(now));
            if self.world.check_at_rest(GRACE).is_ok() {
                break;
            }
            self.world.forget_comparisons();
            self.world.finish_work_except_reaping();
            self.pass(Duration::from_secs(120));
        }
        self.world.check_at_rest(GRACE)
    }

    fn value(&self) -> Json {
        let json = joined(&self.record(0)).map(|state| state.to_json()).unwrap_or_default();
        serde_json::from_slice(&json).unwrap_or_default()
    }

    fn audit(&self) -> Result<(), String> {
        let views = self.value()["views"].as_u64().unwrap_or(0);
        if !(self.acknowledged..=self.acknowledged + self.unknown).contains(&views) {
            return Err(format!("miscounted: {views} of {} increments", self.acknowledged));
        }
        let record = self.record(0);
        let entries = record.clock().len() - record.clock().markers().count();
        if entries > ENTRIES_MAX * self.world.regions.len() {
            return Err(format!("hot-key-keeps-growing: the clock has {entries} entries"));
        }
        Ok(())
    }

    /// The context of a read, as the next coordinator gets it.
    fn read(&mut self) -> Result<Option<CausalContext>, String> {
        let Some(context) = context_at(&self.record(0), self.world.now, None) else {
            return Ok(None);
        };
        let token = self.keys.encode(&self.key, &context).map_err(|error| error.to_string())?;
        let mut context = self.keys.decode(&self.key, &token).map_err(|error| error.to_string())?;
        if !context.omitted.is_empty() {
            self.world.covered.insert("token shortened");
            if self.is(HotMutant::ListsEveryHost) {
                return Err("context-keeps-former-hosts: the read fails".to_owned());
            }
        }
        if self.is(HotMutant::IgnoresOmitted) {
            context.omitted.clear();
        }
        Ok(Some(context))
    }

    /// Reads the cart, and removes an item after other writes.
    fn remove(&mut self, item: &str) -> Result<(), String> {
        let removal = json!({ "update": { "items": { "remove": [item] } } });
        for _ in 0..2 {
            let context = self.read()?;
            (0..3).for_each(|_| self.increment_anywhere());
            let host = self.world.any_host();
            let outcome = self.change(host, &removal, context);
            self.settle()?;
            if outcome.is_some() {
                let value = self.value();
                let is_left =
                    value["items"].as_array().is_some_and(|all| all.contains(&json!(item)));
                return if is_left {
                    Err(format!("the removed item {item} stays"))
                } else {
                    Ok(())
                };
            }
        }
        Err(format!("the removal of item {item} is refused after a new read"))
    }
}
