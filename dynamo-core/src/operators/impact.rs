//! What the problems of hosts mean for the reads and writes of each bucket. It counts with the
//! [`Tally`] of real requests, so fallbacks stand in where they may.
//!
//! Not here: the status of the cluster, which counts only primaries ([`super::health`]).

use std::fmt;

use super::hosts::Availability;
use crate::id::NodeId;
use crate::key::Bucket;
use crate::limits::IMPACT_BUCKETS_NAMED_MAX;
use crate::membership::cluster_view::ClusterView;
use crate::params::BucketProps;
use crate::requests::quorum::tally::{FilledBy, Tally, WriteGoal};
use crate::ring::{ReplicaSets, Replication};
use crate::versions::apply::blind_delete::replies_needed;

/// The number of partitions in which each kind of request fails, at the quorums of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Impact {
    partitions: u32,
    writes: u32,
    stored_reads: u32,
    missing_reads: u32,
    /// The writes to stored keys that read first: touches, and deletes and removals without a context.
    reading_writes: u32,
}

/// One sentence for each group of buckets in which some requests fail. Of the buckets with their own
/// properties, it considers those that are `shown`.
pub fn request_failures(
    view: &ClusterView,
    availability: impl Fn(NodeId) -> Availability,
    shown: impl Fn(&Bucket) -> bool,
) -> Vec<String> {
    if view.ring().is_empty() {
        return Vec::new();
    }
    // Most buckets differ in nothing that matters here.
    let mut known: Vec<(_, &Replication, Impact)> = Vec::new();
    let mut impact_of = |bucket: Option<&Bucket>, props: BucketProps| {
        let props = props.in_effect();
        let quorums = (props.r, props.w, props.pr, props.pw, props.notfound_ok);
        let replication = view.replication().get(bucket);
        let same = known.iter().find(|it| it.0 == quorums && std::ptr::eq(it.1, replication));
        if let Some((_, _, impact)) = same {
            return *impact;
        }
        let impact = Impact::of(view, replication, props, &availability);
        known.push((quorums, replication, impact));
        impact
    };
    let usual = impact_of(None, view.defaults());
    let mut groups: Vec<(Impact, Vec<&str>)> = Vec::new();
    for (bucket, props) in view.buckets().filter(|(bucket, _)| shown(bucket)) {
        let impact = impact_of(Some(bucket), props);
        match groups.iter_mut().find(|(other, _)| *other == impact) {
            Some((_, names)) => names.push(bucket.as_str()),
            None if impact != usual => groups.push((impact, vec![bucket.as_str()])),
            None => {}
        }
    }
    // Beside a failure of the others, a bucket that works is worth a sentence too.
    groups.retain(|(impact, _)| impact.has_failures() || usual.has_failures());
    groups.sort_by_key(|(impact, _)| !impact.has_failures());
    let (failing, working) = groups.split_at(groups.partition_point(|it| it.0.has_failures()));
    let rest = if groups.is_empty() { "all buckets" } else { "all other buckets" };
    let sentence =
        |(impact, names): &(Impact, Vec<&str>)| format!("in {}: {impact}", listed(names));
    let of_rest = usual.has_failures().then(|| format!("in {rest}: {usual}"));
    failing.iter().map(sentence).chain(of_rest).chain(working.iter().map(sentence)).collect()
}

fn listed(names: &[&str]) -> String {
    match names.split_at_checked(IMPACT_BUCKETS_NAMED_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("the buckets {} and {} more", first.join(", "), rest.len())
        }
        _ if names.len() == 1 => format!("the bucket {}", names.concat()),
        _ => format!("the buckets {}", names.join(", ")),
    }
}

impl Impact {
    fn of(
        view: &ClusterView,
        replication: &Replication,
        props: BucketProps,
        availability: impl Fn(NodeId) -> Availability,
    ) -> Self {
        let stores = |node| availability(node) == Availability::Up;
        let replies = |node| availability(node) > Availability::Down;
        let goal = WriteGoal::resolve(props.w, props.n).unwrap_or(WriteGoal::Count(props.n));
        let r = props.r.resolve(props.n).unwrap_or(props.n);
        let mut impact = Self::default();
        for partition in view.partitions().iter() {
            let sets = replication.replica_sets(partition);
            let write = Tally::of_write(&sets, goal, props.pw).with_pending_stand_ins(&sets);
            let is_written = is_reached(write, &sets.write_targets(), &sets, stores);
            let primaries = sets.readers_needed(props.pr);
            let has_replies = |r| {
                let read = Tally::of_read(sets.readers(), sets.readers_needed(r), primaries);
                is_reached(read, sets.readers(), &sets, replies)
                    && (props.pr == 0 || sets.is_heard(props.pr, replies))
            };
            let is_read = has_replies(r);
            let has_copy = sets.holders.iter().any(|node| replies(*node));
            let is_absence_accepted = props.notfound_ok || sets.is_read_quorum(r, replies);
            impact.partitions += 1;
            impact.writes += u32::from(!is_written);
            impact.stored_reads += u32::from(!(is_read && has_copy));
            impact.missing_reads += u32::from(!(is_read && is_absence_accepted));
            let is_found = has_copy && has_replies(replies_needed(r, goal.count()));
            impact.reading_writes += u32::from(!(is_written && is_found));
        }
        impact
    }

    fn has_failures(self) -> bool {
        self.writes + self.stored_reads + self.missing_reads + self.reading_writes > 0
    }
}

/// True if the `places` that `work`, and fallbacks in the stead of the others, complete `tally`.
fn is_reached(
    mut tally: Tally,
    places: &[NodeId],
    sets: &ReplicaSets,
    works: impl Fn(NodeId) -> bool,
) -> bool {
    let mut fallbacks = sets.fallbacks.iter().filter(|node| works(**node));
    for &place in places {
        if works(place) {
            tally.fill(place, FilledBy::Itself);
        } else if fallbacks.next().is_some() {
            tally.fill(place, FilledBy::StandIn);
        } else {
            tally.give_up(place);
        }
    }
    tally.is_reached()
}

impl fmt::Display for Impact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = |failing: u32| match failing {
            0 => "succeed".to_owned(),
            _ if failing == self.partitions => "fail".to_owned(),
            _ => format!("fail in {failing} of {} partitions", self.partitions),
        };
        let [writes, stored, missing] =
            [self.writes, self.stored_reads, self.missing_reads].map(result);
        if stored != missing {
            write!(
                f,
                "writes {writes}, reads of stored keys {stored}, and reads of missing keys {missing}"
            )?;
        } else if writes != stored {
            write!(f, "writes {writes}, and reads {stored}")?;
        } else {
            write!(f, "reads and writes {writes}")?;
        }
        if self.reading_writes != self.writes {
            let reading = result(self.reading_writes);
            write!(f, "; touches, and deletes and removals without a context, {reading}")?;
        }
        Ok(())
    }
}
