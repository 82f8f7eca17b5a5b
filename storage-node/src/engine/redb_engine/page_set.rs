//! A set of pages as a bitmap: 32 MiB for a file of 1 TiB.

use std::ops::Range;

/// A set of numbers below a bound. Larger numbers are never in it.
#[derive(Debug)]
pub(super) struct PageSet {
    words: Vec<u64>,
    bound: u64,
}

impl PageSet {
    pub(super) fn new(bound: u64) -> Self {
        Self { words: vec![0; bound.div_ceil(64) as usize], bound }
    }

    /// The words that have a part of `pages`, each with the mask of that part.
    fn masks(&self, pages: &Range<u64>) -> impl Iterator<Item = (usize, u64)> + use<> {
        let (start, end) = (pages.start, pages.end.min(self.bound));
        let words = if start < end { start / 64..end.div_ceil(64) } else { 0..0 };
        words.map(move |word| {
            let (from, to) = (start.saturating_sub(word * 64), (end - word * 64).min(64));
            (word as usize, (u64::MAX << from) & (u64::MAX >> (64 - to)))
        })
    }

    pub(super) fn insert(&mut self, pages: &Range<u64>) {
        self.masks(pages).for_each(|(word, mask)| self.words[word] |= mask);
    }

    pub(super) fn remove(&mut self, pages: &Range<u64>) {
        self.masks(pages).for_each(|(word, mask)| self.words[word] &= !mask);
    }

    /// Removes the numbers that `other` lacks.
    pub(super) fn intersect(&mut self, other: &Self) {
        let others = other.words.iter().chain(std::iter::repeat(&0));
        self.words.iter_mut().zip(others).for_each(|(word, other)| *word &= other);
    }

    /// The numbers within `pages`, in order.
    pub(super) fn within(&self, pages: &Range<u64>) -> impl Iterator<Item = u64> + use<'_> {
        self.masks(pages).flat_map(|(word, mask)| {
            let nonzero = |bits: u64| (bits != 0).then_some(bits);
            let rest = move |bits: &u64| nonzero(bits & (bits - 1));
            std::iter::successors(nonzero(self.words[word] & mask), rest)
                .map(move |bits| word as u64 * 64 + u64::from(bits.trailing_zeros()))
        })
    }

    /// The first run of at most `length` successive numbers from `from` on.
    pub(super) fn run(&self, from: u64, length: u64) -> Option<Range<u64>> {
        let start = self.within(&(from..self.bound)).next()?;
        let run = self.within(&(start..start + length)).zip(start..);
        Some(start..start + run.take_while(|(page, next)| page == next).count() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cross_words_and_end_at_the_bound() {
        let mut set = PageSet::new(200);
        set.insert(&(60..130));
        set.insert(&(190..1_000));
        set.remove(&(64..128));
        set.remove(&(5..5));
        assert_eq!(set.within(&(61..192)).collect::<Vec<_>>(), [61, 62, 63, 128, 129, 190, 191]);
        let runs = [(0, 100), (0, 2), (64, 100), (130, 100), (200, 1)];
        let runs = runs.map(|(from, length)| set.run(from, length));
        assert_eq!(runs, [Some(60..64), Some(60..62), Some(128..130), Some(190..200), None]);
        let mut other = PageSet::new(64);
        other.insert(&(0..61));
        set.intersect(&other);
        assert_eq!(set.within(&(0..200)).collect::<Vec<_>>(), [60]);
    }
}
