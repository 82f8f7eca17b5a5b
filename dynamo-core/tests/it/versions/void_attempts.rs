//! Attempts of one last-write-wins put or delete that have different ranks.

use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{KeyHash, PutId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{PUT_ID_MEMORY_S, RESERVE_LEVELS};
use dynamo_core::params::Reconciliation::{Lww, Siblings};
use dynamo_core::repair::messages::partition::Page;
use dynamo_core::repair::survey::page::join_pages;
use dynamo_core::replica::read::reply;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::quorum::{GetEffect, GetEvent, GetOp, GetPlan};
use dynamo_core::ring::{ReplicaSets, RingVersion};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::merge::{merge, merge_in};
use dynamo_core::versions::apply::put::coordinate_put_in;
use dynamo_core::versions::client_view::news::{KnownVersions, NextStep, next_step};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::rank::Rank;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::lww::proposal::{Subject, WriteKind};
use dynamo_core::versions::lww::reserve::{ReserveStep, reserve_step};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use simulation::values::{node, put};

const NOW: WallMs = WallMs(1_800_000_000_000);
const KEY: KeyHash = KeyHash(1);

struct Replica {
    record: Record,
    cache: DedupCache,
    actor: Actor,
}

impl Replica {
    fn all<const N: usize>() -> [Self; N] {
        std::array::from_fn(|at| Self {
            record: Record::default(),
            cache: DedupCache::default(),
            actor: Actor::restarted(node(at as u128 + 1), 0),
        })
    }

    /// Returns the delta.
    fn write(&mut self, command: &PutCommand) -> Record {
        let puts = self.cache.of(KEY);
        let minted =
            coordinate_put_in(&self.record, command, &mut self.actor, puts, NOW).expect("a write");
        self.cache.learn_at(KEY, &minted.delta, &[], Mono(0), NOW);
        self.record = minted.record;
        minted.delta
    }

    fn receive(&mut self, record: &Record) {
        let puts = self.cache.of(KEY);
        self.record = merge_in(&self.record, record, self.actor.id(), Lww, puts).record;
        self.cache.learn_at(KEY, record, &[], Mono(0), NOW);
    }

    fn shows(&self) -> Vec<u128> {
        self.record.siblings().map(|version| version.put_id.0).collect()
    }
}

/// An attempt of a write without a context, whose proposer's clock is `ahead_ms` ahead.
fn attempt(id: u128, kind: WriteKind, delete_wins: bool, ahead_ms: u64) -> PutCommand {
    let subject = Subject { id: PutId(id), kind, context: None, delete_wins };
    let proposal = subject.only_proposal(Rank::default(), WallMs(NOW.0 + ahead_ms));
    let mut command = put(id, None);
    if kind != WriteKind::Put {
        command.action = Action::Delete;
    }
    let attempt = Attempt { proposal: Some(proposal), ..Attempt::default() };
    PutCommand { attempt, reconciliation: Lww, key: KEY, ..command }
}

fn value(id: u128, ahead_ms: u64) -> PutCommand {
    attempt(id, WriteKind::Put, false, ahead_ms)
}

fn retry(mut command: PutCommand) -> PutCommand {
    command.attempt.is_retry = true;
    command
}

/// Lets replicas exchange records in a random order until all are equal. Returns what they show.
fn converged(replicas: &mut [Replica], seed: u64) -> Vec<u128> {
    let mut rng = SplitMix::new(seed);
    let count = replicas.len() as u64;
    for _ in 0..200 {
        let from = replicas[usize::try_from(rng.below(count)).expect("an index")].record.clone();
        replicas[usize::try_from(rng.below(count)).expect("an index")].receive(&from);
    }
    let digest = RecordDigest::of(&replicas[0].record);
    assert!(replicas.iter().all(|it| RecordDigest::of(&it.record) == digest), "seed {seed}");
    replicas[0].shows()
}

#[test]
fn the_write_that_follows_an_attempt_wins_whichever_is_the_retry() {
    for seed in 0..40 {
        let [mut first, mut second, third] = Replica::all();
        let (low, high) = (value(1, 0), value(1, 500));
        let (low, high) = if seed % 2 == 0 { (retry(low), high) } else { (low, retry(high)) };
        first.write(&low);
        let next = first.write(&value(2, 10));
        second.write(&high);
        second.receive(&next);
        assert_eq!(second.shows(), [1], "it has heard nothing of the first attempt");
        assert_eq!(converged(&mut [first, second, third], seed), [2]);
    }
}

#[test]
fn a_context_takes_the_retry_to_a_region_that_has_not_seen_it() {
    let [mut here, mut there] = Replica::all();
    here.write(&retry(value(1, 0)));
    there.write(&PutCommand { context: read_context(&here.record, None), ..value(2, 10) });
    let [_, _, mut frozen] = Replica::all();
    there.receive(&frozen.write(&value(1, 500)));
    assert_eq!(converged(&mut [here, there, frozen], 0), [2]);
}

#[test]
fn a_second_delete_spares_the_value_that_has_followed_the_first() {
    for delete_wins in [false, true] {
        let delete =
            |ahead_ms| attempt(1, WriteKind::Delete { is_partial: false }, delete_wins, ahead_ms);
        let [mut first, mut second] = Replica::all();
        first.write(&delete(0));
        let mut login = value(2, 10);
        login.attempt.proposal.as_mut().unwrap().rank.generation = first.record.generation();
        second.receive(&first.write(&login));
        // Its read has found the value.
        second.write(&PutCommand {
            context: read_context(&second.record, None),
            ..retry(delete(500))
        });
        assert_eq!(second.shows(), [1]);
        assert_eq!(converged(&mut [first, second], 0), [2], "{delete_wins}");
    }
}

#[test]
fn a_second_login_does_not_undo_the_logout_that_has_followed_the_first() {
    let [mut first, mut second] = Replica::all();
    first.write(&value(1, 0));
    second.receive(&first.write(&attempt(2, WriteKind::Delete { is_partial: false }, true, 10)));
    let mut login = retry(value(1, 500));
    login.attempt.proposal.as_mut().unwrap().rank.generation = second.record.generation();
    second.write(&login);
    assert_eq!(converged(&mut [first, second], 0), [2]);
}

#[test]
fn an_attempt_that_has_read_fallbacks_lets_no_earlier_write_win() {
    let [mut cut_off, mut owner] = Replica::all();
    owner.write(&value(2, 10));
    cut_off.write(&PutCommand { is_hinted: true, ..value(1, 0) });
    owner.write(&retry(value(1, 500)));
    assert_eq!(converged(&mut [cut_off, owner], 0), [1]);
}

#[test]
fn a_void_attempt_still_wins_over_what_precedes_its_put() {
    let [mut stale, mut first, mut second] = Replica::all();
    let earlier = stale.write(&value(3, 0));
    second.cache.learn_at(KEY, &first.write(&value(1, 10)), &[], Mono(0), NOW);
    second.write(&retry(value(1, 500)));
    second.receive(&earlier);
    assert_eq!(second.shows(), [1]);
}

#[test]
fn a_join_leaves_something_if_the_reserve_is_gone() {
    for seed in 0..10 {
        let [mut first, mut second] = Replica::all();
        first.write(&value(1, 0));
        second.receive(&first.write(&value(2, 10)));
        first.receive(&second.write(&retry(value(1, 500))));
        second.record = second.record.without_reserve();
        assert_eq!(converged(&mut [first, second], seed), [1]);
    }
}

#[test]
fn the_reserve_is_limited_and_ends_when_the_retry_has_settled() {
    let [mut replica] = Replica::all();
    replica.write(&value(1, 0));
    assert_eq!(replica.record.reserve_until(), None);
    replica.write(&retry(value(2, 1)));
    (3..10).for_each(|id| drop(replica.write(&value(id, id as u64))));
    assert_eq!((replica.shows(), replica.record.reserve().len()), (vec![9], RESERVE_LEVELS));

    let end = NOW.plus(Duration::from_secs(PUT_ID_MEMORY_S));
    let later = WallMs(end.0 + 1);
    let step = |until, settled| reserve_step(&replica.record, until, settled);
    assert_eq!(step(NOW, None), ReserveStep::Keep);
    assert_eq!(step(later, Some(NOW)), ReserveStep::WaitFor(end));
    assert_eq!([step(later, Some(later)), step(later, None)], [ReserveStep::Drop; 2]);

    replica.write(&PutCommand { settled: later, ..value(10, 10) });
    assert_eq!(replica.record.without_reserve().retried(), None);
}

#[test]
fn a_backup_has_no_reserve() {
    let [mut replica] = Replica::all();
    replica.write(&value(1, 0));
    replica.write(&retry(value(2, 1)));
    assert_eq!(replica.record.reserve().len(), 1);
    let page = Page {
        ring: RingVersion::default(),
        store: StoreId(1),
        records: vec![(ObjectKey::parse("b", "k").unwrap(), replica.record)],
        puts: [].into(),
        unreadable: 0,
        next: None,
    };
    for holders in 1..=2 {
        let (_, saved) = &join_pages(vec![page.clone(); holders]).unwrap().records[0];
        assert_eq!((saved.sibling_count(), saved.reserve().len()), (1, 0));
    }
}

#[test]
fn a_bucket_that_now_has_siblings_shows_no_reserve() {
    let [mut replica, mut other] = Replica::all();
    replica.write(&value(1, 0));
    let written = replica.write(&retry(value(2, 1)));
    let next = put(3, read_context(&written, None));
    let merged = merge(&replica.record, &other.write(&next), node(1), Siblings).record;
    replica.write(&next);
    for record in [&merged, &replica.record] {
        assert_eq!(Vec::from_iter(record.versions().map(|version| version.put_id.0)), [3]);
    }
}

#[test]
fn a_watcher_learns_that_it_was_shown_a_void_attempt() {
    let [mut first, mut second] = Replica::all();
    first.write(&value(1, 0));
    first.write(&value(2, 10));
    second.write(&retry(value(1, 500)));
    second.receive(&first.record);
    first.receive(&second.record);
    let known = |record| KnownVersions { context: read_context(record, None), etags: Vec::new() };
    assert_eq!(next_step(&known(&second.record), &first.record, NOW), NextStep::Answer);
    assert_eq!(next_step(&known(&first.record), &first.record, NOW), NextStep::Wait);
}

/// The put that a read of two replicas shows, which the first coordinates. `is_silent` if the other does not
/// respond to a second question.
fn read(replicas: &[Replica; 2], is_silent: bool) -> u128 {
    let owners = vec![node(1), node(2)];
    let sets =
        ReplicaSets { holders: owners.clone(), owners, pending: Vec::new(), fallbacks: Vec::new() };
    let plan = GetPlan {
        me: node(1),
        n: 2,
        r: 2,
        pr: 0,
        notfound_ok: false,
        reconciliation: Lww,
        all: false,
        explain: false,
        lookup: None,
        replicas: &sets,
        deadline: Mono(5_000_000),
        wall: NOW,
    };
    let patience = |_| Duration::from_secs(1);
    let (mut op, mut effects) =
        GetOp::start(&plan, |_| PeerState::Up, patience, Mono(0)).expect("a get");
    loop {
        let (from, put) = match effects.remove(0) {
            GetEffect::Read { node, .. } => (node, None),
            GetEffect::LookUp { node, put } if !is_silent => (node, Some(put)),
            GetEffect::Answer(outcome) => {
                return outcome.record.siblings().next().expect("a value").put_id.0;
            }
            GetEffect::SetTimer(at) if effects.is_empty() => {
                assert!(at < plan.deadline);
                effects.extend(op.on_event(GetEvent::Timer, |_| false, at));
                continue;
            }
            _ => continue,
        };
        let Replica { record, cache, .. } = &replicas[usize::from(from == node(2))];
        let applied = put.and_then(|put| cache.of(KEY).get(put, record.clock()));
        let reply = reply(record.clone(), true, applied, None);
        effects.extend(op.on_event(GetEvent::Reply { from, reply }, |_| false, Mono(0)));
    }
}

#[test]
fn a_read_asks_the_replica_that_may_know_a_lower_attempt() {
    let [mut second, mut first] = Replica::all();
    first.write(&value(1, 0));
    second.write(&retry(value(1, 500)));
    second.receive(&first.write(&value(2, 10)));
    let replicas = [second, first];
    assert_eq!(read(&replicas, false), 2);
    assert_eq!(read(&replicas, true), 1, "it does not fail for lack of that reply");
}
