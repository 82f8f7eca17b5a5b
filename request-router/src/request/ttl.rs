//! `ttl_s` in a query or in JSON: seconds, or a number with a unit as on the command line.

use dynamo_core::operators::duration::parse_seconds;

use super::query::digits;
use crate::limits::TTL_S_MAX;

/// The seconds in a text, if they are at least `least`.
pub fn seconds(text: &str, least: u64) -> Result<u64, String> {
    // The number is as strict as the other numbers of a query.
    let number = digits(text.trim_end_matches(char::is_alphabetic));
    let seconds = number.and(parse_seconds(text).ok());
    seconds.filter(|seconds| (least..=TTL_S_MAX).contains(seconds)).ok_or_else(|| {
        format!("a number from {least} to {TTL_S_MAX}, or a time with s, m, h or d such as 30m")
    })
}

/// The same for the write of an object. A touch passes 0 as `least`, and refuses that itself.
pub fn of_write(text: &str, least: u64) -> Result<u64, String> {
    seconds(text, least).or_else(|_| seconds(text, 1)).map_err(|expected| {
        format!("{expected}; a put or touch without an expiry has expiry=never")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_may_have_a_unit() {
        for (given, expected) in [("90", 90), ("30m", 1800), ("0s", 0)] {
            assert_eq!(seconds(given, 0), Ok(expected), "{given}");
        }
        for wrong in ["0m", "+5m", "05m", "5ms", "m", "", "1.5", "-1", "[1]", "99999999d"] {
            assert!(seconds(wrong, 1).is_err(), "{wrong}");
        }
    }
}
