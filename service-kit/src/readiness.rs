//! The readiness of this process: named conditions that start as pending. The code that owns a
//! condition sets and clears it. The process is ready if all are set. This answers `/readyz`. It
//! never asks another process, because one slow dependency would otherwise take every instance out
//! of service at once.

use std::cell::RefCell;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

/// The conditions of one process. Clones share them.
#[derive(Debug, Clone)]
pub struct Readiness {
    shared: Arc<ReadinessState>,
}

#[derive(Debug)]
struct ReadinessState {
    conditions: Mutex<Vec<Condition>>,
    ready: watch::Sender<bool>,
}

#[derive(Debug)]
struct Condition {
    name: &'static str,
    /// The reason if it does not hold; `None` if it does.
    reason: Option<String>,
}

impl Readiness {
    /// Conditions that all have to be [`Self::set`] before the process is ready.
    pub fn new(names: &[&'static str]) -> Self {
        let conditions =
            names.iter().map(|&name| Condition { name, reason: Some("pending".into()) }).collect();
        let (ready, _) = watch::channel(names.is_empty());
        Self { shared: Arc::new(ReadinessState { conditions: Mutex::new(conditions), ready }) }
    }

    /// Adds a pending condition, unless it exists already.
    pub fn require(&self, name: &'static str) {
        self.change(name, |reason| {
            if reason.is_none() {
                *reason = Some("pending".into());
            }
        });
    }

    /// States that a condition holds.
    pub fn set(&self, name: &'static str) {
        self.change(name, |reason| *reason = None);
    }

    /// States that a condition does not hold (any more), and the reason. Anybody who can reach the
    /// health port sees the reason: no secrets.
    pub fn clear(&self, name: &'static str, reason: impl Into<String>) {
        let text = reason.into();
        self.change(name, |reason| *reason = Some(text));
    }

    /// True if every condition holds.
    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// Returns when every condition holds.
    pub async fn ready(&self) {
        let mut receiver = self.shared.ready.subscribe();
        // The sender lives in `self`, so waiting cannot fail.
        if receiver.wait_for(|ready| *ready).await.is_err() {
            tracing::debug!("readiness dropped while waited for");
        }
    }

    /// The conditions that do not hold, with their reasons.
    pub fn pending(&self) -> Vec<(&'static str, String)> {
        self.shared
            .conditions
            .lock()
            .iter()
            .filter_map(|c| c.reason.as_ref().map(|reason| (c.name, reason.clone())))
            .collect()
    }

    fn change(&self, name: &'static str, edit: impl FnOnce(&mut Option<String>)) {
        let mut conditions = self.shared.conditions.lock();
        match conditions.iter_mut().find(|c| c.name == name) {
            Some(condition) => edit(&mut condition.reason),
            None => {
                let mut reason = Some("pending".into());
                edit(&mut reason);
                conditions.push(Condition { name, reason });
            }
        }
        let ready = conditions.iter().all(|c| c.reason.is_none());
        self.shared.ready.send_if_modified(|was| std::mem::replace(was, ready) != ready);
    }
}

/// What a thread is doing during a start, as the reason of a condition. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Activity(Arc<Mutex<String>>);

thread_local! {
    static ACTIVITY: RefCell<Option<Activity>> = const { RefCell::new(None) };
}

impl Activity {
    pub(crate) fn new(text: &str) -> Self {
        Self(Arc::new(Mutex::new(text.to_owned())))
    }

    pub(crate) fn get(&self) -> String {
        self.0.lock().clone()
    }

    /// Runs `work`, whose calls of [`report_activity`] change this activity.
    pub(crate) fn follow<T>(self, work: impl FnOnce() -> T) -> T {
        ACTIVITY.set(Some(self));
        let done = work();
        ACTIVITY.set(None);
        done
    }
}

/// Says what the start is doing. It has an effect only on the thread that opens a service's files.
pub fn report_activity(text: String) {
    if let Some(activity) = ACTIVITY.with_borrow(Clone::clone) {
        *activity.0.lock() = text;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ready_only_when_all_hold() {
        let readiness = Readiness::new(&["ring", "store"]);
        assert!(!readiness.is_ready());
        readiness.set("ring");
        assert_eq!(readiness.pending(), vec![("store", "pending".to_owned())]);
        readiness.set("store");
        assert!(readiness.is_ready());
        readiness.ready().await;
        readiness.clear("store", "read only");
        assert_eq!(readiness.pending(), vec![("store", "read only".to_owned())]);
        readiness.require("extra");
        readiness.set("store");
        assert!(!readiness.is_ready());
        readiness.set("extra");
        assert!(readiness.is_ready());
    }
}
