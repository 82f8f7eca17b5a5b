//! Numbers and times in a form for people.

use std::time::SystemTime;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A moment in UTC, as in RFC 3339. One after the year 9999 becomes the last second of that year.
pub(crate) fn rfc3339(at: SystemTime) -> String {
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let moment =
        since.try_into().ok().and_then(|since| OffsetDateTime::UNIX_EPOCH.checked_add(since));
    let text = moment.and_then(|moment| moment.format(&Rfc3339).ok());
    text.unwrap_or_else(|| "9999-12-31T23:59:59Z".to_owned())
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

/// Seconds in the form of an option: `90`, `90s`, `5m`, `12h`, `7d`.
///
/// # Errors
/// For anything else.
pub(crate) fn parse_seconds(text: &str) -> Result<u64, String> {
    let (digits, unit) = match text.chars().last() {
        Some('s') => (text.strip_suffix('s'), 1),
        Some('m') => (text.strip_suffix('m'), 60),
        Some('h') => (text.strip_suffix('h'), 3600),
        Some('d') => (text.strip_suffix('d'), 86_400),
        _ => (Some(text), 1),
    };
    let number: Option<u64> = digits.and_then(|digits| digits.parse().ok());
    let seconds = number.and_then(|number| number.checked_mul(unit));
    seconds.ok_or_else(|| "expected seconds, or a number with s, m, h or d: 90, 5m, 12h".to_owned())
}

/// A number of bytes, in the largest unit of which it is at least one.
pub(crate) fn bytes(bytes: u64) -> String {
    indicatif::HumanBytes(bytes).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_may_have_a_unit() {
        let rows = [("90", 90), ("90s", 90), ("5m", 300), ("12h", 43_200), ("7d", 604_800)];
        for (text, seconds) in rows {
            assert_eq!(parse_seconds(text), Ok(seconds), "{text}");
        }
        for wrong in ["", "m", "5 m", "1.5h", "-1", "5w", "99999999999999999d"] {
            assert!(parse_seconds(wrong).is_err(), "{wrong}");
        }
    }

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
