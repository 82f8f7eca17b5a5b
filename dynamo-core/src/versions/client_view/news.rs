//! Decides whether a watched key has changed since the client last saw it.
//!
//! The client says what it has seen. There is no log of events: the stored record is compared with
//! that, so a change that nobody watched is found as well.
//!
//! An expiry changes no record and has no dot. It shows in the stamp of a reader's context instead:
//! that is the latest stamp of the record, plus one tick for each version that has expired.

use super::version_set_etag;
use crate::id::NodeId;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::stored::{current, has_several, is_crdt};
use crate::versions::crdt::visible::{absent_context, read_context};
use crate::versions::record::{Content, Record};

/// The versions that a waiting client has seen. Without any, it waits until the key exists.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KnownVersions {
    /// The context of an earlier response.
    pub context: Option<CausalContext>,
    /// Entity tags of version sets.
    pub etags: Vec<String>,
}

/// The next step for a waiting client after a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextStep {
    /// Answer: the client has not seen all of it.
    Answer,
    /// Wait for a change.
    Wait,
    /// Ask all replicas. The client has seen writes that the replicas which responded do not know.
    /// They may be out of date. If no replica knows these writes, the key was deleted long ago or
    /// restored from a backup, and the client gets what is stored.
    AskAll,
}

/// Compares what replicas have with what a client has seen.
pub fn next_step(seen: &KnownVersions, record: &Record, now: WallMs) -> NextStep {
    let context = seen.context.as_ref().filter(|it| !it.clock.is_empty() || !it.has_whole_clock());
    let knows_any = context.is_some() || !seen.etags.is_empty();
    if record.is_empty() {
        return if knows_any { NextStep::AskAll } else { NextStep::Wait };
    }
    let tag = version_set_etag(record, now).map(|tag| tag.to_string());
    if tag.is_some_and(|tag| seen.etags.contains(&tag)) {
        return NextStep::Wait;
    }
    let Some(context) = context else {
        let is_known = !knows_any && record.is_deleted(now);
        return if is_known { NextStep::Wait } else { NextStep::Answer };
    };
    let context = &context.expanded(record.clock(), None);
    if has_news(context, record) {
        NextStep::Answer
    } else if !record.clock().descends(&context.clock) {
        NextStep::AskAll
    } else if stamp_after_expiries(record, now).is_some_and(|stamp| context.stamp < stamp)
        || has_seen_void(context, record)
    {
        NextStep::Answer
    } else {
        NextStep::Wait
    }
}

/// True if `record` has a write that the client has not seen. A new marker is no write. A shortened
/// context may lack old entries, and then only the siblings tell.
fn has_news(context: &CausalContext, record: &Record) -> bool {
    let clock = record.clock();
    let writes = || clock.part(|actor| !clock.is_retired(actor));
    record.siblings().any(|sibling| !context.clock.covers(&sibling.dot))
        || (context.has_whole_clock() && !context.clock.descends(&writes()))
}

/// True if the client was shown a second attempt of a put, and `record` has dropped that for an earlier version.
fn has_seen_void(context: &CausalContext, record: &Record) -> bool {
    let highest =
        || stamp_after_expiries(record, WallMs(u64::MAX)).unwrap_or(record.latest_stamp());
    context.retried.is_some() && context.stamp > highest()
}

/// The context of a reader who is shown `record` at `now`, with the expiries up to then. `None` if
/// nothing was ever written.
pub fn context_at(record: &Record, now: WallMs, fastest: Option<NodeId>) -> Option<CausalContext> {
    let context_of = if record.is_deleted(now) { absent_context } else { read_context };
    let mut context = context_of(record, fastest)?;
    context.stamp = stamp_after_expiries(record, now).unwrap_or(context.stamp);
    Some(context)
}

/// The next time after `now` at which a version of `record` expires.
pub fn next_expiry(record: &Record, now: WallMs) -> Option<WallMs> {
    expiries(record).filter(|at| *at > now).min()
}

/// The stamp of a reader at `now`; `None` if no version has expired.
fn stamp_after_expiries(record: &Record, now: WallMs) -> Option<Hlc> {
    let expired = expiries(record).filter(|at| *at <= now).count() as u64;
    (expired > 0).then(|| Hlc(record.latest_stamp().0.saturating_add(expired)))
}

fn expiries(record: &Record) -> impl Iterator<Item = WallMs> {
    // Several CRDTs expire together, at a time that only their join tells.
    let together = has_several(record).then(|| current(record)?.expires_at());
    let alone = record.siblings().filter(move |sibling| together.is_none() || !is_crdt(sibling));
    let alone = alone.filter(|sibling| !record.is_stale_touch(sibling));
    let alone = alone.filter_map(|sibling| match &record.expiry_source(sibling).content {
        Content::Value(value) => value.expires_at,
        Content::Tombstone => None,
    });
    alone.chain(together.flatten())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::entropy::{Entropy, SplitMix};
    use crate::id::PutId;

    use crate::versions::apply::command::PutCommand;
    use crate::versions::apply::put::coordinate_put;
    use crate::versions::clock::actor::Actor;
    use crate::versions::record::Value;

    const NOW: WallMs = WallMs(1_000_000);

    /// Coordinators that take puts one after the other.
    struct Coordinators {
        actors: [Actor; 3],
        puts: u128,
    }

    impl Coordinators {
        fn new() -> Self {
            let actors = [1, 2, 3].map(|node| Actor::resumed(NodeId(node), 1));
            Self { actors, puts: 0 }
        }

        /// The record after a put at coordinator `at` by a client that has read `read`.
        fn put(&mut self, at: usize, local: &Record, read: &Record, content: Content) -> Record {
            self.puts += 1;
            let command = PutCommand {
                context: read_context(read, None),
                ..PutCommand::new(PutId(self.puts), content)
            };
            coordinate_put(local, &command, &mut self.actors[at], NOW).unwrap().record
        }
    }

    fn text(expires_at: Option<WallMs>) -> Content {
        Content::Value(Value { bytes: Bytes::from_static(b"v"), expires_at, ..Value::default() })
    }

    fn after(record: &Record) -> KnownVersions {
        KnownVersions { context: read_context(record, None), etags: Vec::new() }
    }

    fn tagged(record: &Record) -> KnownVersions {
        let tag = version_set_etag(record, NOW).unwrap().to_string();
        KnownVersions { context: None, etags: vec![tag] }
    }

    #[test]
    fn only_unseen_versions_are_answered() {
        use NextStep::{Answer, AskAll, Wait};
        let (nothing, absent) = (KnownVersions::default(), Record::default());
        let mut nodes = Coordinators::new();
        let first = nodes.put(0, &absent, &absent, text(None));
        let second = nodes.put(1, &first, &first, text(None));
        let sibling = nodes.put(2, &first, &absent, text(None));
        let deleted = nodes.put(1, &first, &first, Content::Tombstone);
        let fleeting = nodes.put(0, &absent, &absent, text(Some(WallMs(NOW.0 + 10))));
        let later = WallMs(NOW.0 + 20);
        let cases = [
            ("absent, never seen", &nothing, &absent, NOW, Wait),
            ("created", &nothing, &first, NOW, Answer),
            ("deleted, never seen", &nothing, &deleted, NOW, Wait),
            ("expired, never seen", &nothing, &fleeting, later, Wait),
            ("unchanged", &after(&first), &first, NOW, Wait),
            ("replaced", &after(&first), &second, NOW, Answer),
            ("a sibling came", &after(&first), &sibling, NOW, Answer),
            ("deleted", &after(&first), &deleted, NOW, Answer),
            ("the delete was seen", &after(&deleted), &deleted, NOW, Wait),
            ("stale or restored", &after(&second), &first, NOW, AskAll),
            ("a concurrent version", &after(&second), &sibling, NOW, Answer),
            ("not expired yet", &after(&fleeting), &fleeting, NOW, Wait),
            ("expired", &after(&fleeting), &fleeting, later, Answer),
            ("an expired set", &tagged(&fleeting), &fleeting, later, Answer),
            ("removed or stale", &after(&first), &absent, NOW, AskAll),
            ("the tag of the set", &tagged(&first), &first, NOW, Wait),
            ("another set", &tagged(&first), &second, NOW, Answer),
            ("a deleted set", &tagged(&first), &deleted, NOW, Answer),
            ("a removed set", &tagged(&first), &absent, NOW, AskAll),
        ];
        for (name, seen, record, now, expected) in cases {
            assert_eq!(next_step(seen, record, now), expected, "{name}");
        }
    }

    #[test]
    fn each_expiry_is_told_once() {
        let (mut nodes, absent) = (Coordinators::new(), Record::default());
        let [first, second] = [10, 20].map(|ms| WallMs(NOW.0 + ms));
        let one = nodes.put(0, &absent, &absent, text(Some(second)));
        let other = Value { bytes: Bytes::new(), expires_at: Some(first), ..Value::default() };
        let record = nodes.put(1, &one, &absent, Content::Value(other));
        let at = |now| KnownVersions { context: context_at(&record, now, None), etags: Vec::new() };
        for (before, expiry) in [(NOW, first), (first, second)] {
            assert_eq!(next_expiry(&record, before), Some(expiry));
            assert_eq!(next_step(&at(before), &record, before), NextStep::Wait);
            assert_eq!(next_step(&at(before), &record, expiry), NextStep::Answer);
            assert_eq!(next_step(&at(expiry), &record, expiry), NextStep::Wait);
            let behind = next_step(&at(expiry), &record, before);
            assert_eq!(behind, NextStep::Wait, "at a node whose clock is behind");
        }
        assert_eq!(next_expiry(&record, second), None);
    }

    /// A client that always continues with the latest context reaches the final state, and never
    /// receives what it has already seen.
    #[test]
    fn answers_are_never_covered_and_the_last_state_is_seen() {
        for seed in 0..200 {
            let mut random = SplitMix::new(seed);
            let (mut nodes, absent) = (Coordinators::new(), Record::default());
            let (mut record, mut seen) = (absent.clone(), KnownVersions::default());
            let knows = |seen: &KnownVersions, record: &Record| {
                seen.context.as_ref().is_some_and(|seen| seen.clock.descends(record.clock()))
            };
            for round in 0..30 {
                let content = if random.below(4) == 0 { Content::Tombstone } else { text(None) };
                let read = if random.below(4) == 0 { absent.clone() } else { record.clone() };
                let at = usize::try_from(random.below(3)).unwrap();
                record = nodes.put(at, &record, &read, content);
                // The client sleeps through some of the changes, but not through the last.
                if round < 29 && random.below(2) == 0 {
                    continue;
                }
                if next_step(&seen, &record, NOW) == NextStep::Answer {
                    assert!(!knows(&seen, &record), "seed {seed}: an answer that was known");
                    seen = after(&record);
                }
            }
            let never_there = seen == KnownVersions::default() && record.is_deleted(NOW);
            assert!(knows(&seen, &record) || never_there, "seed {seed}: the last state was missed");
        }
    }
}
