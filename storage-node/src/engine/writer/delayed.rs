//! Values that wait for a checkpoint before their commit, so that they do not block smaller writes.
//!
//! A batch makes the writer wait for about [`COMMIT_WAIT_MAX`]. The smallest values go first, and the
//! oldest one goes when it has waited for its bytes. Other jobs are never delayed.
//!
//! Invariant: the writes of one key keep their order, even if a batch gets larger by that. Otherwise
//! a save whose retry was acknowledged elsewhere could undo the logout after it.

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::time::Mono;

use super::WriteJob;
use crate::engine::Headroom;
use crate::limits::{
    COMMIT_BYTES_MAX, COMMIT_JOBS_MAX, COMMIT_WAIT_MAX, DELAYED_BYTES_MAX, STORE_QUEUE_MAX,
};

type Jobs = Vec<Box<dyn WriteJob>>;

/// The jobs of one commit.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) jobs: Jobs,
    /// Their bytes that have already waited.
    pub(super) waited_bytes: u64,
    /// The longest time for which one of them was delayed.
    pub(super) delay: Duration,
}

impl Batch {
    fn add(&mut self, (jobs, arrival): (Jobs, Option<Mono>), now: Mono) {
        self.jobs.extend(jobs);
        self.delay = self.delay.max(now.since(arrival.unwrap_or(now)));
    }
}

#[derive(Default)]
pub(super) struct Delayed {
    /// The oldest first.
    jobs: Jobs,
    /// The arrival time of each job.
    arrivals: Vec<Mono>,
    /// The start of the oldest job's wait. It outlasts a job that expires, so that its retry gets through.
    since: Option<Mono>,
}

impl Delayed {
    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn take_all(&mut self) -> Jobs {
        std::mem::take(self).jobs
    }

    /// Returns the `jobs` of the last batch, ahead of all others.
    pub(super) fn put_back(&mut self, jobs: Jobs, now: Mono) {
        self.arrivals.splice(..0, vec![now; jobs.len()]);
        self.jobs.splice(..0, jobs);
    }

    /// Takes the largest jobs as far as too many wait.
    pub(super) fn take_excess(&mut self) -> Jobs {
        let mut is_kept = vec![false; self.jobs.len()];
        self.mark_smallest(&mut is_kept, STORE_QUEUE_MAX, DELAYED_BYTES_MAX as u64);
        self.take(&is_kept.iter().map(|is_kept| !is_kept).collect::<Vec<_>>()).0
    }

    /// Adds `new` jobs. Returns the next batch.
    pub(super) fn batch(&mut self, new: Jobs, headroom: Option<Headroom>, now: Mono) -> Batch {
        if headroom.is_none() && self.jobs.is_empty() {
            self.since = None;
            return Batch { jobs: new, ..Batch::default() };
        }
        self.jobs.extend(new);
        self.arrivals.resize(self.jobs.len(), now);
        let Headroom { free, bytes_per_s } =
            headroom.unwrap_or(Headroom { free: u64::MAX, bytes_per_s: 0 });
        let bytes_in = |time: Duration| free.max((time.as_secs_f64() * bytes_per_s as f64) as u64);
        let is_expired = self.jobs.iter().map(|job| job.deadline().is_some_and(|at| at <= now));
        let (is_expired, mut batch): (Vec<_>, _) = (is_expired.collect(), Batch::default());
        batch.add(self.take(&is_expired), now);
        let mut is_taken: Vec<_> = self.jobs.iter().map(|job| !job.adds_values()).collect();
        let mut budget = bytes_in(COMMIT_WAIT_MAX).min(COMMIT_BYTES_MAX as u64);
        if let Some(oldest) = is_taken.iter().position(|is_taken| !is_taken) {
            let bytes = self.jobs[oldest].bytes() as u64;
            if bytes <= budget / 2 || bytes <= free {
                (is_taken[oldest], budget) = (true, budget.saturating_sub(bytes));
            } else if bytes <= bytes_in(now.since(*self.since.get_or_insert(now))) {
                (is_taken[oldest], self.since, batch.waited_bytes) = (true, Some(now), bytes);
                budget = budget.min((COMMIT_BYTES_MAX as u64).saturating_sub(bytes));
            }
        }
        self.mark_smallest(&mut is_taken, COMMIT_JOBS_MAX, budget);
        if is_taken.contains(&false) && is_taken.contains(&true) {
            self.mark_earlier_writes(&mut is_taken);
        }
        batch.add(self.take(&is_taken), now);
        batch
    }

    /// Marks the smallest of the other jobs, up to `count` and `bytes`.
    fn mark_smallest(&self, marks: &mut [bool], count: usize, bytes: u64) {
        let sizes = self.jobs.iter().map(|job| job.bytes() as u64).zip(0..);
        let mut sizes: Vec<(u64, usize)> =
            sizes.filter(|(_, place): &(u64, usize)| !marks[*place]).collect();
        sizes.sort_unstable();
        let mut sum = 0;
        for (size, place) in sizes.into_iter().take(count) {
            sum += size;
            marks[place] = sum <= bytes;
        }
    }

    /// Marks the jobs that share a key with a later marked one.
    fn mark_earlier_writes(&self, marks: &mut [bool]) {
        let mut later = BTreeSet::new();
        for (job, is_marked) in self.jobs.iter().zip(marks).rev() {
            let keys = job.keys();
            *is_marked |= keys.iter().any(|key| later.contains(key));
            if *is_marked {
                later.extend(keys);
            }
        }
    }

    /// The marked jobs, and the arrival time of the oldest.
    fn take(&mut self, marks: &[bool]) -> (Jobs, Option<Mono>) {
        (extract(&mut self.jobs, marks), extract(&mut self.arrivals, marks).first().copied())
    }
}

fn extract<T>(items: &mut Vec<T>, marks: &[bool]) -> Vec<T> {
    let mut marks = marks.iter();
    items.extract_if(.., |_| marks.next() == Some(&true)).collect()
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::KeyHash;

    use super::*;
    use crate::engine::Tables;
    use crate::engine::error::{EngineError, StoreError};

    /// A write of this size, or a delete. Its key is the size without the thousands.
    struct Write(usize);

    impl WriteJob for Write {
        fn bytes(&self) -> usize {
            self.0
        }

        fn is_durable(&self) -> bool {
            true
        }

        fn adds_values(&self) -> bool {
            self.0 > 0
        }

        fn keys(&self) -> Vec<KeyHash> {
            vec![KeyHash(self.0 as u128 % 1_000)]
        }

        fn apply(&mut self, _: &mut dyn Tables) -> Result<(), EngineError> {
            Ok(())
        }

        fn finish(self: Box<Self>, _: Result<(), StoreError>) {}
    }

    const SLOW: Option<Headroom> = Some(Headroom { free: 0, bytes_per_s: 400 });

    /// The sizes of the batch after values of these `sizes` have arrived, and the bytes that have waited.
    fn batch(
        delayed: &mut Delayed,
        sizes: &[usize],
        room: Option<Headroom>,
        at_s: u64,
    ) -> (Vec<usize>, u64) {
        let value = |&bytes| Box::new(Write(bytes)) as Box<dyn WriteJob>;
        let now = Mono(0).plus(Duration::from_secs(at_s));
        let batch = delayed.batch(sizes.iter().map(value).collect(), room, now);
        (batch.jobs.iter().map(|job| job.bytes()).collect(), batch.waited_bytes)
    }

    #[test]
    fn small_values_pass_large_ones_which_wait_for_their_bytes() {
        let delayed = &mut Delayed::default();
        assert_eq!(batch(delayed, &[800, 900, 60, 50, 2, 1], SLOW, 0), (vec![50, 2, 1], 0));
        assert_eq!(batch(delayed, &[], SLOW, 1), (vec![60], 0));
        assert_eq!(batch(delayed, &[3], SLOW, 2), (vec![800, 3], 800));
        assert_eq!(batch(delayed, &[], SLOW, 3), (vec![], 0));
        assert_eq!(batch(delayed, &[700], None, 3), (vec![900, 700], 0));
    }

    #[test]
    fn a_batch_reports_the_delay_of_its_oldest_value() {
        let (delayed, time) = (&mut Delayed::default(), Duration::from_secs(3));
        batch(delayed, &[1, 800], SLOW, 0);
        batch(delayed, &[900], SLOW, 1);
        assert_eq!(delayed.batch(Vec::new(), None, Mono(0).plus(time)).delay, time);
    }

    #[test]
    fn no_write_overtakes_one_of_its_key() {
        let sizes = [800, 5_000, 3_001, 0, 1, 2_001];
        assert_eq!(batch(&mut Delayed::default(), &sizes, SLOW, 0).0, [5_000, 3_001, 0, 1]);
    }

    #[test]
    fn the_largest_values_are_refused_if_too_many_wait() {
        let delayed = &mut Delayed::default();
        batch(delayed, &[DELAYED_BYTES_MAX, 800], SLOW, 0);
        let excess: Vec<_> = delayed.take_excess().iter().map(|job| job.bytes()).collect();
        assert_eq!((excess, delayed.len()), (vec![DELAYED_BYTES_MAX], 1));
    }
}
