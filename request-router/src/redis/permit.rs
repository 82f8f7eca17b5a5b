//! The admission of a command by its API key and its client's rate.

use std::sync::Arc;

use service_kit::auth::api_keys::{Admitted, Principal};

use super::Redis;
use super::failure::Failure;
use super::run::Run;
use super::session::Job;

/// The right to run a command: its slot in its API key.
#[derive(Debug)]
pub(super) struct Permit {
    _slot: Option<Admitted>,
    pub(super) caller: Option<Arc<Principal>>,
}

impl Permit {
    /// Checks and counts a command as HTTP would a request for each of its keys. `None` if its API
    /// key has no slot and it `may_wait` for one.
    pub(super) fn ask(
        redis: &Redis,
        job: &Job<'_>,
        may_wait: bool,
    ) -> Result<Option<Self>, Failure> {
        let run = Run::new(redis, job, None, None);
        let caller = run.permit(job.command.scopes())?;
        let of_key = match &caller {
            Some((keys, who)) => match keys.slot(who) {
                None if may_wait => return Ok(None),
                None => return Err(keys.no_slot().into()),
                slot => slot,
            },
            None => None,
        };
        let requests = job.command.keys().count().max(1);
        let bursts = [redis.rate.burst(job.source), caller.as_ref().and_then(|c| c.1.burst())];
        // It would never pass, and would use up the rate each time.
        if let Some(most) = bursts.into_iter().flatten().find(|most| requests > *most as usize) {
            let reason = format!("at its rate, this client may name {most} keys in a command");
            return Err(Failure { is_unsupported: true, ..Failure::denied("ERR", reason) });
        }
        for _ in 0..requests {
            redis.rate.admit(job.source)?;
            if let Some((keys, who)) = &caller {
                keys.count_request(who)?;
            }
        }
        Ok(Some(Self { _slot: of_key, caller: caller.map(|c| c.1) }))
    }
}
