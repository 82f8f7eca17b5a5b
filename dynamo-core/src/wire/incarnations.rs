//! Which process of a node a receiver listens to.
//!
//! A later process normally has a higher incarnation. One that starts on a new disk or a snapshot takes
//! it from its clock, so it has a lower one if that clock, or the one of its predecessor, was wrong.
//!
//! Invariant: the process that was last replaced stays refused, and so does any with a lower incarnation than one
//! that is still sending. No other process is refused for longer than [`INCARNATION_SILENCE`].

use crate::id::Incarnation;
use crate::limits::INCARNATION_SILENCE;
use crate::time::Mono;

/// What a receiver knows of the processes with one node ID and role.
#[derive(Debug, Clone, Copy)]
pub struct Incarnations {
    current: Incarnation,
    heard_at: Mono,
    replaced: Option<Incarnation>,
}

impl Incarnations {
    pub fn new(first: Incarnation, now: Mono) -> Self {
        Self { current: first, heard_at: now, replaced: None }
    }

    /// Takes a message of `sender`. Fails with the incarnation that is accepted instead.
    pub fn admit(&mut self, sender: Incarnation, now: Mono) -> Result<(), Incarnation> {
        let is_silent = now.since(self.heard_at) >= INCARNATION_SILENCE;
        if sender < self.current && (!is_silent || self.replaced == Some(sender)) {
            return Err(self.current);
        }
        if sender > self.current {
            self.replaced = Some(self.current);
        }
        self.current = sender;
        self.heard_at = now;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a message of incarnation 5, each has an incarnation, the silences before it, and its result.
    fn check(messages: &[(u64, u32, bool)]) {
        let mut now = Mono(0);
        let mut known = Incarnations::new(Incarnation(5), now);
        for (sender, silences, is_admitted) in messages {
            now = now.plus(INCARNATION_SILENCE * *silences);
            let result = known.admit(Incarnation(*sender), now);
            assert_eq!(result.is_ok(), *is_admitted, "{sender} in {messages:?}");
        }
    }

    #[test]
    fn a_replaced_process_stays_refused() {
        check(&[(6, 0, true), (5, 0, false), (5, 9, false), (6, 0, true)]);
    }

    #[test]
    fn a_process_with_a_slow_clock_follows_a_silent_one() {
        check(&[(4, 0, false), (4, 1, true), (4, 0, true)]);
    }

    #[test]
    fn a_newer_process_that_was_only_idle_wins_again() {
        check(&[(4, 1, true), (5, 0, true), (4, 9, false)]);
    }
}
