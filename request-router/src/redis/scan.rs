//! `SCAN`, `KEYS`, `DBSIZE` and `FLUSHDB`, from the pages of a [listing](crate::listing).

use bytes::Bytes;
use dynamo_core::limits::NAMES_LIVING_MAX;
use dynamo_core::requests::listing::page::Draft;
use dynamo_core::requests::listing::range::NameRange;
use futures_util::TryStreamExt;

use super::failure::Failure;
use super::glob::Pattern;
use super::replies::Replies;
use super::reply::Reply;
use super::run::{Run, each};
use super::table::is;
use crate::limits::REDIS_KEYS_MAX;
use crate::listing;
use crate::operations::Action;
use crate::request::list::ListParams;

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
            values: false,
            r: props.r.resolve(props.n).unwrap_or(props.n).max(props.in_effect().pr),
            notfound_ok: false,
            timeout: self.timeout(),
        };
        let page = listing::page(self.app(), self.origin(), bucket, &params).await;
        page.map_err(|refused| self.read_failure(refused))
    }

    /// The keys of a page that match.
    async fn matching(page: &Draft, pattern: &Pattern) -> Vec<Bytes> {
        let mut keys = Vec::new();
        for candidate in &page.candidates {
            let key = candidate.object.key();
            if pattern.matches(key) {
                keys.push(Bytes::copy_from_slice(key));
            }
            tokio::task::consume_budget().await;
        }
        keys
    }

    pub(super) async fn scan(
        &self,
        cursor: u64,
        pattern: &Pattern,
        of_type: Option<&[u8]>,
    ) -> Result<Reply, Failure> {
        let after = if cursor == 0 { None } else { Some(self.load_cursor(cursor).await?) };
        let page = self.page(&pattern.prefix(), after.as_deref()).await?;
        let mut keys = Self::matching(&page, pattern).await;
        if let Some(wanted) = of_type {
            let types: Vec<_> =
                each(keys.len(), |i| self.type_name(&keys[i])).try_collect().await?;
            let mut types = types.into_iter();
            keys.retain(|_| types.next().is_some_and(|name| is(wanted, name)));
        }
        let next = match page.end {
            Some(last) => self.save_cursor(last).await?,
            None => 0,
        };
        Ok(Reply::page(next, Reply::Array(keys.into_iter().map(Reply::Bulk).collect())))
    }

    pub(super) async fn count_keys(&self) -> Result<usize, Failure> {
        let (mut after, mut count) = (None::<Bytes>, 0);
        loop {
            let page = self.page(b"", after.as_deref()).await?;
            count += page.candidates.len();
            if count > REDIS_KEYS_MAX {
                return Err(Failure::unsupported(format_args!(
                    "DBSIZE counts no more than {REDIS_KEYS_MAX} keys; use `atoll bucket list`"
                )));
            }
            after = page.end;
            if after.is_none() {
                return Ok(count);
            }
        }
    }

    pub(super) async fn keys(&self, pattern: &Pattern) -> Result<Reply, Failure> {
        let (prefix, mut keys) = (pattern.prefix(), Replies::new(self.app()));
        let (mut after, mut seen) = (None::<Bytes>, 0);
        loop {
            let page = self.page(&prefix, after.as_deref()).await?;
            seen += page.candidates.len();
            if seen > REDIS_KEYS_MAX {
                let reason = format!("KEYS looks at no more than {REDIS_KEYS_MAX} keys; use SCAN");
                return Err(Failure::unsupported(reason));
            }
            for key in Self::matching(&page, pattern).await {
                keys.push(Reply::Bulk(key))?;
            }
            after = page.end;
            if after.is_none() {
                return Ok(keys.into_array());
            }
        }
    }

    /// Deletes key by key.
    pub(super) async fn flush(&self) -> Result<(), Failure> {
        self.app()
            .deletes
            .begin(self.origin().requester(), &[&self.job.database.bucket], "FLUSHDB")
            .await;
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
