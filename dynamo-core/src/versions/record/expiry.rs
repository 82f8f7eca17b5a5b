//! The expiry of a value that a put writes.

use std::time::Duration;

use crate::time::WallMs;

/// The expiry of a value that is written at `now`; `None` if it never expires. It is the first of
/// these that is set: `asked`, the expiry that the request asks for; `ttl_s`, the time to live of
/// its bucket (0 for none); `kept`, the expiry of the versions that the client has read.
pub fn expiry_of_put(
    asked: Option<WallMs>,
    ttl_s: u64,
    kept: Option<WallMs>,
    now: WallMs,
) -> Option<WallMs> {
    let of_bucket = (ttl_s > 0).then(|| now.plus(Duration::from_secs(ttl_s)));
    asked.or(of_bucket).or(kept)
}

/// The expiry that a sender asks a coordinator for; the arguments are those of [`expiry_of_put`]. A
/// coordinator of the first release skips `kept`, so the sender asks for it wherever it applies.
pub fn expiry_to_ask(asked: Option<WallMs>, ttl_s: u64, kept: Option<WallMs>) -> Option<WallMs> {
    asked.or(kept.filter(|_| ttl_s == 0))
}

/// The expiry that a value keeps if it replaces versions with these expiries: the latest. `None` if
/// one of them never expires, or if there are none.
pub fn latest_expiry(versions: impl IntoIterator<Item = Option<WallMs>>) -> Option<WallMs> {
    let mut latest = None;
    for expires_at in versions {
        latest = latest.max(Some(expires_at?));
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_comes_before_bucket_and_bucket_before_read_versions() {
        let (asked, kept, now) = (Some(WallMs(7)), Some(WallMs(9)), WallMs(1_000));
        let cases = [
            (asked, 60, kept, asked),
            (None, 60, kept, Some(WallMs(61_000))),
            (None, 0, kept, kept),
            (None, 0, None, None),
        ];
        for (asked, ttl_s, kept, expected) in cases {
            assert_eq!(expiry_of_put(asked, ttl_s, kept, now), expected);
            let sent = expiry_to_ask(asked, ttl_s, kept);
            assert_eq!(expiry_of_put(sent, ttl_s, None, now), expected, "if `kept` is skipped");
        }
    }

    #[test]
    fn merged_value_lives_as_long_as_the_longest_version() {
        let (early, late) = (Some(WallMs(1)), Some(WallMs(2)));
        let cases: [(&[Option<WallMs>], Option<WallMs>); 5] = [
            (&[], None),
            (&[early], early),
            (&[late, early], late),
            (&[late, None], None),
            (&[None, late], None),
        ];
        for (versions, expected) in cases {
            assert_eq!(latest_expiry(versions.iter().copied()), expected, "{versions:?}");
        }
    }
}
