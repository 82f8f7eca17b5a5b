//! The deduplication cache: what it remembers, for how long, and in how much memory.

use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{ActorId, KeyHash, PutId};
use dynamo_core::limits::{
    DEDUP_BYTES_DEFAULT, DEDUP_BYTES_MIN, DEDUP_PART_FOR_OLD, FORWARDED_IDS_MAX, PUT_ID_MEMORY_S,
};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put_in};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache, PutsOf};
use dynamo_core::versions::record::fingerprint::Fingerprint;
use dynamo_core::versions::record::{Content, Record, Sibling};
use simulation::strategy::count;
use simulation::values::{context_of, node, put};

const WINDOW: Duration = Duration::from_secs(PUT_ID_MEMORY_S);
const WALL: WallMs = WallMs(1_700_000_000_000);
const KEY: KeyHash = KeyHash(u128::MAX);

fn second(second: u64) -> Mono {
    Mono(second * 1_000_000)
}

fn applied(counter: u64) -> AppliedPut {
    let actor = ActorId { node: node(0), epoch: 1 + counter % 3 };
    AppliedPut::undated(Dot { actor, counter }, Fingerprint::exact(0))
}

/// A record with one tombstone.
fn deleted(put_id: PutId, dot: Dot, at: WallMs) -> Record {
    let sibling = Sibling {
        dot,
        put_id,
        stamp: Hlc::at(at),
        content: Content::Tombstone,
        generation: Default::default(),
        provenance: None,
    };
    Record::new(Dvv::new(), [sibling])
}

/// A cache under a steady load. Write `n` has the put id `n`.
struct Load {
    cache: DedupCache,
    bytes_max: usize,
    now: Mono,
    writes: u64,
    /// Number of objects that the writes go to.
    objects: u64,
    has_aliases: bool,
}

impl Load {
    fn new(bytes_max: usize) -> Self {
        let mut cache = DedupCache::new(&mut SplitMix::new(1));
        cache.set_bytes_max(bytes_max);
        Self { cache, bytes_max, now: Mono(0), writes: 0, objects: u64::MAX, has_aliases: false }
    }

    fn write(&self, n: u64) -> (KeyHash, PutId, AppliedPut) {
        let content = Fingerprint { exact: 0, canonical: self.has_aliases.into() };
        let version = AppliedPut { content, ..applied(1 + n / self.objects + n % 3) };
        (KeyHash((n % self.objects).into()), PutId(n.into()), version)
    }

    fn run(&mut self, per_second: u64, seconds: u64) {
        for _ in 0..per_second * seconds {
            self.now.0 += 1_000_000 / per_second;
            let (key, put, version) = self.write(self.writes);
            self.cache.insert(put, key, version, self.now);
            self.writes += 1;
            assert!(self.cache.bytes() <= self.bytes_max);
        }
        self.cache.expire(self.now);
    }

    fn remembers(&self, n: u64) -> bool {
        let (key, put, version) = self.write(n);
        self.cache.of(key).versions(put).eq([version])
    }

    fn apply(&mut self, record: &Record, command: &PutCommand) -> Result<Minted, PutRefusal> {
        let mut actor = Actor::resumed(node(0), 1);
        let wall = WALL.plus(self.now.since(Mono(0)));
        let minted = coordinate_put_in(record, command, &mut actor, self.cache.of(KEY), wall)?;
        self.cache.learn_at(KEY, &minted.delta, &[], self.now, wall);
        Ok(minted)
    }
}

/// Regression: the cache held 200,000 writes, which is 40 seconds at this rate.
#[test]
fn a_key_lasts_ten_minutes_at_5000_writes_a_second() {
    let mut load = Load::new(DEDUP_BYTES_DEFAULT);
    let first = load.apply(&Record::default(), &put(1, None)).unwrap();
    let record = load.apply(&first.record, &put(2, Some(context_of(&first.record))));
    let record = record.unwrap().record;
    load.run(5_000, PUT_ID_MEMORY_S);
    assert_eq!(load.cache.window(load.now), WINDOW);
    assert!(load.cache.bytes() < 63 * 3_000_000, "{} bytes", load.cache.bytes());
    assert!((0..load.writes).step_by(101).all(|n| load.remembers(n)));

    let retry = load.apply(&record, &put(1, None)).unwrap();
    assert_eq!((retry.replayed, retry.dot, &retry.record), (true, first.dot, &record));
    let reused = PutCommand { action: put(3, None).action, ..put(1, None) };
    assert_eq!(load.apply(&record, &reused), Err(PutRefusal::IdempotencyMismatch));

    load.run(5_000, 1);
    assert!(!load.apply(&record, &reused).unwrap().replayed, "the key now names a new write");
}

#[test]
#[ignore = "slow: `just test-full`"]
fn the_largest_entries_last_as_long_on_one_hot_object() {
    let mut load = Load { objects: 1, has_aliases: true, ..Load::new(DEDUP_BYTES_DEFAULT) };
    // Long enough for the most generations that are alive at one time.
    load.run(5_000, PUT_ID_MEMORY_S + 240);
    assert_eq!(load.cache.window(load.now), WINDOW);
    assert!(load.remembers(240 * 5_000));
    assert!(!load.remembers(239 * 5_000));
}

#[test]
fn at_the_limit_the_window_shrinks_and_then_recovers() {
    for (bytes_max, rate, seconds) in [(DEDUP_BYTES_MIN, 10_000, 60), (32 << 20, 100_000, 12)] {
        let mut load = Load::new(bytes_max);
        load.run(rate, seconds);
        let kept = load.cache.window(load.now).as_millis() as u64 * rate / 1_000;
        assert!(kept > bytes_max as u64 / 71, "{kept} writes in {bytes_max} bytes");
        assert!((load.writes - kept..load.writes).all(|n| load.remembers(n)));
        assert!(!load.remembers(load.writes - kept - rate / 5), "the window is accurate");
        let forgotten = (0..load.writes).filter(|n| !load.remembers(*n)).count();
        assert_eq!(load.cache.evictions(), forgotten as u64);
        load.run(10, PUT_ID_MEMORY_S);
        assert_eq!(load.cache.window(load.now), WINDOW);
    }
}

#[test]
fn memory_follows_the_load() {
    let mut load = Load::new(DEDUP_BYTES_DEFAULT);
    assert_eq!(load.cache.bytes(), 0);
    load.run(100_000, 4);
    load.run(1, 2 * PUT_ID_MEMORY_S + 10);
    assert!(load.cache.bytes() < 200_000, "{} bytes", load.cache.bytes());
    load.cache.expire(load.now.plus(2 * WINDOW));
    assert_eq!(load.cache.bytes(), 0);
}

#[test]
fn a_transfer_of_old_records_evicts_no_recent_write() {
    let mut load = Load::new(DEDUP_BYTES_MIN);
    load.run(1_000, 1);
    let before = load.cache.bytes();
    let old = deleted(PutId(u128::MAX), applied(1).dot, WallMs(1));
    for key in 0..300_000 {
        load.cache.learn_at(KeyHash(key), &old, &[], load.now, WALL);
    }
    assert!((0..load.writes).all(|n| load.remembers(n)));
    assert_eq!(load.cache.window(load.now), WINDOW);
    assert!(load.cache.bytes() - before <= DEDUP_BYTES_MIN / DEDUP_PART_FOR_OLD);
}

/// A coordinator whose clock is behind stamps its tombstones as if they were old.
#[test]
fn a_version_heard_of_lately_is_recent_despite_an_old_stamp() {
    let (age, record) = (Duration::from_secs(60), deleted(PutId(1), applied(1).dot, WallMs(1)));
    let is_recent = |cache: &DedupCache, now| cache.of(KEY).is_recent(&record, now, age);
    let mut cache = DedupCache::default();
    assert!(!is_recent(&cache, Mono(0)), "what is not remembered is old");
    cache.learn_at(KEY, &record, &[], Mono(1), WALL);
    cache.learn_at(KEY, &record, &[], Mono(1).plus(age), WALL);
    assert!(is_recent(&cache, Mono(0).plus(age)));
    assert!(!is_recent(&cache, Mono(1).plus(age)), "the first time counts");
}

#[test]
fn every_version_of_a_put_is_remembered() {
    let (put, mut cache) = (PutId(1), DedupCache::default());
    for (counter, at) in [(6, 0), (3, 1), (6, 2)] {
        cache.insert(put, KEY, applied(counter), Mono(at));
    }
    // Another put of this object, and the same put id for another object.
    cache.insert(PutId(2), KEY, applied(9), Mono(0));
    cache.insert(put, KeyHash(6), applied(12), Mono(0));
    let puts = cache.of(KEY);
    assert_eq!(puts.versions(put).collect::<Vec<_>>(), [applied(3), applied(6)]);
    for known in [3, 6] {
        let mut clock = Dvv::new();
        clock.insert(applied(known).dot, WallMs(0));
        assert_eq!(puts.get(put, &clock), Some(applied(known)));
    }
    assert!(puts.get(put, &Dvv::new()).is_some(), "it was applied, wherever that is known");
    assert_eq!(PutsOf::default().get(put, &Dvv::new()), None);
}

#[test]
fn a_cleared_cache_keeps_its_limit() {
    let mut load = Load::new(DEDUP_BYTES_MIN);
    load.cache.expire(load.now);
    load.run(10, PUT_ID_MEMORY_S);
    load.cache.clear();
    assert_eq!(load.cache.puts().count(), 0);
    load.run(100_000, 2);
}

/// A version in the model of the cache, which is a plain list in the order of arrival.
struct Row {
    key: KeyHash,
    put: PutId,
    applied: AppliedPut,
    at: Mono,
}

fn model_insert(rows: &mut Vec<Row>, new: Row) {
    let is_same =
        |row: &&mut Row| (row.key, row.put, row.applied.dot) == (new.key, new.put, new.applied.dot);
    match rows.iter_mut().find(is_same) {
        Some(row) if row.applied.content == Fingerprint::exact(new.applied.content.exact) => {
            row.applied = new.applied;
        }
        Some(_) => {}
        None => rows.push(new),
    }
}

/// A version from a small set, with counters on both sides of every boundary of the packing.
fn random_version(random: &mut SplitMix) -> AppliedPut {
    let counters = [1, (1 << 24) - 1, 1 << 24, 1 << 40, u64::MAX];
    let actor = ActorId { node: node(0), epoch: u64::MAX - random.below(2) };
    let dot = Dot { actor, counter: counters[random.below(5) as usize] };
    let exact = u128::MAX - u128::from(random.below(2));
    let version = AppliedPut {
        dot,
        stamp: Hlc(dot.counter),
        content: Fingerprint { exact, canonical: exact - u128::from(random.below(3)) },
    };
    if random.below(20) == 0 { AppliedPut::nothing_to_delete() } else { version }
}

#[test]
fn the_cache_answers_like_a_plain_list() {
    for seed in 0..u64::from(count(16)) {
        let mut random = SplitMix::new(seed);
        let (mut cache, mut rows) = (DedupCache::new(&mut random), Vec::<Row>::new());
        let (mut now, objects) = (Mono(0), 1 << (seed % 8));
        for _ in 0..8_000 {
            // Whole seconds, as the cache rounds the time of arrival within one.
            let pause = if random.below(3_000) == 0 { 500 } else { random.below(5) / 4 };
            now.0 += second(pause).0;
            cache.expire(now);
            rows.retain(|row| now.since(row.at) <= WINDOW);
            let (key, put) =
                (KeyHash(random.below(objects).into()), PutId(random.below(99).into()));
            let applied = random_version(&mut random);
            match random.below(500) {
                0 => {
                    cache.forget(key);
                    rows.retain(|row| row.key != key);
                }
                1..50 => {
                    cache.remove(put, key, applied.dot);
                    rows.retain(|row| {
                        (row.key, row.put, row.applied.dot) != (key, put, applied.dot)
                    });
                }
                _ => {
                    cache.insert(put, key, applied, now);
                    model_insert(&mut rows, Row { key, put, applied, at: now });
                }
            }
            compare(cache.of(key), rows.iter().filter(|row| row.key == key), put, now, seed);
        }
        assert!(cache.puts().eq(rows.iter().map(|row| row.put)), "seed {seed}");
    }
}

/// Compares the answers about one object with its `rows`.
fn compare<'r>(
    puts: PutsOf<'_>,
    rows: impl DoubleEndedIterator<Item = &'r Row>,
    put: PutId,
    now: Mono,
    seed: u64,
) {
    let rows: Vec<_> = rows.rev().collect();
    let mut of_put: Vec<_> = rows.iter().filter(|row| row.put == put).collect();
    of_put.sort_by_key(|row| row.applied.dot);
    assert!(puts.versions(put).eq(of_put.iter().map(|row| row.applied)), "seed {seed}");
    for row in of_put {
        let (record, age) = (deleted(put, row.applied.dot, WALL), now.since(row.at));
        assert!(!puts.is_recent(&record, now, age), "seed {seed}");
        assert!(puts.is_recent(&record, now, age + Duration::from_micros(1)), "seed {seed}");
    }
    let mut clock = Dvv::new();
    clock.insert_up_to(ActorId { node: node(0), epoch: u64::MAX }, 1 << 24, WALL);
    let record = Record::new(clock, []);
    let gone = rows.iter().filter(|row| row.applied.is_within(record.clock()));
    let gone: Vec<_> = gone.map(|row| (row.put, row.applied)).take(FORWARDED_IDS_MAX).collect();
    assert_eq!(puts.superseded(&record), gone, "seed {seed}");
}
