//! Accepts each signed message only once. The messages of a stream are numbered. A window below the
//! highest number records the received ones, as in IPsec. So the memory depends on the number of
//! senders and not on the number of messages.

use std::collections::HashMap;
use std::time::Duration;

use dynamo_core::time::Mono;

use crate::limits::{PEER_REORDER_MAX, PEER_SKEW_MAX, PEER_STREAMS_MAX};

/// Bits of one word of a window.
const WORD: u64 = 64;

/// Words of a window.
const WORDS: usize = (PEER_REORDER_MAX / WORD) as usize;

/// Time for which a stream must be quiet before it may be forgotten. A message is valid for the
/// allowed skew before and after its time, so its time alone excludes any message accepted longer
/// ago.
const FORGET_AFTER: Duration = Duration::from_secs(3 * PEER_SKEW_MAX.as_secs());

/// The result of checking a message number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplayCheck {
    /// The number is new.
    New,
    /// The number was received before, or is so old that this cannot be known.
    Seen,
    /// The stream is new, and there is no room for another one.
    Full,
}

/// The received message numbers of all streams.
#[derive(Default)]
pub(super) struct Replays {
    streams: HashMap<u64, Window>,
}

struct Window {
    highest: u64,
    /// A ring: the bit of a number is at its position modulo the size of the window.
    words: Box<[u64; WORDS]>,
    last: Mono,
}

impl Replays {
    /// Records message `number` of `stream`, unless it was received before.
    pub(super) fn take(&mut self, stream: u64, number: u64, now: Mono) -> ReplayCheck {
        if self.streams.len() >= PEER_STREAMS_MAX && !self.streams.contains_key(&stream) {
            self.streams.retain(|_, window| now.since(window.last) < FORGET_AFTER);
            if self.streams.len() >= PEER_STREAMS_MAX {
                return ReplayCheck::Full;
            }
        }
        let window = self.streams.entry(stream).or_insert_with(|| Window {
            highest: 0,
            words: Box::new([0; WORDS]),
            last: now,
        });
        if window.take(number) {
            window.last = now;
            ReplayCheck::New
        } else {
            ReplayCheck::Seen
        }
    }
}

impl Window {
    fn take(&mut self, number: u64) -> bool {
        if number == 0 || number.saturating_add(PEER_REORDER_MAX) <= self.highest {
            return false;
        }
        if number > self.highest {
            self.advance(number);
        }
        let (word, bit) = Self::place(number);
        let Some(word) = self.words.get_mut(word) else { return false };
        let new = *word & bit == 0;
        *word |= bit;
        new
    }

    /// Makes `number` the highest, and clears numbers that fall out of the window.
    fn advance(&mut self, number: u64) {
        if number - self.highest >= PEER_REORDER_MAX {
            self.words.fill(0);
        } else {
            for skipped in self.highest + 1..=number {
                let (word, bit) = Self::place(skipped);
                if let Some(word) = self.words.get_mut(word) {
                    *word &= !bit;
                }
            }
        }
        self.highest = number;
    }

    fn place(number: u64) -> (usize, u64) {
        let at = number % PEER_REORDER_MAX;
        (usize::try_from(at / WORD).unwrap_or(usize::MAX), 1 << (at % WORD))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn each_number_is_taken_once() {
        let mut replays = Replays::default();
        let now = Mono(0);
        let steps = [
            (1, ReplayCheck::New),
            (1, ReplayCheck::Seen),
            (3, ReplayCheck::New),
            (2, ReplayCheck::New),
            (2, ReplayCheck::Seen),
            (0, ReplayCheck::Seen),
            (PEER_REORDER_MAX, ReplayCheck::New),
            (4, ReplayCheck::New),
            (PEER_REORDER_MAX + 3, ReplayCheck::New),
            (3, ReplayCheck::Seen),
            (4, ReplayCheck::Seen),
            (5, ReplayCheck::New),
            (10 * PEER_REORDER_MAX, ReplayCheck::New),
            (9 * PEER_REORDER_MAX, ReplayCheck::Seen),
            (9 * PEER_REORDER_MAX + 1, ReplayCheck::New),
            (u64::MAX, ReplayCheck::New),
            (u64::MAX, ReplayCheck::Seen),
        ];
        for (number, expected) in steps {
            assert_eq!(replays.take(7, number, now), expected, "{number}");
        }
        assert_eq!(replays.take(8, 1, now), ReplayCheck::New, "another stream");
    }

    #[test]
    fn streams_are_bounded_and_quiet_ones_forgotten() {
        let mut replays = Replays::default();
        for stream in 0..PEER_STREAMS_MAX as u64 {
            assert_eq!(replays.take(stream, 1, Mono(0)), ReplayCheck::New);
        }
        assert_eq!(replays.take(u64::MAX, 1, Mono(0)), ReplayCheck::Full);
        assert_eq!(replays.take(3, 2, Mono(0).plus(FORGET_AFTER)), ReplayCheck::New);
        let later = Mono(0).plus(FORGET_AFTER);
        assert_eq!(replays.take(u64::MAX, 1, later), ReplayCheck::New);
        assert_eq!(replays.take(3, 2, later), ReplayCheck::Seen, "this one was not quiet");
    }

    proptest::proptest! {
        /// Compares with a set of all received numbers, for numbers that stay within the window.
        #[test]
        fn a_window_behaves_like_a_set(numbers in proptest::collection::vec(1u64..4000, 1..200)) {
            let mut window = Window { highest: 0, words: Box::new([0; WORDS]), last: Mono(0) };
            let mut seen = HashSet::new();
            for number in numbers {
                assert_eq!(window.take(number), seen.insert(number), "{number}");
            }
        }
    }
}
