//! The failures of a region since its last success.

use std::time::Instant;

use crate::limits::FALLBACK_AFTER;

#[derive(Debug, Default)]
pub(super) struct Outage {
    pub(super) last_success_at: Option<Instant>,
    pub(super) first_refusal_at: Option<Instant>,
    first_failure_at: Option<Instant>,
    /// True once all endpoints have failed, over [`FALLBACK_AFTER`].
    pub(super) is_confirmed: bool,
}

impl Outage {
    /// Notes a success. Returns true if that ends a confirmed outage.
    pub(super) fn end(&mut self) -> bool {
        let none = Self { last_success_at: Some(Instant::now()), ..Self::default() };
        std::mem::replace(self, none).is_confirmed
    }

    /// Notes a failure from `since` until `now`. Returns true if that confirms the outage.
    pub(super) fn extend(&mut self, since: Instant, now: Instant, have_all_failed: bool) -> bool {
        let since = self.last_success_at.map_or(since, |at| at.max(since));
        let first = self.first_failure_at.map_or(since, |first| first.min(since));
        self.first_failure_at = Some(first);
        let confirms = !self.is_confirmed && have_all_failed && now >= first + FALLBACK_AFTER;
        self.is_confirmed |= confirms;
        confirms
    }
}
