//! Human-readable durations, for the command line and HTTP.

/// A text that is no duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected seconds, or a number with s, m, h or d: 90, 5m, 12h")]
pub struct DurationError;

/// The seconds of `90`, `90s`, `5m`, `12h` or `7d`.
pub fn parse_seconds(text: &str) -> Result<u64, DurationError> {
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    let with_unit = units.iter().find_map(|(unit, s)| Some((text.strip_suffix(*unit)?, *s)));
    let (digits, unit) = with_unit.unwrap_or((text, 1));
    let number = digits.parse::<u64>().map_err(|_| DurationError)?;
    number.checked_mul(unit).ok_or(DurationError)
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
        for wrong in ["", "m", "5 m", "5ms", "1.5h", "-1", "5w", "99999999999999999d"] {
            assert_eq!(parse_seconds(wrong), Err(DurationError), "{wrong}");
        }
    }
}
