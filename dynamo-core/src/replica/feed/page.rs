//! Reads a page of an index. It needs no snapshot: a row that moves meanwhile gets a number above the
//! head that was read first, so the next page has it.

use super::form::{Change, Form, Head, Runs, Walks};
use super::upkeep::Duty;
use super::{Index, IndexError, IndexResult, Table};
use crate::key::key_hash;
use crate::limits::FEED_EXAMINED_MAX;
use crate::requests::feed::message::{FeedPage, FeedRequest, Position, Row};

/// Fewest rows to read at once. Most may belong to other shards.
const READ_ROWS_MIN: usize = 64;

impl<T: Table> Index<'_, T> {
    /// `None` if the index is not ready for the request. The store must not respond before the rows are
    /// durable, or a crash would make it repeat all of them.
    pub fn page(&self, request: &FeedRequest, duty: &Duty) -> IndexResult<Option<FeedPage>, T> {
        // The rows of a walk that has ended are below the head, and those of one that has not begun above.
        let (before, head, after) = (self.walks()?, self.load::<Head>(&[])?, self.walks()?);
        let (Some(before), Some(head), Some(after)) = (before, head, after) else {
            return Ok(None);
        };
        if duty.layout != request.layout
            || !before.are_for(duty.layout)
            || !after.are_for(duty.layout)
        {
            return Ok(None);
        }
        let start = request.after.map_or(Ok(Some(0)), |position| self.resume(position, head))?;
        let mut page = FeedPage {
            walked: before
                .walked
                .filtered(|it| after.walked.contains(it) && duty.held.contains(it)),
            is_rewound: start.is_none(),
            rows: Vec::new(),
            end: Position { run: head.run, head: head.number, number: start.unwrap_or(0) },
            cut_at: None,
        };
        self.fill(&mut page, request, &after)?;
        Ok(self.load::<Head>(&[])?.map(|_| page))
    }

    /// The number of a position; `None` if that is not in the past of this index.
    fn resume(&self, position: Position, head: Head) -> IndexResult<Option<u64>, T> {
        let has = |(run, end): (u64, u64)| run == position.run && position.head <= end;
        let is_known = has((head.run, head.number))
            || self.load::<Runs>(&[])?.is_some_and(|runs| runs.0.into_iter().any(has));
        Ok(is_known.then_some(position.number))
    }

    fn fill(
        &self,
        page: &mut FeedPage,
        request: &FeedRequest,
        walks: &Walks,
    ) -> IndexResult<(), T> {
        let key_of = |number: u64| Change::key(self.bucket, &number.to_be_bytes());
        let (head, mut examined) = (page.end.head, 0);
        while page.end.number < head {
            let rows = request.rows.clamp(READ_ROWS_MIN, FEED_EXAMINED_MAX);
            let rows = self.table.range(key_of(page.end.number), key_of(head + 1), rows)?;
            if rows.is_empty() {
                break;
            }
            for (row, value) in rows {
                let change = Change::decode(&row, &value).zip(row.last_chunk());
                let (Change { at, key }, number) = change.ok_or(IndexError::Damaged)?;
                let (number, hash) =
                    (u64::from_be_bytes(*number), key_hash(self.bucket.as_str(), &key));
                let partition = walks.walked.partitions().of(hash);
                let is_served =
                    walks.walked.contains(partition) || walks.walking.contains(partition);
                if is_served && request.shard.contains(hash) {
                    page.rows.push(Row { number, at, key });
                }
                (page.end.number, examined) = (number, examined + 1);
                if page.rows.len() >= request.rows || examined == FEED_EXAMINED_MAX {
                    page.cut_at = (number < head).then_some(at);
                    return Ok(());
                }
            }
        }
        page.end.number = head;
        Ok(())
    }
}
