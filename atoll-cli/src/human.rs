//! Human-readable numbers and durations.

use std::time::SystemTime;

use service_kit::time::rfc3339_since_epoch;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A moment in UTC, as in RFC 3339. One after the year 9999 becomes the last second of that year.
pub(crate) fn rfc3339(at: SystemTime) -> String {
    rfc3339_since_epoch(at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

/// The moment that a text of RFC 3339 names.
pub(crate) fn parse_rfc3339(text: &str) -> Option<SystemTime> {
    OffsetDateTime::parse(text, &Rfc3339).ok().map(SystemTime::from)
}

/// A time of `ms` milliseconds, in its two largest units.
pub(crate) fn time(ms: u64) -> String {
    let s = ms.div_ceil(1000);
    match (s / 86_400, s / 3600 % 24, s / 60 % 60, s % 60) {
        (0, 0, 0, s) => format!("{s} s"),
        (0, 0, m, s) => format!("{m} min {s} s"),
        (0, h, m, _) => format!("{h} h {m} min"),
        (d, h, ..) => format!("{d} d {h} h"),
    }
}

/// A number of bytes, in the largest unit of which it is at least one.
pub(crate) fn bytes(bytes: u64) -> String {
    indicatif::HumanBytes(bytes).to_string()
}

/// A number with its noun, whose plural has an s.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_written_in_utc() {
        let at = parse_rfc3339("2030-01-31T12:00:00.5+01:00").unwrap();
        assert_eq!(rfc3339(at), "2030-01-31T11:00:00.5Z");
        assert_eq!(rfc3339(at + std::time::Duration::from_secs(1 << 40)), "9999-12-31T23:59:59Z");
        assert_eq!(parse_rfc3339("2030-01-31"), None);
    }

    #[test]
    fn times_have_two_units() {
        let rows = [
            (0, "0 s"),
            (1, "1 s"),
            (59_000, "59 s"),
            (61_000, "1 min 1 s"),
            (3_600_000, "1 h 0 min"),
            (90_000_000, "1 d 1 h"),
        ];
        for (ms, expected) in rows {
            assert_eq!(time(ms), expected);
        }
    }
}
