//! Scripts of gets. Replies: `2=ab` is a record, `2=same` the same record. `2=none` is absence at a
//! node that holds the partition, `2=empty` absence at one that does not.
//! `2=~ab` and `2=~same` also come from a node that does not hold it.
//! `2=deleted_nothing` remembers the put of a lookup, and `2=applied:a` has a record with it.

use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::quorum::{
    GetEffect, GetEvent, GetFailure, GetFailureKind, GetOp, GetPlan, PutLookup, ReplicaReply,
};
use dynamo_core::time::Mono;
use dynamo_core::time::WallMs;
use dynamo_core::versions::idempotency::cache::AppliedPut;

use crate::quorum::record_text;
use crate::quorum::script::{
    Operation, Plan, check, failure, node, owners, reports_text, timer_text,
};

#[test]
fn gets_answer_refuse_and_repair_as_scripted() {
    check::<GetOp>(include_str!("../../../testdata/quorum/get.txt"));
}

#[test]
fn gets_spare_replicas_as_scripted() {
    check::<GetOp>(include_str!("../../../testdata/quorum/get_few.txt"));
}

#[test]
fn gets_confirm_absence_as_scripted() {
    check::<GetOp>(include_str!("../../../testdata/quorum/get_absent.txt"));
}

#[test]
fn gets_follow_moving_partitions_as_scripted() {
    check::<GetOp>(include_str!("../../../testdata/quorum/get_moving.txt"));
}

#[test]
fn reads_of_writes_wait_as_scripted() {
    check::<GetOp>(include_str!("../../../testdata/quorum/get_for_write.txt"));
}

impl Operation for GetOp {
    fn start(plan: &Plan, now: Mono) -> (Option<Self>, Vec<String>) {
        let replicas = plan.replicas();
        let n = u8::try_from(replicas.owners.len()).unwrap();
        let get = GetPlan {
            wall: WallMs(0),
            me: plan.me(),
            n: plan.small("n", n),
            r: plan.small("r", 2),
            pr: plan.small("pr", 0),
            notfound_ok: plan.flag("notfound_ok"),
            reconciliation: if plan.flag("lww") {
                Reconciliation::Lww
            } else {
                Reconciliation::Siblings
            },
            all: !plan.flag("few"),
            explain: plan.flag("explain"),
            lookup: (plan.flag("write") || plan.flag("retry")).then(|| PutLookup {
                claim: None,
                put: PutId(1),
                waits_for_all: plan.flag("retry"),
                is_optional: plan.flag("optional"),
            }),
            replicas: &replicas,
            deadline: plan.deadline(),
        };
        match Self::start(&get, plan.state(), plan.hedge_delay(), now) {
            Ok((op, effects)) => (Some(op), effects.iter().map(effect_text).collect()),
            Err(failure) => (None, vec![format!("refused: {}", failure_text(&failure))]),
        }
    }

    fn step(&mut self, event: &str, now: Mono) -> Vec<String> {
        self.on_event(event_of(event), |_| true, now).iter().map(effect_text).collect()
    }
}

fn event_of(text: &str) -> GetEvent {
    if text == "timer" {
        return GetEvent::Timer;
    }
    if let Some(report) = owners(text) {
        return GetEvent::Owners(report);
    }
    if let Some((from, failure)) = failure(text) {
        return GetEvent::Failed { from, failure };
    }
    let (from, reply) = text.split_once('=').expect("a reply");
    let holds = !reply.starts_with('~');
    let reply = match reply.trim_start_matches('~') {
        "same" => ReplicaReply::Same { holds },
        "none" => ReplicaReply::Absent { holds: true },
        "empty" => ReplicaReply::Absent { holds: false },
        "deleted_nothing" => ReplicaReply::Applied {
            record: Default::default(),
            put: AppliedPut::nothing_to_delete(),
            holds,
        },
        record => match record.strip_prefix("applied:").map(record_text::parse) {
            Some(record) => {
                ReplicaReply::Applied { record, put: AppliedPut::nothing_to_delete(), holds }
            }
            None => ReplicaReply::Record { record: record_text::parse(record), holds },
        },
    };
    GetEvent::Reply { from: node(from), reply }
}

fn effect_text(effect: &GetEffect) -> String {
    match effect {
        GetEffect::Read { node, unless: None } => format!("read {}", node.0),
        GetEffect::Read { node, unless: Some(_) } => format!("read {} unless same", node.0),
        GetEffect::Answer(outcome) => {
            let record = record_text::render(&outcome.record);
            let (acks, asked) = (outcome.acks, outcome.asked);
            let fastest = outcome.fastest.map_or("-".to_owned(), |node| node.0.to_string());
            let mut text = format!(
                "answer {record} {acks}/{asked} primaries={}/{} fastest={fastest}",
                outcome.primaries, outcome.n
            );
            if !outcome.replicas.is_empty() {
                text.push(' ');
                text.push_str(&reports_text(&outcome.replicas));
            }
            text
        }
        GetEffect::Fail(failure) => format!("fail {}", failure_text(failure)),
        GetEffect::Repair { node, record } => {
            format!("repair {} {}", node.0, record_text::render(record))
        }
        GetEffect::LookUp { node, put } => format!("look up {} at {}", put.0, node.0),
        GetEffect::Overdue { node } => format!("overdue {}", node.0),
        GetEffect::SetTimer(at) => timer_text(*at),
        GetEffect::Done => "done".to_owned(),
    }
}

fn failure_text(failure: &GetFailure) -> String {
    let kind = match failure.kind {
        GetFailureKind::QuorumUnavailable => "quorum_unavailable",
        GetFailureKind::AbsenceUnconfirmed => "absence_unconfirmed",
        GetFailureKind::Deadline => "deadline",
    };
    let reports = reports_text(&failure.replicas);
    format!("{kind} {}/{} {reports}", failure.got, failure.required)
}
