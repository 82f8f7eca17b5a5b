//! Checks that busy counters do not grow with their age.
//!
//! Invariant: a counter keeps one total for each node that has incremented it, also after that node
//! was replaced. The rest of it reaches its final size within weeks.

/// The total of one node in one counter: two dots and an amount.
const TOTAL_BYTES: usize = 7;

/// The entries of one node in the tables of a map.
const NODE_BYTES: usize = 64;

/// The largest ratio of the last week's size to that of the first, when the counters are still filling.
const GROWTH_FACTOR_MAX: usize = 3;

/// The largest growth from the first year to the last. Amounts and dots need more digits with age.
const LONG_TERM_GROWTH_PERCENT_MAX: usize = 20;

const WEEKS_OF_A_YEAR: usize = 52;

/// The bytes that `replaced` nodes leave in a map of so many `counters`.
pub(super) fn left_behind(replaced: usize, counters: usize) -> usize {
    replaced * (NODE_BYTES + TOTAL_BYTES * counters)
}

/// Checks the size of a map in each week, without what replaced nodes have left behind.
pub fn check(weeks: &[usize]) -> Result<(), String> {
    let [first, .., last] = *weeks else { return Ok(()) };
    if last > GROWTH_FACTOR_MAX * first {
        return Err(format!("the counters have grown from {first} to {last} bytes"));
    }
    // Single weeks vary with the faults. The medians of years show a far slower leak.
    let (years, _) = weeks.as_chunks::<WEEKS_OF_A_YEAR>();
    let years: Vec<usize> = years.iter().map(|year| median(year)).collect();
    match *years {
        [first, .., last] if last > first + first * LONG_TERM_GROWTH_PERCENT_MAX / 100 => {
            Err(format!("the counters have grown from year to year: {years:?} bytes"))
        }
        _ => Ok(()),
    }
}

fn median(sizes: &[usize]) -> usize {
    *sizes.to_vec().select_nth_unstable(sizes.len() / 2).1
}
