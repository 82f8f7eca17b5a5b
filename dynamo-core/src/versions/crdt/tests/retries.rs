//! Retries of a change whose JSON is written in another way.

use super::*;
use crate::id::KeyHash;
use crate::limits::CRDT_RECEIPTS_BRIEF_MAX;
use crate::time::Mono;
use crate::versions::apply::put::{Minted, coordinate_put_in};
use crate::versions::crdt::stored::request_of;
use crate::versions::idempotency::cache::DedupCache;
use crate::versions::record::fingerprint::Fingerprint;

const PUT: PutId = PutId(7);
const KEY: KeyHash = KeyHash(1);

/// One change. The first text is canonical.
const TEXTS: [&str; 3] = [
    r#"{"update":{"book":{"increment":1},"pen":{"increment":1}}}"#,
    r#"{"update":{"pen":{"increment":1},"book":{"increment":1}}}"#,
    r#"{"drop": [], "update": {"b\u006fok": {"increment": 1}, "pen": {"increment": 1}}}"#,
];
const OTHER: &str = r#"{"update":{"pen":{"increment":2},"book":{"increment":1}}}"#;

fn pairs() -> impl Iterator<Item = (&'static str, &'static str)> {
    TEXTS.into_iter().flat_map(|first| TEXTS.map(|second| (first, second)))
}

fn fingerprint(json: &'static str) -> Fingerprint {
    change_action(json.into()).fingerprint()
}

impl Replicas {
    fn send_text(
        &mut self,
        at: usize,
        json: &'static str,
        memory: &DedupCache,
    ) -> Result<Minted, PutRefusal> {
        let command = PutCommand {
            attempt: Attempt { has_idempotency_key: true, ..Attempt::default() },
            has_read: true,
            reconciliation: self.rule,
            ..PutCommand::new(PUT, change_action(json.into()))
        };
        let (local, actor) = (&self.records[at], &mut self.actors[at]);
        let puts = memory.of(KEY);
        let minted = coordinate_put_in(local, &command, actor, puts, self.now)?;
        self.records[at] = minted.record.clone();
        Ok(minted)
    }

    fn add_lamps(&mut self, times: usize) {
        for _ in 0..times {
            self.change(0, &json!({"update": {"lamp": {"increment": 1}}})).unwrap();
        }
    }
}

#[test]
fn the_memory_knows_a_retry_whose_receipt_is_gone() {
    for (first, second) in pairs() {
        let (mut all, mut memory) = (Replicas::new(Siblings), DedupCache::default());
        let minted = all.send_text(0, first, &memory).unwrap();
        // A repair may bring the version before the coordinator's message arrives.
        memory.learn(KEY, &minted.delta, &[], Mono(0));
        memory.learn(KEY, &minted.delta, &minted.forwarded_ids(PUT), Mono(0));
        all.add_lamps(CRDT_RECEIPTS_BRIEF_MAX + 1);
        all.heal();
        assert!(all.send_text(1, second, &memory).unwrap().replayed, "{first}, {second}");
        assert_eq!(all.send_text(1, OTHER, &memory), Err(PutRefusal::IdempotencyMismatch));
    }
}

#[test]
fn the_state_knows_a_retry_after_a_restart() {
    let none = DedupCache::default();
    for ((first, second), lamps) in pairs().flat_map(|pair| [(pair, 0), (pair, 1)]) {
        let mut all = Replicas::new(Siblings);
        all.send_text(0, first, &none).unwrap();
        assert_eq!(all.send_text(0, OTHER, &none), Err(PutRefusal::IdempotencyMismatch));
        all.add_lamps(lamps);
        all.send_text(0, second, &none).unwrap();
        assert_eq!(all.read(0).unwrap()["book"], 1, "{first}, {second}");
    }
}

#[test]
fn attempts_at_two_coordinators_count_once_and_are_removed_together() {
    let none = DedupCache::default();
    for (first, second) in pairs() {
        for (checks_out, left) in [(false, Some(json!({"book": 1, "pen": 1}))), (true, None)] {
            let mut all = Replicas::new(Siblings);
            all.send_text(0, first, &none).unwrap();
            all.send_text(1, second, &none).unwrap();
            if checks_out {
                all.put(1, None);
            }
            all.heal();
            assert_eq!(all.read(2), left, "{first}, {second}");
        }
    }
}

/// Stored states have the fingerprint in their head, and the name in the last receipt of each dot.
#[test]
fn what_a_stored_state_has_of_its_write_depends_on_the_exact_bytes() {
    let mut all = Replicas::new(Siblings);
    let minted = all.send_text(0, TEXTS[1], &DedupCache::default()).unwrap();
    let stored = &minted.delta.siblings().next().unwrap().content;
    let exact = fingerprint(TEXTS[1]).exact;
    assert_eq!(request_of(stored), Some(exact));
    assert_eq!(exact, 0x733d3ec9_a8cd1119_14d3f622_a5cbd63c);

    let mut state = all.state(0);
    let with_alias = codec::encode(&state, exact);
    let receipt = state.life.receipts.0.get_mut(&minted.dot).unwrap();
    receipt.attempt = super::super::receipts::Attempt::new(PUT, Fingerprint::exact(exact), all.now);
    let without = codec::encode(&state, exact);
    state.life.receipts.0.clear();
    // Two empty lists follow the receipts.
    let receipt = &without[codec::encode(&state, exact).len() - 2..];
    assert!(with_alias.ends_with(receipt) && with_alias.len() > without.len());
}

#[test]
fn a_retry_is_known_if_an_earlier_release_took_the_first_attempt() {
    let (mut all, mut memory) = (Replicas::new(Siblings), DedupCache::default());
    let minted = all.send_text(0, TEXTS[1], &memory).unwrap();
    // Such a host tells no alias.
    memory.learn(KEY, &minted.delta, &[], Mono(0));
    all.add_lamps(CRDT_RECEIPTS_BRIEF_MAX + 1);
    assert!(all.send_text(0, TEXTS[1], &memory).unwrap().replayed);
}

#[test]
fn an_old_idempotency_key_names_a_new_change_after_a_repair() {
    let (mut replicas, mut memory) = (Replicas::new(Siblings), DedupCache::default());
    replicas.send_text(0, r#"{"increment":5}"#, &memory).unwrap();
    replicas.now.0 += 2_000 * crate::limits::PUT_ID_MEMORY_S;
    memory.learn_at(KEY, &replicas.records[0], &[], Mono(0), replicas.now);
    replicas.send_text(0, r#"{"increment":5}"#, &memory).unwrap();
    assert_eq!(replicas.read(0), Some(json!(10)));
}
