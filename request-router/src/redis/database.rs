//! The bucket behind the number of a database. Redis has one value for a key, so the bucket must be
//! `lww`. The first write makes it a session bucket, if nobody has used or set it up before.

use std::time::Duration;

use dynamo_core::key::Bucket;
use dynamo_core::membership::buckets::BucketPatch;
use dynamo_core::membership::buckets::quorums::Steps;
use dynamo_core::membership::messages::membership::BucketDocument;
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::time::Mono;
use http::Method;
use service_kit::audit::Event;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::failure::Failure;
use super::run::Run;
use crate::agent::AgentRequest;
use crate::answer::siblings::to_json;
use crate::limits::{REDIS_REFUSAL_MEMORY, RING_REFRESH_WAIT};
use crate::request::path::BUCKETS_PREFIX;
use crate::ring_view::RingView;
use crate::state::App;

/// The properties that an unused bucket gets from its first Redis write, together with `delete_wins`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DatabaseSetup {
    pub(crate) props: BucketProps,
}

impl DatabaseSetup {
    fn of(ring: &RingView) -> Self {
        let defaults = ring.view.defaults();
        let patch = BucketPatch { delete_wins: Some(true), ..BucketPatch::default() };
        Self { props: patch.with_quorums(&defaults, false).apply(defaults) }
    }

    /// What a reset gives `bucket`, if Redis clients can write to it. With the cluster's defaults,
    /// all their writes would fail.
    pub(crate) fn after_reset(app: &App, bucket: &Bucket) -> Result<Option<Self>, Problem> {
        let redis = &app.config.redis;
        let is_listening = redis.listen.as_ref().is_some_and(|listen| !listen.is_empty());
        if !is_listening || !redis.databases.iter().any(|name| name == bucket.as_str()) {
            return Ok(None);
        }
        let ring = app.ring()?;
        let before = ring.view.bucket(bucket);
        if before.reconciliation != Reconciliation::Lww {
            return Ok(None);
        }
        let setup = Self::of(&ring);
        if Steps::of(&setup.props.into(), &before, true).waits_for_move {
            let detail = format!(
                "the quorums of a reset Redis database would fail until its data has moved; first \
                 run: atoll bucket set {bucket} --n {}",
                setup.props.n
            );
            return Err(Problem::new(ErrorCode::Unprocessable, detail));
        }
        Ok(Some(setup))
    }

    /// The warning for a Redis database that an administrator's change has left without `delete_wins`.
    /// Its first write will no longer set it up. `is_intended` if the change named that property.
    pub(crate) fn warning(changed: &BucketDocument, is_intended: bool) -> Option<String> {
        let effect = match changed.props.reconciliation {
            Reconciliation::Siblings => "Redis clients cannot write to it while it keeps siblings",
            Reconciliation::Lww if changed.delete_wins || is_intended => return None,
            Reconciliation::Lww => "a concurrent write can undo a logout in it",
        };
        let bucket = &changed.bucket;
        Some(format!(
            "{bucket} is a Redis database, and {effect}; for sessions, run: \
             atoll bucket set {bucket} --delete-wins"
        ))
    }
}

#[derive(Debug)]
pub(super) struct Database {
    pub(super) bucket: Bucket,
    /// Held while the bucket is set up. It has the time at which the bucket was found in use.
    setup: Mutex<Option<Mono>>,
}

impl Database {
    pub(super) fn new(bucket: Bucket) -> Self {
        Self { bucket, setup: Mutex::default() }
    }

    pub(super) fn is_lww(&self, ring: &RingView) -> bool {
        ring.view.bucket(&self.bucket).reconciliation == Reconciliation::Lww
    }

    /// The refusal for a bucket that keeps siblings.
    pub(super) fn keeps_siblings(&self) -> Failure {
        let bucket = &self.bucket;
        Failure::unsupported(format_args!(
            "this database is the bucket '{bucket}', which keeps siblings; if the last write \
             shall win there, run: atoll bucket set {bucket} --delete-wins"
        ))
    }
}

impl Run<'_> {
    /// Makes the bucket `lww`, unless it has objects or properties of its own.
    pub(super) async fn set_up(&self) -> Result<(), Failure> {
        let (app, database) = (self.app(), self.job.database);
        let late = || {
            let detail = format!("the bucket '{}' is being set up", database.bucket);
            Problem::new(ErrorCode::NotReady, detail)
        };
        let mut in_use =
            timeout(self.timeout(), database.setup.lock()).await.map_err(|_| late())?;
        let ring = app.ring()?;
        if database.is_lww(&ring) {
            return Ok(());
        }
        if ring.view.buckets().any(|(bucket, _)| *bucket == database.bucket)
            || in_use.is_some_and(|at| app.clock.mono().since(at) < REDIS_REFUSAL_MEMORY)
        {
            return Err(database.keeps_siblings());
        }
        if !self.is_empty().await? {
            // Another router may just have set it up, and written to it.
            if self.becomes_lww(10 * RING_REFRESH_WAIT).await {
                return Ok(());
            }
            *in_use = Some(app.clock.mono());
            return Err(database.keeps_siblings());
        }
        self.set_props(DatabaseSetup::of(&ring))
            .await
            .map_err(|problem| problem.outcome(Outcome::NotApplied))?;
        if self.becomes_lww(self.timeout()).await { Ok(()) } else { Err(late().into()) }
    }

    async fn set_props(&self, setup: DatabaseSetup) -> Result<(), Problem> {
        let (app, bucket) = (self.app(), &self.job.database.bucket);
        // This host may not have received the properties that an administrator has set.
        let path = format!("{BUCKETS_PREFIX}{bucket}?unless_set&delete_wins=true");
        let event = Event {
            principal: self.origin().api_key.map(ToString::to_string).unwrap_or_default(),
            source: self.job.source.to_string(),
            action: format!("PUT {path}"),
            outcome: "asked for by the first Redis write".to_owned(),
            ..Event::default()
        };
        app.audit.record(event).await.map_err(|error| {
            tracing::error!(%error, "the audit log cannot be written: a bucket is not set up");
            Problem::new(ErrorCode::StoreUnavailable, "the audit log cannot be written")
        })?;
        let body = to_json(&setup.props)?.into();
        let ask = AgentRequest { method: Method::PUT, path: &path, body, if_match: None, id: None };
        app.call_agent(ask).await.map_err(|refused| self.problem(refused))?;
        tracing::info!(%bucket, "the bucket of a Redis database is set up");
        Ok(())
    }

    async fn becomes_lww(&self, wait: Duration) -> bool {
        let mut changes = self.app().watch.subscribe();
        let is_lww = changes
            .wait_for(|ring| ring.as_ref().is_some_and(|ring| self.job.database.is_lww(ring)));
        matches!(timeout(wait, is_lww).await, Ok(Ok(_)))
    }
}
