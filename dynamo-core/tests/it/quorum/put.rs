//! Scripts of puts. Events: `minted`, `durable` (the local write), `local! code`, `refused` (the
//! local replica refuses the put), `2 ack`, `2! timeout`, `timer`, `timer without budget`.

use dynamo_core::limits::REPLICATION_MS_MIN;
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{
    LocalFailure, Outcome, PutEffect, PutEvent, PutFailure, PutFailureKind, PutOp, PutPlan,
    WriteGoal,
};
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::put::PutRefusal;

use crate::quorum::script::{
    Operation, Plan, at_ms, check, failure, node, owners, reports_text, timer_text,
};

#[test]
fn puts_answer_and_refuse_as_scripted() {
    check::<PutOp>(include_str!("../../../testdata/quorum/put.txt"));
}

#[test]
fn puts_use_hinted_handoff_as_scripted() {
    check::<PutOp>(include_str!("../../../testdata/quorum/put_handoff.txt"));
}

#[test]
fn puts_follow_moving_partitions_as_scripted() {
    check::<PutOp>(include_str!("../../../testdata/quorum/put_moving.txt"));
}

impl Operation for PutOp {
    fn start(plan: &Plan, now: Mono) -> (Option<Self>, Vec<String>) {
        let replicas = plan.replicas();
        let n = u8::try_from(replicas.owners.len()).unwrap();
        let w = match plan.text("w") {
            Some("any") => WriteGoal::Any,
            _ => WriteGoal::Count(plan.small("w", 2)),
        };
        let buffered = plan.flag("buffered");
        let put = PutPlan {
            me: plan.me(),
            n: plan.small("n", n),
            w,
            pw: plan.small("pw", 0),
            durability: if buffered { Durability::Buffered } else { Durability::Fsync },
            stand_in: plan.flag("stand_in"),
            is_conditional: plan.flag("conditional"),
            claim: None,
            replicas: &replicas,
            deadline: at_ms(plan.number("deadline", REPLICATION_MS_MIN)),
        };
        match Self::start(&put, plan.state(), plan.hedge_delay(), now) {
            Ok((op, effects)) => {
                let text = |effect| effect_text(effect, buffered);
                (Some(op), effects.iter().map(text).collect())
            }
            Err(failure) => (None, vec![format!("refused: {}", failure_text(&failure))]),
        }
    }

    fn step(&mut self, event: &str, now: Mono) -> Vec<String> {
        let (event, has_budget) =
            event.strip_suffix(" without budget").map_or((event, true), |event| (event, false));
        let effects = self.on_event(event_of(event), |_| has_budget, now);
        let buffered = effects.iter().any(|effect| {
            matches!(effect, PutEffect::Send { durability: Durability::Buffered, .. })
        });
        effects.iter().map(|effect| effect_text(effect, buffered)).collect()
    }
}

fn event_of(text: &str) -> PutEvent {
    match text {
        "timer" => return PutEvent::Timer,
        "minted" => return PutEvent::Minted,
        "durable" => return PutEvent::LocalDone,
        "refused" => {
            return PutEvent::LocalFailed(LocalFailure::Refused(PutRefusal::IdempotencyMismatch));
        }
        _ => {}
    }
    if let Some(code) = text.strip_prefix("local! ") {
        return PutEvent::LocalFailed(LocalFailure::Store { code: code.to_owned() });
    }
    if let Some(report) = owners(text) {
        return PutEvent::Owners(report);
    }
    if let Some((from, failure)) = failure(text) {
        return PutEvent::Failed { from, failure };
    }
    PutEvent::Acked { from: node(text.strip_suffix(" ack").expect("an event")) }
}

/// The text of an effect. It shows the durability only if that differs from the plan's.
fn effect_text(effect: &PutEffect, buffered: bool) -> String {
    match effect {
        PutEffect::WriteLocal => "write".to_owned(),
        PutEffect::Send { node, hint_for, durability } => {
            let hint = hint_for.map_or(String::new(), |target| format!(" for {}", target.0));
            let sync = if buffered && *durability == Durability::Fsync { " fsync" } else { "" };
            format!("send {}{hint}{sync}", node.0)
        }
        PutEffect::KeepHint { for_node } => format!("hint {}", for_node.0),
        PutEffect::Answer(outcome) => format!(
            "answer {}/{} primaries={}/{} hinted={}",
            outcome.acks, outcome.asked, outcome.primaries, outcome.n, outcome.hinted
        ),
        PutEffect::Fail(failure) => format!("fail {}", failure_text(failure)),
        PutEffect::Overdue { node } => format!("overdue {}", node.0),
        PutEffect::SetTimer(at) => timer_text(*at),
        PutEffect::Done => "done".to_owned(),
    }
}

fn failure_text(failure: &PutFailure) -> String {
    let kind = match &failure.kind {
        PutFailureKind::NotOwner => "not_owner",
        PutFailureKind::QuorumUnavailable => "quorum_unavailable",
        PutFailureKind::Deadline => "deadline",
        PutFailureKind::Overtaken => "overtaken",
        PutFailureKind::Local(LocalFailure::Refused(_)) => "refused",
        PutFailureKind::Local(LocalFailure::Store { code }) => code,
    };
    let outcome = match failure.outcome {
        Outcome::NotApplied => "not_applied",
        Outcome::Unknown => "unknown",
    };
    let reports = reports_text(&failure.replicas);
    format!("{kind} {outcome} {}/{} {reports}", failure.got, failure.required)
}
