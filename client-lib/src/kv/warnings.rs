//! Logs the errors that feeds and watches retry indefinitely, because the application never
//! receives them.

use std::collections::BTreeMap;

use dynamo_core::key::Bucket as BucketName;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::Error;
use crate::limits::WARNING_INTERVAL;

/// Logs each combination of operation, bucket and error code once per interval, however many
/// watches share it.
#[derive(Debug, Default)]
pub(crate) struct RetryWarnings {
    quiet_until: Mutex<BTreeMap<String, Instant>>,
}

impl RetryWarnings {
    pub(crate) fn report(&self, operation: &str, bucket: &BucketName, error: &Error) {
        if self.is_due(format!("{operation} {bucket} {}", error.name()), Instant::now()) {
            tracing::warn!(%bucket, %error, "an Atoll {operation} is retrying");
        }
    }

    fn is_due(&self, cause: String, now: Instant) -> bool {
        let mut quiet_until = self.quiet_until.lock();
        if quiet_until.get(&cause).is_some_and(|until| now < *until) {
            return false;
        }
        quiet_until.retain(|_, until| now < *until);
        quiet_until.insert(cause, now + WARNING_INTERVAL);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_repeats_after_its_interval_or_for_another_cause() {
        let warnings = RetryWarnings::default();
        let start = Instant::now();
        assert!(warnings.is_due("timeout".into(), start));
        assert!(warnings.is_due("unreachable".into(), start));
        assert!(!warnings.is_due("timeout".into(), start + WARNING_INTERVAL / 2));
        assert!(warnings.is_due("timeout".into(), start + WARNING_INTERVAL));
        assert_eq!(warnings.quiet_until.lock().len(), 1);
    }
}
