//! The policy for sending an outbox: which rows of a page are sent, and the timing and size of the
//! next page.

use std::time::Duration;

use super::messages::{OutboxRequest, Waiting};
use super::outbox::{Lane, destinations};
use crate::by_bucket::ByBucket;
use crate::limits::{
    OUTBOX_GATHER, OUTBOX_PAGE_BYTES_MAX, OUTBOX_PAGE_BYTES_MIN, OUTBOX_PAGE_TIME,
    OUTBOX_REFUSED_BYTES_PER_S, OUTBOX_REFUSED_RETRY, REGION_RETRY,
};
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::tree::ObjectDto;

/// The rows of a page.
#[derive(Debug, Default)]
pub struct Sorted {
    /// Their records are sent.
    pub wanted: Vec<Waiting>,
    /// Their bucket has since become region-local. They count as sent.
    pub dropped: Vec<Waiting>,
    /// Their bucket is held back. They count as refused.
    pub hopeless: Vec<Waiting>,
}

impl Sorted {
    /// Sorts `rows` for a region from which some buckets are [held back](super::mismatch).
    pub fn of(rows: Vec<Waiting>, view: &ClusterView, held_back: &ByBucket<bool>) -> Self {
        let mut sorted = Self::default();
        for row in rows {
            let bucket = &row.0.bucket;
            if !bucket.parse().is_ok_and(|bucket| destinations(view, &bucket).next().is_some()) {
                sorted.dropped.push(row);
            } else if *held_back.get(bucket.parse().ok().as_ref()) {
                sorted.hopeless.push(row);
            } else {
                sorted.wanted.push(row);
            }
        }
        sorted
    }
}

/// A page whose records have been sent.
#[derive(Debug)]
pub struct Page {
    /// The bytes that were asked for.
    pub bytes: usize,
    pub is_empty: bool,
    /// Its end; `None` at the end of the lane.
    pub next: Option<ObjectDto>,
    /// [`Sorted::hopeless`].
    pub hopeless: Vec<Waiting>,
    /// The time that it has taken; `None` if some record got no response.
    pub took: Option<Duration>,
}

impl Page {
    /// The request for the next page, and the pause before it. `report` has the region's responses.
    pub fn conclude(self, mut report: OutboxRequest) -> (OutboxRequest, Duration) {
        let wasted: u64 = report.refused.iter().map(|Waiting(_, row)| u64::from(row.bytes)).sum();
        report.refused.extend(self.hopeless);
        let is_last = self.next.is_none();
        let pause = match report.lane {
            _ if self.took.is_none() => REGION_RETRY,
            Lane::Refused if is_last || !report.refused.is_empty() => {
                OUTBOX_REFUSED_RETRY.max(Duration::from_secs(wasted / OUTBOX_REFUSED_BYTES_PER_S))
            }
            Lane::Fresh if is_last && !self.is_empty => OUTBOX_GATHER,
            _ => Duration::ZERO,
        };
        let bytes = next_page_bytes(self.bytes, !is_last, self.took);
        (OutboxRequest { after: self.next, bytes, ..report }, pause)
    }
}

/// The bytes of the next page, after one of `bytes` has taken some time, or with `None` has failed.
/// Only a page that was full shows that the link has room.
fn next_page_bytes(bytes: usize, was_full: bool, took: Option<Duration>) -> usize {
    let next = match took {
        Some(took) if took < OUTBOX_PAGE_TIME / 2 && was_full => bytes.saturating_mul(2),
        Some(took) if took < OUTBOX_PAGE_TIME => bytes,
        _ => bytes / 4,
    };
    next.clamp(OUTBOX_PAGE_BYTES_MIN, OUTBOX_PAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ClusterId;
    use crate::key::ObjectKey;
    use crate::regions::outbox::Row;

    const MIB: u32 = 1024 * 1024;

    fn row(bytes: u32) -> Waiting {
        let object = ObjectKey::parse("b", "k").unwrap();
        Waiting(ObjectDto::from(&object), Row { bytes, ..Row::decode(&[]) })
    }

    /// A page in the middle of its lane, with a response for every record.
    fn page() -> Page {
        let (next, took) = (Some(row(0).0), Some(Duration::ZERO));
        Page { bytes: OUTBOX_PAGE_BYTES_MIN, is_empty: false, next, hopeless: Vec::new(), took }
    }

    fn pause(page: Page, lane: Lane, refused: Vec<Waiting>) -> Duration {
        page.conclude(OutboxRequest { refused, ..OutboxRequest::first(ClusterId(1), lane) }).1
    }

    #[test]
    fn fresh_rows_wait_only_at_the_end_of_the_lane_and_after_a_failure() {
        let after = |page| pause(page, Lane::Fresh, vec![row(MIB)]);
        assert_eq!(after(page()), Duration::ZERO);
        assert_eq!(after(Page { next: None, ..page() }), OUTBOX_GATHER);
        assert_eq!(after(Page { next: None, is_empty: true, ..page() }), Duration::ZERO);
        assert_eq!(after(Page { took: None, ..page() }), REGION_RETRY);
    }

    #[test]
    fn records_that_are_refused_again_take_little_of_the_link() {
        let after = |page, refused| pause(page, Lane::Refused, refused);
        assert_eq!(after(page(), vec![row(MIB), row(MIB)]), Duration::from_secs(128));
        assert_eq!(after(page(), vec![row(1)]), OUTBOX_REFUSED_RETRY);
        let unsent = Page { hopeless: vec![row(MIB)], ..page() };
        assert_eq!(after(unsent, Vec::new()), OUTBOX_REFUSED_RETRY);
        assert_eq!(after(page(), Vec::new()), Duration::ZERO, "the region takes them now");
    }

    #[test]
    fn pages_follow_the_speed_of_the_link() {
        let settled = |from, bytes_per_s: f64| {
            let took = |bytes: usize| Duration::from_secs_f64(bytes as f64 / bytes_per_s);
            (0..10).fold(from, |bytes, _| next_page_bytes(bytes, true, Some(took(bytes))))
        };
        assert_eq!(settled(OUTBOX_PAGE_BYTES_MIN, 1e9), OUTBOX_PAGE_BYTES_MAX);
        for from in [OUTBOX_PAGE_BYTES_MIN, OUTBOX_PAGE_BYTES_MAX] {
            assert!((200_000..=400_000).contains(&settled(from, 1e5)));
        }
        assert_eq!(next_page_bytes(1 << 20, true, None), 1 << 18);
        assert_eq!(next_page_bytes(1 << 20, false, Some(Duration::ZERO)), 1 << 20);
    }
}
