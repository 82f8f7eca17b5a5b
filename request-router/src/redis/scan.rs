//! `SCAN`, `KEYS` and `FLUSHDB`, from the pages of a [listing](crate::listing).

use std::collections::VecDeque;

use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::Bucket;
use dynamo_core::limits::NAMES_LIVING_MAX;
use dynamo_core::requests::listing::page::Draft;
use dynamo_core::requests::listing::range::NameRange;
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use service_kit::rng::OsEntropy;

use super::failure::Failure;
use super::glob::Pattern;
use super::reply::Reply;
use super::run::{Replies, Run, each};
use crate::limits::{REDIS_CURSORS_MAX, REDIS_KEYS_MAX};
use crate::listing;
use crate::operations::Action;
use crate::request::list::ListParams;

/// The places at which pages of `SCAN` have ended, oldest first. Clients take a cursor for a number,
/// and a key does not fit into one.
#[derive(Debug, Default)]
pub(super) struct Cursors(Mutex<VecDeque<(u64, Bucket, Bytes)>>);

impl Cursors {
    /// The number is random, so that another router does not take it for one of its own. It is
    /// exact as a number of JavaScript.
    fn keep(&self, bucket: &Bucket, last: &[u8]) -> u64 {
        let (mut all, cursor) = (self.0.lock(), 1 + OsEntropy.below((1 << 53) - 1));
        if all.len() == REDIS_CURSORS_MAX {
            all.pop_front();
        }
        all.push_back((cursor, bucket.clone(), Bytes::copy_from_slice(last)));
        cursor
    }

    fn find(&self, cursor: u64, bucket: &Bucket) -> Option<Bytes> {
        let all = self.0.lock();
        let found = all.iter().rev().find(|(number, of, _)| *number == cursor && of == bucket);
        found.map(|(.., last)| last.clone())
    }
}

impl Run<'_> {
    /// The keys with this prefix that come next behind `after`.
    async fn page(&self, prefix: &[u8], after: Option<&[u8]>) -> Result<Draft, Failure> {
        // A command may last longer than a change of the API keys may take.
        self.permit(self.job.command.scopes())?;
        let bucket = &self.job.database.bucket;
        let props = self.app().ring()?.view.bucket(bucket);
        let params = ListParams {
            range: NameRange::new(prefix, b"", None, after),
            limit: NAMES_LIVING_MAX,
            details: false,
            r: props.r.resolve(props.n).unwrap_or(props.n).max(props.pr),
            notfound_ok: false,
            timeout: self.timeout(),
        };
        let page = listing::page(self.app(), self.origin(), bucket, &params).await;
        page.map_err(|refused| self.read_failure(refused))
    }

    /// Adds the keys of a page that match.
    async fn collect(
        page: &Draft,
        pattern: &Pattern,
        replies: &mut Replies<'_>,
    ) -> Result<(), Failure> {
        for candidate in &page.candidates {
            let key = candidate.object.key();
            if pattern.matches(key) {
                replies.push(Reply::Bulk(Bytes::copy_from_slice(key)))?;
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    pub(super) async fn scan(&self, cursor: u64, pattern: &Pattern) -> Result<Reply, Failure> {
        let (cursors, bucket) = (&self.redis.cursors, &self.job.database.bucket);
        let after = cursors.find(cursor, bucket);
        if cursor != 0 && after.is_none() {
            return Err(Failure::refused(
                "invalid cursor: it is old, or from another router; begin again with 0, and keep \
                 to one connection",
            ));
        }
        let page = self.page(&pattern.prefix(), after.as_deref()).await?;
        let mut keys = Replies::new(self.app());
        Self::collect(&page, pattern, &mut keys).await?;
        let next = page.end.map_or(0, |last| cursors.keep(bucket, &last));
        Ok(Reply::Array(vec![Reply::Bulk(next.to_string().into()), keys.into_array()]))
    }

    pub(super) async fn keys(&self, pattern: &Pattern) -> Result<Reply, Failure> {
        let (prefix, mut keys) = (pattern.prefix(), Replies::new(self.app()));
        let (mut after, mut seen) = (None::<Bytes>, 0);
        loop {
            let page = self.page(&prefix, after.as_deref()).await?;
            seen += page.candidates.len();
            if seen > REDIS_KEYS_MAX {
                let reason = format!("KEYS looks at no more than {REDIS_KEYS_MAX} keys; use SCAN");
                return Err(Failure::refused(reason));
            }
            Self::collect(&page, pattern, &mut keys).await?;
            after = page.end;
            if after.is_none() {
                return Ok(keys.into_array());
            }
        }
    }

    /// Deletes key by key.
    pub(super) async fn flush(&self) -> Result<(), Failure> {
        let mut page = self.page(b"", None).await?;
        loop {
            let keys = &page.candidates;
            let deletes = each(keys.len(), |i| self.apply(keys[i].object.key(), Action::Delete));
            deletes.try_collect::<()>().await.map_err(Failure::after_write)?;
            let Some(last) = page.end else { return Ok(()) };
            page = self.page(b"", Some(&last)).await.map_err(Failure::after_write)?;
        }
    }

    /// True if the bucket has no object.
    pub(super) async fn is_empty(&self) -> Result<bool, Failure> {
        let mut page = self.page(b"", None).await?;
        while let (true, Some(last)) = (page.candidates.is_empty(), &page.end) {
            page = self.page(b"", Some(last)).await?;
        }
        Ok(page.candidates.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_belong_to_a_bucket_and_the_oldest_is_forgotten() {
        let (cursors, [one, other]) = (Cursors::default(), ["a", "b"].map(|b| b.parse().unwrap()));
        let first = cursors.keep(&one, b"k");
        assert_eq!(cursors.find(first, &one).unwrap(), "k");
        assert_eq!(cursors.find(first, &other), None);
        for _ in 0..REDIS_CURSORS_MAX {
            assert!((1..1 << 53).contains(&cursors.keep(&one, b"l")));
        }
        assert_eq!(cursors.find(first, &one), None);
    }
}
