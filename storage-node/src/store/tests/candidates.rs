//! The expiry index lists the same dead records and long clocks as a scan.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use dynamo_core::id::{ActorId, KeyHash};
use dynamo_core::params::Reconciliation;
use dynamo_core::repair::merkle::Leaf;
use dynamo_core::repair::messages::reap::CandidateKind;
use dynamo_core::repair::reap::candidate::{dead_at, has_long_clock};
use dynamo_core::ring::Partitions;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::early_removal_limit;
use dynamo_core::versions::record::digest::RecordDigest;
use proptest::prelude::*;

use super::expiries::shed_all;
use super::*;
use crate::engine::memory::MemoryEngine;
use crate::engine::{Commit, KeyRange, Rows};
use crate::store::scrub::ScrubStep;
use crate::store::seal::{Seal, seal_open, write_seal_of};
use crate::store::tables::EXPIRIES;

const ALL: KeyRange = (Bound::Unbounded, Bound::Unbounded);
const ALL_DEAD: CandidateKind = CandidateKind::DeadBefore(WallMs(u64::MAX));
const HOUR: u64 = 3_600_000;

struct Scene {
    store: Store,
    writes: u128,
    now: u64,
    _dir: tempfile::TempDir,
}

impl Scene {
    fn new() -> Self {
        let (dir, engine) = (tempfile::tempdir().unwrap(), MemoryEngine::new(MAIN_TABLES.len()));
        let (store, _) = store(Arc::new(engine), dir.path(), Actor::resumed(ME, 1));
        Self { store, writes: 0, now: Clock::system().wall().0, _dir: dir }
    }

    /// Steps 0 to 3 remove, delete, put, and put with a long clock. The others put a value that expires.
    /// Every second key is a session.
    fn write(&mut self, key: u16, step: u64) {
        let is_session = key.is_multiple_of(2);
        let key = key.to_string();
        let stored = self.store.read(&object(&key)).unwrap().unwrap_or_default();
        if step == 0 {
            block_on(self.store.clear_away(vec![(object(&key), RecordDigest::of(&stored))]))
                .unwrap();
            return;
        }
        let mut seen = context(&stored);
        for epoch in (1..12).filter(|_| step == 3) {
            seen.clock.insert_up_to(ActorId { node: NodeId(2), epoch }, 1, WallMs(1));
        }
        let expires_at = (step > 3).then_some(WallMs(self.now + step * HOUR));
        let bytes = vec![0; 200 * (step % 2) as usize].into();
        let value = Content::Value(Value { bytes, expires_at, ..Value::default() });
        let action = if step == 1 { Content::Tombstone } else { value }.into();
        self.writes += 1;
        let mut command = PutCommand { action, ..command(self.writes, "", Some(seen)) };
        if is_session {
            command.reconciliation = Reconciliation::Lww;
            command.deletes.wins = step != 1;
        }
        put(&self.store, &key, command, Durability::Buffered).unwrap();
    }

    fn listed(&self, kind: CandidateKind, partitions: u32) -> BTreeSet<ObjectKey> {
        let (partitions, mut all) = (Partitions::new(partitions).unwrap(), BTreeSet::new());
        for partition in partitions.iter() {
            let mut cursor = Some(Vec::new());
            while cursor.is_some() {
                let page = self
                    .store
                    .listed(kind, partitions.range(partition), cursor, |_, _| false, |_, _| true)
                    .unwrap();
                cursor = page.cursor;
                assert!(page.keys.into_iter().all(|key| all.insert(key.object)), "listed twice");
            }
        }
        all
    }

    fn scanned(&self, matches: impl Fn(&Record) -> bool) -> BTreeSet<ObjectKey> {
        let all = self.store.scan(KeyHash(0), KeyHash(u128::MAX), None).unwrap().records;
        all.into_iter().filter(|(_, it)| it.as_ref().is_some_and(&matches)).map(|it| it.0).collect()
    }

    fn index(&self) -> Rows {
        self.store.engine.page(EXPIRIES, ALL, usize::MAX, usize::MAX).unwrap()
    }

    fn replace_index(&self, rows: &Rows) {
        let replaced = self.store.engine.transact(Commit::Durable, &mut |tables| {
            tables.remove_range(EXPIRIES, ALL)?;
            rows.iter().try_for_each(|(key, value)| tables.put(EXPIRIES, key, value))
        });
        replaced.unwrap();
    }

    fn restart(&self, life: u64) {
        let node = NodeFile { incarnation: Incarnation(life), ..NodeFile::sample() };
        seal_open(self.store.engine.as_ref(), &node).unwrap();
    }

    fn build(&self) -> usize {
        std::iter::from_fn(|| self.store.build_expiries().unwrap()).count()
    }

    fn check(&self) {
        shed_all(&self.store, self.now + 100 * HOUR);
        let (dead, long) = (self.scanned(|it| dead_at(it).is_some()), self.scanned(has_long_clock));
        assert_eq!(self.index().len(), dead.len() + long.len(), "stale or missing rows");
        for partitions in [64, 1024] {
            assert_eq!(self.listed(ALL_DEAD, partitions), dead);
            assert_eq!(self.listed(CandidateKind::LongClock, partitions), long);
        }
        let sessions = self.scanned(|it| early_removal_limit(it).is_some());
        assert_eq!(
            self.listed(CandidateKind::Expired { retry_period: Duration::ZERO }, 64),
            sessions
        );
        let before = WallMs(self.now + 6 * HOUR);
        let early = self.scanned(|it| dead_at(it).is_some_and(|at| at < before));
        assert_eq!(self.listed(CandidateKind::DeadBefore(before), 64), early);
    }
}

proptest! {
    #![proptest_config(simulation::strategy::cases(32))]

    #[test]
    fn the_index_follows_any_writes(steps in prop::collection::vec((0..7u16, 0..9u64), 1..60)) {
        let mut scene = Scene::new();
        for (key, step) in steps {
            match key {
                0 => shed_all(&scene.store, scene.now + step * HOUR),
                _ => scene.write(key, step),
            }
        }
        scene.check();
    }
}

#[test]
fn only_an_earlier_release_causes_a_walk_and_a_restart_continues_it() {
    let mut scene = Scene::new();
    scene.build();
    (0..400).for_each(|key| scene.write(key, 1 + u64::from(key % 7)));
    scene.restart(2);
    assert_eq!(scene.build(), 0);

    let before = scene.index();
    write_seal_of(scene.store.engine.as_ref(), Seal::new(StoreId(5), Incarnation(3), true))
        .unwrap();
    (0..400).for_each(|key| scene.write(key, u64::from(key % 9)));
    scene.replace_index(&before);
    for life in 4..14 {
        scene.restart(life);
        scene.store.build_expiries().unwrap();
    }
    assert_eq!(scene.build(), 0);
    scene.check();
}

#[test]
fn a_stale_row_is_not_listed_and_the_scrub_restores_a_lost_one() {
    let mut scene = Scene::new();
    scene.write(1, 1);
    let stale = scene.index();
    scene.write(1, 2);
    scene.write(2, 1);
    scene.replace_index(&stale);
    assert!(scene.listed(ALL_DEAD, 64).is_empty() && scene.index().is_empty());
    scene.store.scrub(ScrubStep::Suspect(Leaf::of(object("2").position()))).unwrap();
    scene.check();
}

#[test]
fn each_retained_record_is_counted_once() {
    let mut scene = Scene::new();
    (0..400).for_each(|key| scene.write(key, 1));
    let is_retained = |died: WallMs| died.0.is_multiple_of(2);
    let mut cursor = Some(Vec::new());
    let mut retained = 0;
    while cursor.is_some() {
        let all = (KeyHash(0), KeyHash(u128::MAX));
        let page = scene
            .store
            .listed(ALL_DEAD, all, cursor, |_, died| is_retained(died), |_, _| true)
            .unwrap();
        retained += page.retained;
        cursor = page.cursor;
    }
    assert_eq!(retained, scene.scanned(|it| dead_at(it).is_some_and(is_retained)).len() as u64);
}
