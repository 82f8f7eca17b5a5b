//! The one rule for warnings about certificates and API keys. The alerts have the same.

use dynamo_core::time::WallMs;

use crate::limits::EXPIRY_NOTICE;
use crate::time::Timestamp;

/// The validity period of something that expires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// For messages: "the certificate".
    pub what: String,
    pub begins: WallMs,
    pub ends: WallMs,
}

impl Expiry {
    /// A warning, within [`EXPIRY_NOTICE`] of the end and in the last quarter of the period.
    pub fn warning(&self, now: WallMs) -> Option<String> {
        let notice = EXPIRY_NOTICE.min(self.ends.since(self.begins) / 4);
        let verb = if now < self.ends { "expires" } else { "expired" };
        (now.plus(notice) >= self.ends)
            .then(|| format!("{} {verb} at {}", self.what, Timestamp(self.ends)))
    }

    /// The end and the length of the period, for gauges.
    pub(crate) fn seconds(&self) -> (i64, i64) {
        let seconds = |time: WallMs| (time.0 / 1000).cast_signed();
        (seconds(self.ends), seconds(self.ends) - seconds(self.begins))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notice_is_a_week_or_a_quarter_of_the_lifetime() {
        let day = |number: u64| WallMs(number * 86_400_000);
        for (begins, last_quiet) in [(0, 92), (92, 97)] {
            let expiry = Expiry { what: "it".into(), begins: day(begins), ends: day(100) };
            assert_eq!(expiry.warning(day(last_quiet)), None);
            let warning = expiry.warning(day(last_quiet + 1));
            assert_eq!(warning.as_deref(), Some("it expires at 1970-04-11T00:00:00Z"));
            assert!(expiry.warning(day(100)).unwrap().contains("expired"));
        }
    }
}
