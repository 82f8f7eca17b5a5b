//! Mutual exclusion between a prune and other commands. Each writes its own lock file and then
//! lists the others, so at least one of two contenders sees the other. This needs no conditional
//! writes. Lock ages use the store's clock.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::Repository;
use crate::exit;
use crate::output::{Failure, Output};

const RENEWAL: Duration = Duration::from_secs(5);

/// A lock that has not been renewed for this long is stale.
const STALE: Duration = Duration::from_secs(60);

/// The holder stops relying on its lock after this time, well before others ignore it.
const VALID: Duration = Duration::from_secs(30);

/// Time for one step under a lock. It ends before the lock is stale.
const STEP_TIMEOUT: Duration = Duration::from_secs(25);

/// Longest wait for another command.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Attempts of work that loses its lock, as it does while the store is unavailable.
const ATTEMPTS_MAX: u32 = 4;

const LOST: &str = "the lock on the backups has expired; run the command again";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Shared,
    Exclusive,
}

pub(crate) struct Lock {
    /// The start of the last renewal. It stops advancing after a late renewal.
    renewed: Arc<Mutex<SystemTime>>,
    stop: oneshot::Sender<()>,
    renewing: JoinHandle<()>,
}

fn is_valid(renewed: SystemTime) -> bool {
    renewed.elapsed().unwrap_or_default() < VALID
}

impl Repository {
    /// Runs `work` under a lock, and again under a new one if that expires.
    pub(crate) async fn locked<T>(
        &self,
        access: Access,
        output: Output,
        work: impl AsyncFn(&Lock) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut attempt = 1;
        loop {
            let lock = self.lock(access, output).await?;
            let done = work(&lock).await;
            lock.release().await;
            match done {
                Err(failure) if failure.message == LOST && attempt < ATTEMPTS_MAX => attempt += 1,
                done => return done,
            }
        }
    }

    pub(crate) async fn lock(&self, access: Access, output: Output) -> Result<Lock, Failure> {
        let (kind, other) = match access {
            Access::Shared => ("shared", "a prune"),
            Access::Exclusive => ("exclusive", "another command"),
        };
        let name = format!("locks/{}.{kind}", Uuid::new_v4().simple());
        let mut waiting_since = None;
        loop {
            let written = SystemTime::now();
            self.write(&name, Bytes::new()).await?;
            if self.is_free(&name, access).await? {
                return Ok(self.clone().renew(name, written));
            }
            self.delete(&name).await?;
            let since = waiting_since.get_or_insert_with(|| {
                output.note(format!("waiting for {other}; if it was killed, this takes a minute"));
                Instant::now()
            });
            if since.elapsed() > WAIT_MAX {
                let message = format!("{} is locked by {other}", self.location);
                return Err(Failure::new(exit::UNAVAILABLE, message));
            }
            // Jitter keeps two contenders from retrying in lockstep.
            sleep(Duration::from_millis(200 + getrandom::u64().unwrap_or(0) % 1000)).await;
        }
    }

    async fn is_free(&self, name: &str, access: Access) -> Result<bool, Failure> {
        let locks: Vec<_> = self.files("locks").try_collect().await?;
        let own = locks.iter().find(|lock| lock.location.as_ref() == name);
        let own = own.ok_or_else(|| self.error(name, "the store does not list a new file"))?;
        for lock in locks.iter().filter(|lock| lock.location != own.location) {
            let is_stale = lock.last_modified + STALE < own.last_modified;
            match (is_stale, access, lock.location.extension()) {
                (true, Access::Exclusive, _) => self.delete(lock.location.as_ref()).await?,
                (false, Access::Exclusive, _) | (false, _, Some("exclusive")) => return Ok(false),
                _ => {}
            }
        }
        Ok(true)
    }

    fn renew(self, name: String, written: SystemTime) -> Lock {
        let (stop, mut stopped) = oneshot::channel();
        let renewed = Arc::new(Mutex::new(written));
        let last = Arc::clone(&renewed);
        let renewing = tokio::spawn(async move {
            while timeout(RENEWAL, &mut stopped).await.is_err() {
                let began = SystemTime::now();
                if self.write(&name, Bytes::new()).await.is_ok() && is_valid(*last.lock()) {
                    *last.lock() = began;
                }
            }
            // A lock that cannot be deleted expires.
            drop(self.delete(&name).await);
        });
        Lock { renewed, stop, renewing }
    }
}

impl Lock {
    /// Runs a short step that is safe only if the lock has been held without a gap.
    pub(crate) async fn guard<T>(
        &self,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let lost = || Failure::new(exit::UNAVAILABLE, LOST);
        let check = || is_valid(*self.renewed.lock()).then_some(()).ok_or_else(lost);
        check()?;
        let done = timeout(STEP_TIMEOUT, step).await.map_err(|_| lost())??;
        check().map(|()| done)
    }

    pub(crate) async fn release(self) {
        drop(self.stop);
        drop(self.renewing.await);
    }
}
