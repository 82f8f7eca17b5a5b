//! The invariants of restores ([`dynamo_core::repair::survey::restore`]), on one key with three
//! replicas.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::limits::SHARE_INCREMENTS_MAX;
use dynamo_core::params::Reconciliation::{self, Lww, Siblings};
use dynamo_core::repair::survey::restore::merge::{MergeEffect, MergePlan, plan_merge};
use dynamo_core::repair::survey::restore::revival::Fate;
use dynamo_core::repair::survey::restore::rollback::{Rollback, Step, has_taken_effect};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::delete_wins::{DeleteRule, SessionHints};
use dynamo_core::versions::apply::merge::merge;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::apply::shed::shed;
use dynamo_core::versions::client_view::read_view;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::crdt::EditRefusal;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::crdt::stored::joined;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::codec::decode_record;
use dynamo_core::versions::record::expiry::ExpiryRule;
use dynamo_core::versions::record::{Record, Value};

const SEEDS: u32 = 1_500;
const FIRST_FORMAT: &str = include_str!("../../../src/versions/crdt/golden/first_format.jsonl");
const SECOND_FORMAT: &str = include_str!("../../../src/versions/crdt/golden/second_format.jsonl");

/// A backup of the key.
#[derive(Clone)]
struct Saved {
    record: Record,
    at: WallMs,
}

struct Cluster {
    records: [Record; 3],
    actors: [Actor; 3],
    now: WallMs,
    random: SplitMix,
    options: Rollback,
    /// The rule of the next writes.
    expiry_rule: ExpiryRule,
}

fn idle(_: &mut Cluster) {}

impl Cluster {
    fn new(seed: u64, rule: Reconciliation, delete_wins: bool) -> Self {
        let now = WallMs(1 << 40);
        let options = Rollback {
            saved_rule: rule,
            rule,
            delete_wins,
            saved_at: now,
            is_in_place: true,
            deletes: true,
            keeps_new: false,
            revival: None,
        };
        let actors = [1, 2, 3].map(|node| Actor::resumed(NodeId(node), 1));
        let random = SplitMix::new(seed);
        let expiry_rule = ExpiryRule::Replace;
        Self { records: Default::default(), actors, now, random, options, expiry_rule }
    }

    /// Gives all replicas the golden CRDT that has this name. Its `format` is only read.
    fn open(&mut self, format: &str, name: &str) {
        let mut all =
            format.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let saved = all.find(|saved| saved["name"] == name).unwrap();
        let hex = saved["records"][0].as_str().unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        self.spread(&decode_record(b"", (0..hex.len()).step_by(2).map(byte).collect()).unwrap());
        self.now = WallMs(saved["now"].as_u64().unwrap());
    }

    /// Replaces all hosts by empty ones.
    fn lose(&mut self) {
        self.records = Default::default();
        self.actors = self.actors.map(|old| Actor::resumed(NodeId(old.id().node.0 + 3), 1));
    }

    fn write(&mut self, at: usize, action: Action) {
        self.now.0 += 1;
        let replaces = !action.is_edit();
        let hints = SessionHints { expiry: self.expiry_rule, ..SessionHints::default() };
        let command = PutCommand {
            context: read_context(&self.records[at], None).filter(|_| replaces),
            has_read: true,
            reconciliation: self.options.rule,
            deletes: DeleteRule { wins: self.options.delete_wins, hints, ..DeleteRule::default() },
            ..PutCommand::new(self.expiry_rule.put_id(PutId(self.now.0.into())), action)
        };
        let minted = coordinate_put(&self.records[at], &command, &mut self.actors[at], self.now);
        self.records[at] = minted.unwrap().record;
    }

    fn expiry(&self, ttl_ms: Option<u64>) -> Option<WallMs> {
        ttl_ms.map(|ttl| WallMs(self.now.0 + ttl))
    }

    fn change(&mut self, at: usize, json: &str, ttl_ms: Option<u64>) {
        let json = Bytes::copy_from_slice(json.as_bytes());
        let change = ChangeAction::new(Change::parse(&json).unwrap(), json);
        self.write(at, ChangeAction { expires_at: self.expiry(ttl_ms), ..change }.into());
    }

    fn put(&mut self, text: &'static str, ttl_ms: Option<u64>) {
        let expires_at = self.expiry(ttl_ms);
        self.write(0, Action::Put(Value { bytes: text.into(), expires_at, ..Value::default() }));
    }

    fn spread(&mut self, record: &Record) {
        for local in &mut self.records {
            *local = merge(local, record, NodeId(0), self.options.rule).record;
        }
    }

    /// Makes the replicas equal, and returns their record.
    fn read(&mut self) -> Record {
        self.records.clone().iter().for_each(|record| self.spread(record));
        self.records[0].clone()
    }

    fn values(&mut self) -> Vec<String> {
        let token = |_: &_| Ok::<_, ()>(String::new());
        let (_, values) = read_view(&self.read(), self.now, true, None, token).unwrap();
        values.iter().map(|bytes| String::from_utf8(bytes.to_vec()).unwrap()).collect()
    }

    fn back_up(&mut self) -> Saved {
        Saved { record: self.read(), at: self.now }
    }

    fn step(&mut self, saved: &Saved) -> Step {
        self.now.0 += 1;
        let options = Rollback { saved_at: saved.at, ..self.options };
        options.step(&self.read(), &saved.record, self.now, self.random.next_u64())
    }

    /// Runs `traffic` between the first read and its write. False if a second step was needed.
    fn roll_back(&mut self, saved: &Saved, traffic: impl FnOnce(&mut Self)) -> bool {
        let step = self.step(saved);
        traffic(self);
        let (Step::Restore(record) | Step::Delete(record)) = step else { return true };
        self.spread(&record);
        let is_done = has_taken_effect(&record, &self.read());
        assert!(is_done || self.roll_back(saved, idle));
        is_done
    }

    fn merge(&mut self, saved: &Saved) -> MergePlan {
        self.now.0 += 1;
        let (present, random) = (self.read(), self.random.next_u64());
        let plan = plan_merge(&present, &saved.record, self.options.rule, self.now, random);
        plan.record.iter().for_each(|record| self.spread(record));
        plan
    }
}

/// Each increment has a base-4 digit of its own, so the value shows how often it counts.
struct Model {
    cluster: Cluster,
    increments: u32,
    /// The digits that this cluster has ever had or undone.
    seen: i64,
    /// Each with its value, and what it has seen.
    backups: Vec<(Saved, i64, i64)>,
}

const ONCE: i64 = 0x0555_5555_5555_5555;

fn count(cluster: &mut Cluster) -> i64 {
    let field =
        |json: &String| serde_json::from_str::<serde_json::Value>(json).unwrap()["n"].as_i64();
    let values = cluster.values();
    assert!(values.len() <= 1, "{values:?}");
    values.first().and_then(field).unwrap_or(0)
}

/// One increment, sometimes with so many of 0 after it that it ends up in a sum.
fn increment(cluster: &mut Cluster, amount: i64) {
    let at = usize::try_from(cluster.random.below(3)).unwrap();
    let more = if cluster.random.chance(1, 3) { SHARE_INCREMENTS_MAX } else { 0 };
    for amount in std::iter::once(amount).chain(std::iter::repeat_n(0, more)) {
        cluster.change(at, &format!(r#"{{"update":{{"n":{{"increment":{amount}}}}}}}"#), None);
    }
}

impl Model {
    fn next_amount(&mut self) -> i64 {
        self.increments += 1;
        self.seen |= 1 << (2 * self.increments);
        1 << (2 * self.increments)
    }

    fn step(&mut self) {
        let before = count(&mut self.cluster);
        let index = self.cluster.random.below(self.backups.len() as u64);
        let backup = self.backups.get(usize::try_from(index).unwrap()).cloned();
        match (self.cluster.random.below(16), backup) {
            (0, _) => {
                self.cluster.lose();
                self.seen = 0;
            }
            (1, _) if before != 0 => self.cluster.write(0, Action::Delete),
            (2..=4, _) => self.backups.push((self.cluster.back_up(), before, self.seen)),
            (5..=7, Some(backup)) => self.roll_back(&backup),
            (8..=10, Some((saved, value, seen))) => {
                let plan = self.cluster.merge(&saved);
                let after = count(&mut self.cluster);
                if plan.effect == MergeEffect::Refused {
                    return assert_eq!(after, before);
                }
                assert!(
                    plan.is_conflict || value & !self.seen & !after == 0,
                    "content was dropped"
                );
                self.seen |= seen;
            }
            _ => {
                let amount = self.next_amount();
                increment(&mut self.cluster, amount);
                assert_eq!(count(&mut self.cluster), before + amount);
            }
        }
        assert_eq!(count(&mut self.cluster) & !ONCE, 0, "an increment counts twice, or negatively");
    }

    fn roll_back(&mut self, (saved, value, seen): &(Saved, i64, i64)) {
        // Traffic keeps a key from being deleted.
        let is_busy = *value != 0 && self.cluster.random.chance(1, 2);
        let amount = if is_busy { self.next_amount() } else { 0 };
        let traffic = |cluster: &mut Cluster| {
            if is_busy {
                increment(cluster, amount);
            }
        };
        let was_one_write = self.cluster.roll_back(saved, traffic);
        let expected = value + if was_one_write { amount } else { 0 };
        assert_eq!(count(&mut self.cluster), expected);
        self.seen |= seen;
        if *value != 0 {
            self.cluster.merge(saved);
            assert_eq!(count(&mut self.cluster), expected, "after a merge of the same backup");
        }
    }
}

#[test]
fn no_sequence_of_restores_counts_an_increment_twice() {
    let buckets = [
        (Siblings, false, None),
        (Lww, false, None),
        (Lww, true, None),
        (Siblings, false, Some((FIRST_FORMAT, "map with a sum"))),
        (Siblings, false, Some((SECOND_FORMAT, "map that was rolled back by a difference"))),
    ];
    let seeds = 0..u64::from(simulation::strategy::count(SEEDS));
    for (seed, (rule, delete_wins, golden)) in seeds.zip(buckets.into_iter().cycle()) {
        let run = std::panic::catch_unwind(|| {
            let cluster = Cluster::new(seed, rule, delete_wins);
            let mut model = Model { cluster, increments: 0, seen: 0, backups: Vec::new() };
            if let Some((format, name)) = golden {
                model.cluster.open(format, name);
                model.seen = 1;
            }
            (0..28).for_each(|_| model.step());
        });
        assert!(run.is_ok(), "seed {seed}");
    }
}

#[test]
fn a_busy_counter_is_restored_by_one_write() {
    let mut cluster = Cluster::new(1, Siblings, false);
    let count = |cluster: &mut Cluster| {
        (0..120).for_each(|at| cluster.change(at % 3, r#"{"increment":1}"#, None));
    };
    cluster.change(0, r#"{"increment":1000000}"#, None);
    let saved = cluster.back_up();
    count(&mut cluster);
    assert!(cluster.roll_back(&saved, count));
    assert_eq!(cluster.values(), ["1000120"]);
    assert!(cluster.roll_back(&saved, |cluster| cluster.write(1, Action::Delete)));
    assert_eq!(cluster.values(), ["1000000"]);
    assert_eq!(cluster.step(&saved), Step::Identical);
}

#[test]
fn a_removal_from_before_a_rollback_leaves_no_difference_behind() {
    let mut cluster = Cluster::new(1, Siblings, false);
    cluster.change(0, r#"{"increment":2}"#, None);
    let saved = cluster.back_up();
    (0..40).for_each(|_| cluster.change(0, r#"{"increment":1}"#, None));
    let context = read_context(&cluster.read(), None);
    cluster.roll_back(&saved, idle);
    let delete = PutCommand { context, ..PutCommand::new(PutId(1), Action::Delete) };
    let done = coordinate_put(&cluster.read(), &delete, &mut cluster.actors[0], cluster.now);
    assert_eq!(done.unwrap_err(), EditRefusal::Restored.into());
    cluster.write(0, Action::Delete);
    assert!(cluster.values().is_empty());
}

#[test]
fn an_expired_value_becomes_valid_only_on_request() {
    let mut cluster = Cluster::new(1, Lww, false);
    cluster.put("old code", Some(1_000));
    let saved = cluster.back_up();
    cluster.put("new code", Some(9_000));
    cluster.roll_back(&saved, idle);
    assert_eq!(cluster.values(), ["old code"]);
    cluster.now.0 += 1_000;
    assert!(cluster.values().is_empty());
    cluster.put("new code", Some(9_000));
    assert_eq!(cluster.step(&saved), Step::Expired);
    (cluster.options.revival, cluster.options.keeps_new) = (Some(Duration::from_secs(60)), true);
    assert_eq!(cluster.step(&saved), Step::Expired);
    cluster.options.keeps_new = false;
    cluster.roll_back(&saved, idle);
    assert_eq!(
        (cluster.values(), cluster.step(&saved)),
        (vec!["old code".into()], Step::Identical)
    );
}

#[test]
fn a_cart_keeps_its_extension_but_not_that_of_the_next_cart() {
    for (pause_ms, is_restored) in [(0, true), (2_000, false)] {
        let mut cluster = Cluster::new(1, Siblings, false);
        cluster.change(0, r#"{"add":["book"]}"#, Some(1_000));
        let saved = cluster.back_up();
        cluster.now.0 += pause_ms;
        cluster.change(0, r#"{"add":["junk"]}"#, Some(9_000));
        cluster.now.0 += 2_000;
        cluster.roll_back(&saved, idle);
        assert_eq!(cluster.values(), [if is_restored { r#"["book"]"# } else { r#"["junk"]"# }]);
    }
}

#[test]
fn a_merge_keeps_saved_content_or_reports_it() {
    let mut cluster = Cluster::new(1, Lww, true);
    cluster.put("earlier", None);
    cluster.write(0, Action::Delete);
    cluster.change(0, r#"{"update":{"book":{"set":1}}}"#, None);
    let saved = cluster.back_up();
    for (change, expected, is_conflict) in [
        (r#"{"update":{"mug":{"set":2}}}"#, r#"{"book":1,"mug":2}"#, false),
        (r#"{"update":{"book":{"set":2}}}"#, r#"{"book":2}"#, true),
        (r#"{"add":["mug"]}"#, r#"["mug"]"#, true),
    ] {
        cluster.lose();
        cluster.change(0, change, None);
        assert_eq!(cluster.merge(&saved).is_conflict, is_conflict, "{change}");
        assert_eq!(cluster.values(), [expected]);
    }
    cluster.lose();
    cluster.put("plain", None);
    assert!(cluster.merge(&saved).is_conflict);
    assert_eq!(cluster.values(), ["plain"]);
}

#[test]
fn a_removal_from_before_a_rollback_takes_effect_or_is_refused() {
    let saved_json = r#"{"update":{"book":{"increment":1},"tags":{"add":["gift"]}}}"#;
    let removals = [
        (r#"{"drop":["book"]}"#, "book", true),
        (r#"{"drop":["tags"]}"#, "gift", true),
        (r#"{"update":{"tags":{"remove":["gift"]}}}"#, "gift", true),
        (r#"{"drop":["pen"]}"#, "pen", false),
    ];
    let buckets = [(Siblings, false, true), (Siblings, false, false), (Lww, true, false)];
    for (rule, wins, is_first) in buckets {
        for (json, target, is_restored) in removals {
            let mut cluster = Cluster::new(1, rule, wins);
            let write = |cluster: &mut Cluster, golden, json| match is_first {
                true => cluster.open(FIRST_FORMAT, golden),
                false => cluster.change(0, json, None),
            };
            write(&mut cluster, "cart", saved_json);
            let saved = cluster.back_up();
            write(&mut cluster, "cart with a pen", r#"{"update":{"pen":{"increment":1}}}"#);
            let stale = read_context(&cluster.read(), None);
            cluster.roll_back(&saved, idle);
            let record = cluster.read();
            let contexts = [
                (stale, is_restored && !wins),
                (read_context(&record, None), false),
                (None, false),
            ];
            for (context, is_refused) in contexts {
                let change =
                    ChangeAction::new(Change::parse(json.as_bytes()).unwrap(), json.into());
                let deletes = DeleteRule { wins, ..DeleteRule::default() };
                let removal = PutCommand { context, deletes, ..PutCommand::new(PutId(1), change) };
                let done = coordinate_put(&record, &removal, &mut cluster.actors[0], cluster.now);
                if is_refused {
                    assert_eq!(done, Err(EditRefusal::Restored.into()), "{json}");
                } else {
                    cluster.records.fill(done.unwrap().record);
                    assert!(!cluster.values()[0].contains(target), "{json}, {is_first}");
                }
            }
        }
    }
}

#[test]
fn a_revival_selects_only_objects_that_expired_with_their_saved_content() {
    type Write = fn(&mut Cluster, &str, u64);
    let plain: Write = |it, text, ttl| it.put(text.repeat(200).leak(), Some(ttl));
    let set: Write = |it, text, ttl| it.change(0, &format!(r#"{{"add":["{text}"]}}"#), Some(ttl));
    type History = fn(&mut Cluster, Write);
    let histories: [(History, Fate); 7] = [
        (|_, _| {}, Fate::Expired),
        (|it, write| write(it, "a", 2_000), Fate::Expired),
        (|it, write| write(it, "a", 10), Fate::Changed),
        (|it, write| write(it, "b", 2_000), Fate::Changed),
        (|it, write| write(it, "b", 9_000), Fate::Live),
        (|it, _| it.write(0, Action::Delete), Fate::Changed),
        (|it, _| it.lose(), Fate::Reaped),
    ];
    for (rule, wins) in [(Siblings, false), (Lww, false), (Lww, true)] {
        for (case, (history, expected)) in histories.into_iter().enumerate() {
            for write in [plain, set] {
                let mut cluster = Cluster::new(1, rule, wins);
                write(&mut cluster, "a", 1_000);
                let (saved, options) = (cluster.back_up().record, cluster.options);
                history(&mut cluster, write);
                assert!(!options.fate(&cluster.read(), &saved, cluster.now).is_revived());
                cluster.now.0 += 5_000;
                for present in [cluster.read(), shed(&cluster.read(), cluster.now)] {
                    assert_eq!(options.fate(&present, &saved, cluster.now), expected, "{case}");
                }
            }
        }
    }
}

#[test]
fn a_merge_tells_whether_it_brings_back_a_value() {
    type History = fn(&mut Cluster);
    let histories: [(History, bool); 5] = [
        (idle, false),
        (|it| it.write(0, Action::Delete), false),
        (Cluster::lose, true),
        (
            |it| {
                it.lose();
                it.change(0, r#"{"add":["b"]}"#, None);
            },
            true,
        ),
        (
            |it| {
                it.lose();
                it.now.0 += 5_000;
            },
            false,
        ),
    ];
    for (rule, wins) in [(Siblings, false), (Lww, false), (Lww, true)] {
        for (case, (history, expected)) in histories.into_iter().enumerate() {
            let mut cluster = Cluster::new(1, rule, wins);
            cluster.change(0, r#"{"add":["a"]}"#, Some(1_000));
            let saved = cluster.back_up().record;
            history(&mut cluster);
            let plan = plan_merge(&cluster.read(), &saved, rule, cluster.now, 1);
            assert_eq!(plan.brings_back, expected, "{case}: {rule:?}, {wins}");
        }
    }
}

#[test]
fn a_rollback_keeps_a_requested_expiry_requested() {
    for is_plain in [false, true] {
        let mut cluster = Cluster::new(0, Lww, true);
        cluster.expiry_rule = ExpiryRule::Requested;
        if is_plain {
            cluster.put("1", Some(500));
        } else {
            cluster.change(0, r#"{"increment":1}"#, Some(500));
        }
        let requested = cluster.expiry(Some(499));
        let saved = cluster.back_up();
        cluster.lose();
        cluster.roll_back(&saved, idle);
        cluster.expiry_rule = ExpiryRule::OnlyDefault;
        let change = ChangeAction::new(Change::Counter(1), Bytes::new());
        let expires_at = cluster.expiry(Some(9_000));
        cluster.write(0, ChangeAction { expires_at, converts: true, ..change }.into());
        assert_eq!(joined(&cluster.read()).unwrap().expires_at(), requested, "{is_plain}");
    }
}

#[test]
fn a_copy_into_another_kind_of_bucket_lacks_what_a_tombstone_has_removed() {
    let mut source = Cluster::new(1, Lww, false);
    source.put(r#"["book"]"#, None);
    source.read();
    let json = Bytes::from_static(br#"{"add":["pen"]}"#);
    let change = ChangeAction::new(Change::parse(&json).unwrap(), json);
    source.write(1, ChangeAction { converts: true, ..change }.into());
    source.write(0, Action::Delete);
    let mut copy = Cluster::new(1, Siblings, false);
    copy.options.saved_rule = Lww;
    copy.options.is_in_place = false;
    copy.roll_back(&source.back_up(), idle);
    assert_eq!(copy.values(), [r#"["pen"]"#]);
}
