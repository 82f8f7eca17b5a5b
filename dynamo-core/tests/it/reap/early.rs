//! A session is removed early only when every version that it has replaced has expired.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::repair::messages::reap::{CandidateKind, ReapItem, ReapRequest};
use dynamo_core::repair::reap::early::EarlyRemoval;
use dynamo_core::repair::settling::{Pace, SettledTimes};
use dynamo_core::repair::survey::restore::merge::plan_merge;
use dynamo_core::replica::reap::{Reaped, reap};
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::Action;
use dynamo_core::versions::apply::minting::{Epochs, apply_put};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::messages::record::{record_from_wire, record_to_wire};
use dynamo_core::versions::record::Value;
use dynamo_core::versions::record::codec::{decode_record, encode_record};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use simulation::values::without_provenance;

use super::*;

fn minute(minutes: u64) -> WallMs {
    THEN.plus(Duration::from_secs(60 * minutes))
}

struct Coordinator(Actor);

impl Epochs for Coordinator {
    type Error = PutRefusal;

    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, PutRefusal> {
        Ok(mint(&mut self.0))
    }

    fn on_loss(&mut self, _: u64, _: Option<&Dvv>) {
        unreachable!("no node of these tests loses data");
    }
}

/// A write to a session bucket.
fn session(action: Action) -> PutCommand {
    let mut command = PutCommand::new(PutId(0), action);
    command.reconciliation = Reconciliation::Lww;
    command.deletes.wins = true;
    command
}

/// A save that expires after so many minutes.
fn save(minutes: u64) -> PutCommand {
    session(Action::Put(Value { expires_at: Some(minute(minutes)), ..Value::default() }))
}

/// Each node of a test writes once, the higher numbers later.
fn write(at: u64, local: &Record, command: PutCommand) -> Minted {
    let command = PutCommand { put_id: PutId(at.into()), ..command };
    let mut coordinator = Coordinator(Actor::restarted(node(at.into()), 0));
    let mut cache = DedupCache::default();
    let time = (Mono(0), WallMs(THEN.0 + at));
    apply_put((KeyHash(1), local), &command, &mut coordinator, &mut cache, time).unwrap()
}

fn history(commands: impl IntoIterator<Item = PutCommand>) -> Record {
    let apply = |record: Record, (at, command)| write(at, &record, command).record;
    (1..).zip(commands).fold(Record::default(), apply)
}

fn sessions_view(settled: WallMs, change: impl FnOnce(&mut RingSnapshot)) -> ClusterView {
    let mut snapshot = view(&[0, 1, 2, 3]).to_snapshot();
    snapshot.cluster_version = ClusterVersion::V0_10;
    let props = BucketProps { reconciliation: Reconciliation::Lww, ..BucketProps::default() };
    snapshot.buckets.insert("cart".to_owned(), props);
    snapshot.delete_wins.insert("cart".to_owned());
    change(&mut snapshot);
    let view = ClusterView::from_snapshot(snapshot).unwrap();
    view.with_settled(SettledTimes { local: settled, ..SettledTimes::default() })
}

#[test]
fn a_lifespan_includes_every_version_of_the_history() {
    let touch = |minutes| session(Action::Touch { expires_at: Some(minute(minutes)) });
    let unlimited = || session(Action::Put(Value::default()));
    let cart = PutCommand { deletes: Default::default(), ..save(30) };
    let cases = [
        ("a login", vec![save(30)], Some(30)),
        ("a renewal", vec![save(30), touch(40)], Some(40)),
        ("a shorter save", vec![save(90), save(30)], Some(90)),
        ("a shorter touch", vec![save(90), touch(30)], Some(90)),
        ("a value without an expiry", vec![unlimited(), save(30)], None),
        ("a logout", vec![save(30), session(Action::Delete)], None),
        ("a login after a logout", vec![session(Action::Delete), save(30)], None),
        ("another kind of bucket", vec![cart], None),
    ];
    for (name, commands, expected) in cases {
        assert_eq!(history(commands).lifespan(), expected.map(minute), "{name}");
    }
    let old = without_provenance(&history([save(5)]));
    assert_eq!(write(2, &old, save(30)).record.lifespan(), None, "a value from before 0.10.0");
}

#[test]
fn a_version_that_the_coordinator_has_not_seen_counts_too() {
    let long = write(1, &Record::default(), save(90)).record;
    let merged = |local: &Record, incoming: &Record| {
        let me = Actor::restarted(node(9), 0).id();
        merge_in(local, incoming, me, Reconciliation::Lww, PutsOf::default()).record
    };
    let concurrent = write(2, &Record::default(), save(30)).delta;
    assert_eq!(merged(&long, &concurrent).lifespan(), Some(minute(90)));
    assert_eq!(merged(&concurrent, &long).lifespan(), Some(minute(90)));

    let informed = PutCommand { context: Some(context_of(&long)), ..save(30) };
    let elsewhere = write(2, &Record::default(), informed.clone());
    assert_eq!((elsewhere.record.lifespan(), elsewhere.delta.lifespan()), (None, None));
    assert_eq!(merged(&long, &elsewhere.delta).lifespan(), None);
    let delta = write(2, &long, informed).delta;
    assert_eq!(merged(&Record::default(), &delta).lifespan(), Some(minute(90)));
}

#[test]
fn a_session_is_due_when_its_lifespan_and_its_retries_have_settled() {
    let is_due = |record: &Record, view: &ClusterView| {
        let early = EarlyRemoval { view, retry_period: Pace::default().retry_period() };
        early.is_due(here().bucket(), record)
    };
    for (saves, first_due) in [(&[30][..], 31), (&[50, 30], 51), (&[1], 11)] {
        let record = history(saves.iter().copied().map(save));
        let due = (0..200).find(|at| is_due(&record, &sessions_view(minute(*at), |_| {})));
        assert_eq!(due, Some(first_due), "{saves:?}");
    }
    let record = history([save(30)]);
    assert!(!is_due(&record, &sessions_view(minute(99), |it| it.delete_wins.clear())));
}

#[test]
fn a_hint_or_a_feed_keeps_a_session_but_a_recent_copy_does_not() {
    let digest = RecordDigest::of(&history([save(30)]));
    let entry = KeyEntry { object: here(), digest, dead_since: Some(minute(30)) };
    let copy = ReapPresence { digest: Some(digest), ..ReapPresence::default() };
    let cases = [
        (ReapPresence { recent: true, ..copy }, true),
        (ReapPresence { recent: true, retained: true, ..copy }, false),
        (ReapPresence { hint: true, ..copy }, false),
    ];
    for (presence, is_removed) in cases {
        let view = Arc::new(sessions_view(minute(99), |_| {}));
        let candidates = Vec::from_iter(Candidate::of_expired(&entry));
        let (mut round, _) = ReapRound::start(node(0), view, P, candidates, minute(99)).unwrap();
        round.set_spread_by(Some(THEN));
        let checked = |number| {
            let answer =
                Some(ReapCheckResponse { presence: vec![presence], ..answer(None, false) });
            round.on_event(ReapEvent::Checked { node: node(number), answer })
        };
        let effects: Vec<_> = (0..4).flat_map(checked).collect();
        assert_eq!(matches!(effects[..], [ReapEffect::Reap { .. }]), is_removed, "{effects:?}");
    }
}

#[test]
fn a_replica_removes_only_an_expired_session_and_raises_no_horizon() {
    let removal = |record: &Record, now| {
        let digest = RecordDigest::of(record);
        let item = ReapItem { object: here(), digest, action: ReapAction::RemoveExpired };
        reap(&item, record, false, now)
    };
    assert_eq!(removal(&history([save(30)]), minute(31)), Ok(Reaped { left: None, died: None }));
    assert_eq!(removal(&history([save(30)]), minute(29)), Err(ReapResult::Changed));
    let logout = history([save(30), session(Action::Delete)]);
    assert_eq!(removal(&logout, minute(31)), Err(ReapResult::Changed));
}

#[test]
fn the_merge_of_a_backup_does_not_bring_back_the_record_of_a_removed_session() {
    let saved = history([save(90), save(30)]);
    let is_sent = |present: &Record, now| {
        plan_merge(present, &saved, Reconciliation::Lww, minute(now), 1).record.is_some()
    };
    assert!(!is_sent(&Record::default(), 91));
    assert!(is_sent(&Record::default(), 89), "an older backup may have the replaced version");
    assert!(is_sent(&history([save(90)]), 91));
}

#[test]
fn the_forms_are_the_golden_ones() {
    let record = history([save(90), save(30)]);
    let stored = encode_record(b"key", &record);
    assert_eq!(decode_record(b"key", stored.clone()).unwrap().lifespan(), Some(minute(90)));
    let (dto, values) = record_to_wire(&record);
    let (read, mut parts) = decode_frame(encode_frame(&dto, &values).unwrap()).unwrap();
    assert_eq!(record_from_wire(read, &mut parts).unwrap().lifespan(), Some(minute(90)));

    let item =
        ReapItem { object: object(), digest: RecordDigest(1), action: ReapAction::RemoveExpired };
    let order = ReapRequest::new(RING, [&item]);
    assert_eq!(order.clone().items(), Ok(vec![item]));
    let kind = CandidateKind::Expired { retry_period: Pace::default().retry_period() };
    let lines = [
        format!("stored {stored:x}\n"),
        crate::regions::line("sent", &dto),
        crate::regions::line("scan", &kind),
        crate::regions::line("order", &order),
    ];
    assert_eq!(lines.concat(), include_str!("../../../testdata/golden/early_removal_v1.txt"));
}
