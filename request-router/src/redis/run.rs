//! Runs one command: the operations that all commands are made of, and the commands for expiries
//! and whole keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::crdt::change::Kind;
use dynamo_core::versions::messages::coordinate::SiblingView;
use dynamo_core::versions::record::expiry::{AskedExpiry, ExpiryRule};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::HeaderValue;
use service_kit::auth::api_keys::{ApiKeys, Principal};
use service_kit::auth::scope::Scope;
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::Redis;
use super::collections::needed_entries;
use super::command::{Command, Verb};
use super::failure::Failure;
use super::permit::Permit;
use super::replies::Replies;
use super::reply::Reply;
use super::session::Job;
use super::strings::range;
use crate::answer::{Coordinated, refusal};
use crate::limits::REDIS_PARALLEL_MAX;
use crate::metrics::OperationKind;
use crate::operations::{Action, Get, Origin, Value, Write};
use crate::refused::Refused;
use crate::state::App;

/// Runs an admitted command.
pub(super) async fn run(
    redis: &Redis,
    job: &Job<'_>,
    permit: &Permit,
    trace: Option<&HeaderValue>,
) -> Result<Reply, Failure> {
    let caller = permit.caller.as_deref();
    let run = Run::new(redis, job, caller, trace).with_expiry(job.command.expiry_rule());
    let app = &redis.app;
    let kind = job.command.kind();
    let began = app.clock.mono();
    let result = async {
        let _slot = app.admission.slot(run.origin()).await?;
        if kind != OperationKind::Get && !job.database.is_lww(&*app.ring()?) {
            Box::pin(run.set_up()).await?;
        }
        match &job.command {
            Command::Key(key, Verb::Get) => match run.find(key, true).await? {
                Some(found) => found.into_string().map(Reply::Bulk),
                None => Ok(Reply::Nil),
            },
            Command::Key(key, Verb::Set { value, expires_at, .. }) => {
                run.set(key, value, *expires_at).await.map(|()| Reply::OK)
            }
            // Boxed: inline they would enlarge the future of every command.
            Command::Key(key, verb) => Box::pin(run.on_key(key, verb)).await,
            command => Box::pin(run.on_keys(command)).await,
        }
    };
    let result = result.await;
    let has_failed = result.as_ref().is_err_and(Failure::is_server_error);
    app.metrics.redis.operations.observe(kind, app.clock.mono().since(began), has_failed);
    result
}

/// The value of a key.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) view: SiblingView,
    /// The plain value, or the change that makes the state. Empty if it was not asked for.
    pub(super) bytes: Bytes,
    pub(super) context: Option<String>,
    pub(super) etag: Option<String>,
}

impl Found {
    /// True for a hash or set without entries, which Redis does not have. Removals that meet leave one.
    pub(super) fn is_emptied(&self) -> bool {
        let is_empty = match &self.bytes[..] {
            b"" => self.view.len == "{}".len(),
            change => change == br#"{"update":{}}"# || change == br#"{"add":[]}"#,
        };
        matches!(self.view.kind, Some(Kind::Map | Kind::Set)) && is_empty
    }
}

/// One command while it runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) redis: &'a Redis,
    pub(super) job: &'a Job<'a>,
    pub(super) caller: Option<&'a Principal>,
    pub(super) trace: Option<&'a HeaderValue>,
    /// The rule of its writes. It is fixed before the first, because the cluster version may rise.
    pub(super) expiry_rule: ExpiryRule,
    /// The fields or members that it needs; `None` for all. Its reads may return more, and return
    /// another one if there is any.
    pub(super) entries: Option<&'a BTreeSet<String>>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        redis: &'a Redis,
        job: &'a Job<'a>,
        caller: Option<&'a Principal>,
        trace: Option<&'a HeaderValue>,
    ) -> Self {
        Self { redis, job, caller, trace, expiry_rule: ExpiryRule::Replace, entries: None }
    }

    /// Makes its writes follow `expiry_rule`.
    fn with_expiry(self, expiry_rule: ExpiryRule) -> Self {
        Self { expiry_rule, ..self }
    }

    pub(super) fn app(&self) -> &'a App {
        &self.redis.app
    }

    /// The time for one operation.
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.app().config.redis.timeout_ms)
    }

    /// The origin of an operation that begins now.
    pub(super) fn origin(&self) -> Origin<'a> {
        let (api_key, source) = (self.caller.map(Principal::id), Some(self.job.source));
        let (client_gone, trace) = (Some(&self.job.client_gone), self.trace);
        Origin { api_key, source, client_gone, trace, ..Origin::internal(self.app().clock.mono()) }
    }

    /// Checks that the API key is valid now, and has `scopes`. `None` if this router asks for none.
    pub(super) fn permit(
        &self,
        scopes: &[Scope],
    ) -> Result<Option<(&'a ApiKeys, Arc<Principal>)>, Failure> {
        let Some(keys) = &self.app().keys else { return Ok(None) };
        let who = keys.principal_now(self.job.password.as_deref().ok_or_else(Failure::no_key)?)?;
        let bucket = self.job.database.bucket.as_str();
        match scopes.iter().find(|scope| !who.permits(**scope, bucket)) {
            Some(scope) => {
                let problem = keys.forbidden(&who, *scope);
                let reason = format!("{}, in the bucket '{bucket}'", problem.detail());
                Err(Failure::denied("NOPERM", reason))
            }
            None => Ok(Some((keys, who))),
        }
    }

    /// Counts a refusal, and leaves what a client may see of it.
    pub(super) fn problem(&self, refused: Refused) -> Problem {
        self.app().metrics.refused(&refused.problem);
        refusal::for_caller(refused, false)
    }

    /// The failure of an operation that only reads.
    pub(super) fn read_failure(&self, refused: Refused) -> Failure {
        self.problem(refused).outcome(Outcome::NotApplied).into()
    }

    fn object(&self, key: &Bytes) -> Result<ObjectKey, Failure> {
        ObjectKey::new(self.job.database.bucket.clone(), key.clone()).map_err(Failure::unsupported)
    }

    /// Reads a key, also an emptied one.
    pub(super) async fn read(&self, key: &Bytes, values: bool) -> Result<Option<Found>, Failure> {
        // A name that cannot be written has no value.
        let Ok(object) = self.object(key) else { return Ok(None) };
        let (origin, began) = (self.origin(), self.app().clock.wall());
        let mut get = Get { values, ..Get::new(object, origin.started.plus(self.timeout())) };
        (get.options.as_change, get.options.notfound_ok) = (values, Some(false));
        get.entries = if values { self.entries.cloned() } else { Some(BTreeSet::new()) };
        let mut found = self.app().get(&get, origin).await.map_err(|e| self.read_failure(e))?;
        if self.job.command.observes() {
            let has_value = !found.versions.siblings.is_empty();
            self.redis.reads.note(get.object.position(), self.job.connection, began, has_value);
        }
        let index = match found.versions.siblings.len() {
            0 => return Ok(None),
            1 => 0,
            _ if self.job.database.is_lww(&*self.app().ring()?) => found.latest().unwrap_or(0),
            _ => return Err(self.job.database.keeps_siblings()),
        };
        Ok(Some(Found {
            view: found.versions.siblings.swap_remove(index),
            bytes: found.values.get_mut(index).map(std::mem::take).unwrap_or_default(),
            context: found.versions.context,
            etag: found.versions.etag,
        }))
    }

    /// Reads a key as Redis would have it.
    pub(super) async fn find(&self, key: &Bytes, values: bool) -> Result<Option<Found>, Failure> {
        Ok(self.read(key, values).await?.filter(|found| !found.is_emptied()))
    }

    /// Writes a key. With the `context` of a read, a removal takes only what that has shown.
    pub(super) async fn write(
        &self,
        key: &Bytes,
        action: Action,
        context: Option<String>,
        return_body: bool,
    ) -> Result<Result<Coordinated, Problem>, Failure> {
        self.write_with(key, action, context, return_body, SessionHints::default()).await
    }

    /// As [`Self::write`], with what the caller knows about earlier deletes.
    pub(super) async fn write_with(
        &self,
        key: &Bytes,
        action: Action,
        context: Option<String>,
        return_body: bool,
        hints: SessionHints,
    ) -> Result<Result<Coordinated, Problem>, Failure> {
        let entries = self.entries.filter(|_| return_body).cloned();
        let write = Write { context, return_body, entries, session: hints, ..self.new_write(key)? };
        self.send(write, action).await
    }

    /// A write of `key` that begins now.
    pub(super) fn new_write(&self, key: &Bytes) -> Result<Write, Failure> {
        Ok(Write::new(self.object(key)?, self.app().clock.mono().plus(self.timeout())))
    }

    /// Sends `write`, with what this router knows about its client's reads.
    pub(super) async fn send(
        &self,
        mut write: Write,
        action: Action,
    ) -> Result<Result<Coordinated, Problem>, Failure> {
        let (origin, now) = (self.origin(), self.app().clock.wall());
        let (reads, key, connection) =
            (&self.redis.reads, write.object.position(), self.job.connection);
        let is_delete = matches!(action, Action::Delete);
        let is_partial = is_delete && write.context.is_some();
        let (mut alive_at, overlap) =
            (reads.alive_at(key, connection, now), self.app().config.redis.timeout_ms);
        // With regions, only the coordinator knows whether the overlap applies.
        let has_regions = self.app().ring()?.view.links().next().is_some();
        if !has_regions {
            alive_at = alive_at.map(|at| WallMs(at.0.saturating_sub(overlap)));
        }
        let overlap_ms = alive_at.and(has_regions.then(|| overlap.try_into().unwrap_or(u16::MAX)));
        let expiry = self.expiry_rule;
        let asked = (!is_delete).then(|| AskedExpiry::of_redis(expiry, action.expires_at()));
        write.session =
            SessionHints { alive_at, overlap_ms, is_partial, expiry, asked, ..write.session };
        let written = self.app().write(&write, action, origin).await.map_err(|e| self.problem(e));
        match &written {
            Ok(_) if is_delete => reads.note(key, connection, now, false),
            Err(problem) if problem.code() == ErrorCode::KeyDeleted => {
                reads.refused(key, connection, self.app().clock.wall())
            }
            _ => {}
        }
        Ok(written)
    }

    /// As [`Self::write`]; `None` if the key was deleted since the read that gave `context`.
    pub(super) async fn write_unless_deleted(
        &self,
        key: &Bytes,
        action: Action,
        context: Option<String>,
        return_body: bool,
    ) -> Result<Option<Coordinated>, Failure> {
        let has_context = context.is_some();
        match self.write(key, action, context, return_body).await? {
            Err(problem) if has_context && problem.code() == ErrorCode::KeyDeleted => Ok(None),
            written => Ok(Some(written?)),
        }
    }

    pub(super) async fn apply(&self, key: &Bytes, action: Action) -> Result<(), Failure> {
        self.write(key, action, None, false).await??;
        Ok(())
    }

    /// The time to compare `expires_at` with.
    fn time_for(&self, expires_at: Option<WallMs>) -> Result<WallMs, Failure> {
        self.app().check_expiry(&self.job.database.bucket, (None, None), expires_at)?;
        Ok(self.app().clock.wall())
    }

    pub(super) fn is_past(&self, expires_at: Option<WallMs>) -> Result<bool, Failure> {
        let now = self.time_for(expires_at)?;
        Ok(expires_at.is_some_and(|at| at <= now))
    }

    /// True if the key had a value. The delete also takes one that this read has not seen.
    async fn delete(&self, key: &Bytes) -> Result<bool, Failure> {
        let had_value = self.find(key, false).await?.is_some();
        if self.object(key).is_ok() {
            self.apply(key, Action::Delete).await?;
        }
        Ok(had_value)
    }

    /// Deletes each key once, and returns those that had a value.
    async fn delete_all<'k>(&self, command: &'k Command) -> Result<BTreeSet<&'k Bytes>, Failure> {
        let mut keys: Vec<&Bytes> = command.keys().collect();
        keys.sort_unstable();
        keys.dedup();
        let deleted = each(keys.len(), |index| self.delete(keys[index]));
        let deleted: Result<Vec<bool>, _> = deleted.try_collect().await;
        let deleted = deleted.map_err(|e| if keys.len() > 1 { e.after_write() } else { e })?;
        Ok(keys.into_iter().zip(deleted).filter_map(|(key, had)| had.then_some(key)).collect())
    }

    pub(super) async fn type_name(&self, key: &Bytes) -> Result<&'static str, Failure> {
        Ok(match self.find(key, false).await?.map(|found| found.view.kind) {
            None => "none",
            Some(Some(Kind::Map)) => "hash",
            Some(Some(Kind::Set)) => "set",
            Some(_) => "string",
        })
    }

    /// Sets the expiry. False if the key has no value.
    async fn touch(
        &self,
        key: &Bytes,
        expires_at: Option<WallMs>,
        is_relative: bool,
    ) -> Result<bool, Failure> {
        if self.is_past(expires_at)? {
            self.permit(&[Scope::Delete])?;
            return self.delete(key).await;
        }
        if self.object(key).is_err() {
            return Ok(false);
        }
        match self.write(key, Action::Touch { expires_at, is_relative }, None, false).await? {
            Ok(_) => Ok(true),
            Err(problem)
                if matches!(problem.code(), ErrorCode::NotFound | ErrorCode::KeyDeleted) =>
            {
                Ok(false)
            }
            Err(problem) if problem.code() == ErrorCode::WrongType => {
                let detail = "a host has not yet received the bucket's lww setting";
                Err(Problem::new(ErrorCode::NotReady, detail).into())
            }
            Err(problem) => Err(problem.into()),
        }
    }

    /// The expiry of a key; `None` if it has no value.
    async fn expiry(&self, key: &Bytes) -> Result<Option<Option<WallMs>>, Failure> {
        Ok(self.find(key, false).await?.map(|found| found.view.expires_at))
    }

    async fn on_key(&self, key: &Bytes, verb: &Verb) -> Result<Reply, Failure> {
        let entries = needed_entries(verb);
        let narrow = Run { entries: entries.as_ref(), ..*self };
        Ok(match verb {
            Verb::Type => Reply::Status(self.type_name(key).await?),
            Verb::Length => Reply::count(self.string(key).await?.len()),
            Verb::Range(first, last) => Reply::Bulk(range(&self.string(key).await?, *first, *last)),
            Verb::Ttl(unit) | Verb::ExpireTime(unit) => {
                Reply::Number(match self.expiry(key).await? {
                    None => -2,
                    Some(None) => -1,
                    Some(Some(at)) => {
                        let from =
                            if let Verb::Ttl(_) = verb { self.time_for(Some(at))?.0 } else { 0 };
                        let left = at.0.saturating_sub(from);
                        i64::try_from(left.saturating_add(unit / 2) / unit).unwrap_or(i64::MAX)
                    }
                })
            }
            Verb::SetNew { value, expires_at, replies_number } => {
                let is_new = self.set_new(key, value, *expires_at).await?;
                match (replies_number, is_new) {
                    (true, _) => Reply::flag(is_new),
                    (false, true) => Reply::OK,
                    (false, false) => Reply::Nil,
                }
            }
            Verb::SetExisting { value, expires_at } => {
                self.set_existing(key, value, *expires_at).await?
            }
            Verb::Expire { at, is_relative, only_first } => {
                let is_due = !only_first || self.expiry(key).await? == Some(None);
                Reply::flag(is_due && self.touch(key, Some(*at), *is_relative).await?)
            }
            Verb::Persist => {
                let has_expiry = self.expiry(key).await?.flatten().is_some();
                Reply::flag(has_expiry && self.touch(key, None, false).await?)
            }
            Verb::GetEx { at, is_relative } => match self.find(key, true).await? {
                Some(found) => {
                    let value = found.into_string()?;
                    Reply::optional(self.touch(key, *at, *is_relative).await?.then_some(value))
                }
                None => Reply::Nil,
            },
            Verb::GetDel => Reply::optional(self.take(key).await?),
            Verb::ReadHash(read) => narrow.read_hash(key, read).await?,
            Verb::ReadSet(read) => narrow.read_set(key, read).await?,
            Verb::Add(addition, expires_at) => narrow.add(key, addition, *expires_at).await?,
            Verb::RemoveFields(names) => narrow.remove(key, Kind::Map, names).await?,
            Verb::RemoveMembers(names) => narrow.remove(key, Kind::Set, names).await?,
            Verb::Get | Verb::Set { .. } => unreachable!("`run` does these itself"),
        })
    }

    async fn on_keys(&self, command: &Command) -> Result<Reply, Failure> {
        match command {
            Command::MGet(keys) => {
                let mut found = each(keys.len(), |index| self.find(&keys[index], true));
                let mut replies = Replies::new(self.app());
                while let Some(found) = found.try_next().await? {
                    replies.push(Reply::optional(found.and_then(|f| f.into_string().ok())))?;
                }
                Ok(replies.into_array())
            }
            Command::Exists(keys) => {
                let found = each(keys.len(), |index| self.expiry(&keys[index]));
                let found: Vec<_> = found.try_collect().await?;
                Ok(Reply::count(found.iter().flatten().count()))
            }
            Command::Del(_) => Ok(Reply::count(self.delete_all(command).await?.len())),
            Command::DelEach(groups) => {
                // A key counts for the first command that names it.
                let mut deleted = self.delete_all(command).await?;
                let count =
                    |keys: &Vec<Bytes>| keys.iter().filter(|key| deleted.remove(*key)).count();
                Ok(Reply::Array(groups.iter().map(count).map(Reply::count).collect()))
            }
            Command::Rename { from, to } => self.rename(from, to).await.map(|()| Reply::OK),
            Command::Scan { cursor, pattern, of_type } => {
                self.scan(*cursor, pattern, of_type.as_deref()).await
            }
            Command::DbSize => self.count_keys().await.map(Reply::count),
            Command::Keys(pattern) => self.keys(pattern).await,
            Command::FlushDb => self.flush().await.map(|()| Reply::OK),
            Command::Key(..) => unreachable!("`run` gives these to `on_key`"),
        }
    }

    /// Copies, and then deletes.
    async fn rename(&self, from: &Bytes, to: &Bytes) -> Result<(), Failure> {
        let found = self.find(from, true).await?;
        let Found { view, bytes, .. } = found.ok_or_else(|| Failure::refused("no such key"))?;
        if from == to {
            return Ok(());
        }
        let SiblingView { content_type, meta, expires_at, kind, .. } = view;
        let copy = self.with_expiry(ExpiryRule::of_copy(view.is_expiry_requested));
        if kind.is_none() {
            let value = Value { bytes, content_type, meta, expires_at, kept_expires_at: None };
            copy.replace(to, value).await?;
        } else {
            // A change would join what is there.
            let is_taken = self.read(to, false).await?.is_some();
            if is_taken {
                self.apply(to, Action::Delete).await?;
            }
            let copied = copy.apply(to, Action::Change { json: bytes, expires_at, convert: false });
            copied.await.map_err(|e| if is_taken { e.after_write() } else { e })?;
        }
        self.apply(from, Action::Delete).await.map_err(Failure::after_write)
    }
}

/// The results of `work` for the numbers below `count`, in their order. Several run at once.
pub(super) fn each<F: Future>(
    count: usize,
    work: impl FnMut(usize) -> F,
) -> impl Stream<Item = F::Output> {
    stream::iter(0..count).map(work).buffered(REDIS_PARALLEL_MAX)
}
