//! Records who deletes many objects: one entry when it begins, and one count per interval.
//!
//! Invariant: no delete is refused because of the log, since deletes are the way out of a full
//! disk. Entries that the audit log does not take go to the log of the process.

use std::collections::HashMap;
use std::net::IpAddr;

use crate::audit::{AuditLog, Event};
use crate::auth::api_key::KeyId;
use crate::shutdown::Shutdown;
use dynamo_core::key::Bucket;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::http::request_id::RequestId;
use crate::limits::{
    BULK_DELETE_CLIENTS_MAX, BULK_DELETE_ENTRY_WAIT, BULK_DELETE_INTERVAL, BULK_DELETE_MIN,
};

/// The client that deletes, and its request.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    pub api_key: Option<&'a KeyId>,
    pub source: Option<IpAddr>,
    pub id: Option<&'a RequestId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Deleter {
    api_key: Option<KeyId>,
    /// Address and bucket are `None` if the table was full.
    source: Option<IpAddr>,
    bucket: Option<Bucket>,
}

impl Deleter {
    fn event(&self, outcome: String) -> Event {
        let bucket = self.bucket.as_ref().map_or("*", Bucket::as_str);
        Event {
            principal: self.api_key.as_ref().map(KeyId::to_string).unwrap_or_default(),
            source: self.source.as_ref().map(IpAddr::to_string).unwrap_or_default(),
            action: format!("bulk delete in {bucket}"),
            outcome,
            ..Event::default()
        }
    }
}

#[derive(Debug, Default)]
struct Tally {
    deletes: u64,
    is_bulk: bool,
}

/// The deletes of the current interval.
#[derive(Debug)]
pub struct BulkDeletes {
    log: AuditLog,
    tallies: Mutex<HashMap<Deleter, Tally>>,
}

impl BulkDeletes {
    pub fn new(log: AuditLog) -> Self {
        Self { log, tallies: Mutex::default() }
    }

    /// Records a `request` that is a bulk delete whatever its size, before it runs.
    pub async fn begin(&self, origin: Requester<'_>, buckets: &[&Bucket], request: &str) {
        let begin = |bucket: &&Bucket| self.tally(origin, bucket, |_| Some(request));
        let events: Vec<Event> = buckets.iter().filter_map(begin).collect();
        if !events.is_empty() {
            // After a timeout the entries are still written.
            timeout(BULK_DELETE_ENTRY_WAIT, self.write(events)).await.ok();
        }
    }

    /// Counts one delete, before it runs.
    pub fn count(&self, origin: Requester<'_>, bucket: &Bucket) {
        let began = self.tally(origin, bucket, |tally| {
            tally.deletes += 1;
            (tally.deletes >= BULK_DELETE_MIN).then_some("many single deletes")
        });
        if let Some(event) = began {
            self.write(vec![event]);
        }
    }

    /// Returns the first entry of a bulk delete, if `update` gives a cause and there was none.
    fn tally<'c>(
        &self,
        origin: Requester<'_>,
        bucket: &Bucket,
        update: impl FnOnce(&mut Tally) -> Option<&'c str>,
    ) -> Option<Event> {
        let (api_key, source) = (origin.api_key.cloned(), origin.source);
        let mut who = Deleter { api_key, source, bucket: Some(bucket.clone()) };
        let mut tallies = self.tallies.lock();
        if tallies.len() >= BULK_DELETE_CLIENTS_MAX && !tallies.contains_key(&who) {
            (who.source, who.bucket) = (None, None);
        }
        let tally = match tallies.get_mut(&who) {
            Some(tally) => tally,
            None => tallies.entry(who.clone()).or_default(),
        };
        let cause = update(tally).filter(|_| !tally.is_bulk)?;
        tally.is_bulk = true;
        let request_id = origin.id.map(|id| id.as_str().to_owned()).unwrap_or_default();
        Some(Event { request_id, ..who.event(format!("began: {cause}")) })
    }

    /// Ends each interval, until the process stops.
    pub async fn run(&self, shutdown: &Shutdown) {
        while shutdown.unless_requested(sleep(BULK_DELETE_INTERVAL)).await.is_some() {
            self.flush().await;
        }
    }

    /// Writes the counts of the bulk deletes, and begins a new interval.
    pub async fn flush(&self) {
        let mut events = Vec::new();
        self.tallies.lock().retain(|who, tally| {
            let deletes = std::mem::take(&mut tally.deletes);
            if tally.is_bulk && deletes > 0 {
                events.push(who.event(format!("deletes sent: {deletes}")));
            }
            deletes >= BULK_DELETE_MIN
        });
        if let Err(error) = self.write(events).await {
            tracing::error!(%error, "the counts of bulk deletes were not logged");
        }
    }

    fn write(&self, events: Vec<Event>) -> JoinHandle<()> {
        let log = self.log.clone();
        tokio::spawn(async move {
            for event in events {
                let Event { principal, source, action, outcome, .. } = event.clone();
                if !log.is_on() {
                    tracing::info!(target: "audit", principal, source, outcome, "{action}");
                } else if let Err(error) = log.record(event).await {
                    tracing::error!(%error, principal, source, outcome, "not in the audit log: {action}");
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::time::Clock;

    use super::*;

    #[tokio::test]
    async fn only_bulk_deletes_are_logged_and_the_table_is_bounded() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let deletes = BulkDeletes::new(AuditLog::open(file.path(), Clock::system()).unwrap());
        let key = "app".parse().unwrap();
        let origin = Requester { api_key: Some(&key), source: None, id: None };
        for (bucket, count) in [("few", 99), ("many", 250)] {
            (0..count).for_each(|_| deletes.count(origin, &bucket.parse().unwrap()));
        }
        for number in 2..BULK_DELETE_CLIENTS_MAX + 500 {
            deletes.count(origin, &format!("b{number}").parse().unwrap());
        }
        assert_eq!(deletes.tallies.lock().len(), BULK_DELETE_CLIENTS_MAX + 1);
        deletes.flush().await;
        deletes.flush().await;
        assert!(deletes.tallies.lock().is_empty());
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert!(text.contains(r#"in many","outcome":"deletes sent: 250""#), "{text}");
        assert!(text.contains(r#"in *","outcome":"deletes sent: 500""#), "{text}");
        assert!(text.lines().count() <= 4 && !text.contains("few"), "{text}");
    }
}
