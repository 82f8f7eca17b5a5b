//! The commands of which only one client may succeed: `SET NX`, `SETNX` and `GETDEL`. Each reads its key, and
//! then writes on the condition that the key is unchanged.

use bytes::Bytes;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::membership::buckets::quorums::majority;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::coordinate::Condition;
use service_kit::http::error::{ErrorCode, Problem};

use super::failure::Failure;
use super::run::{Found, Run};
use crate::limits::REDIS_RACES_MAX;
use crate::operations::{Action, Write};

impl Run<'_> {
    /// Stores a value if the key has none. Returns true if it had none.
    pub(super) async fn set_new(
        &self,
        key: &Bytes,
        value: &Bytes,
        at: Option<WallMs>,
    ) -> Result<bool, Failure> {
        self.check_exclusive(key)?;
        let action = self.action_of_set(value, at)?;
        for _ in 0..REDIS_RACES_MAX {
            let found = self.read(key, false).await?;
            if found.as_ref().is_some_and(|found| !found.is_emptied()) {
                return Ok(false);
            }
            // A value that has expired already takes nothing from another client.
            if matches!(action, Action::Delete) {
                return Ok(true);
            }
            let was_absent = found.is_none();
            let condition = found.as_ref().map_or(Condition::Absent, unchanged);
            let context = found.and_then(|emptied| emptied.context);
            let is_written = self.write_if(key, action.clone(), condition, context).await?;
            if is_written || was_absent {
                return Ok(is_written);
            }
        }
        Err(contended())
    }

    /// Deletes a string, and returns it.
    pub(super) async fn take(&self, key: &Bytes) -> Result<Option<Bytes>, Failure> {
        self.check_exclusive(key)?;
        for _ in 0..REDIS_RACES_MAX {
            let Some(found) = self.find(key, true).await? else { return Ok(None) };
            let condition = unchanged(&found);
            let value = found.into_string()?;
            if self.write_if(key, Action::Delete, condition, None).await? {
                return Ok(Some(value));
            }
        }
        Err(contended())
    }

    /// Returns false if another write has come first.
    async fn write_if(
        &self,
        key: &Bytes,
        action: Action,
        condition: Condition,
        context: Option<String>,
    ) -> Result<bool, Failure> {
        let write = Write { context, condition: Some(condition), ..self.new_write(key)? };
        match self.send(write, action).await? {
            Ok(_) => Ok(true),
            Err(problem) => match problem.code() {
                ErrorCode::PreconditionFailed | ErrorCode::KeyDeleted => Ok(false),
                ErrorCode::Conflict => Err(contended()),
                _ => Err(problem.into()),
            },
        }
    }

    /// Refuses the command if two clients could both succeed with it, unless `key` has a relaxed prefix.
    fn check_exclusive(&self, key: &Bytes) -> Result<(), Failure> {
        if self.app().config.redis.is_relaxed(key) {
            return Ok(());
        }
        let (ring, bucket) = (self.app().ring()?, &self.job.database.bucket);
        let props = ring.view.bucket(bucket).in_effect();
        let needed = majority(props.n);
        let (cause, remedy) = if props.pw < needed {
            (
                "its quorums are not strict",
                format!("atoll bucket set {bucket} --pr {needed} --pw {needed}"),
            )
        } else if ring.view.is_shared(bucket) {
            ("another region shares it", format!("atoll bucket set {bucket} --regions none"))
        } else if ring.view.cluster_version() < ClusterVersion::V0_11 {
            ("the upgrade to 0.11.0 is not finalized", "atoll upgrade finalize".to_owned())
        } else {
            return Ok(());
        };
        Err(Failure::unsupported(format_args!(
            "two clients could both succeed with this command in the bucket '{bucket}', because {cause}. \
             Run: {remedy}. Or, if no two clients compete for such keys, add their prefix to the setting \
             redis.relaxed_prefixes (atoll dev --relaxed-prefix)"
        )))
    }
}

fn unchanged(found: &Found) -> Condition {
    Condition::Matches(Vec::from_iter(found.etag.clone()))
}

fn contended() -> Failure {
    Problem::new(ErrorCode::Overloaded, "other clients have kept changing the key").into()
}
