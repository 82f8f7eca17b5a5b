//! The parameters of a listing of keys.

use std::time::Duration;

use dynamo_core::limits::{KEY_BYTES_MAX, NAMES_LIVING_MAX};
use dynamo_core::params::{BucketProps, Quorum};
use dynamo_core::requests::listing::cursor;
use dynamo_core::requests::listing::range::NameRange;
use dynamo_core::versions::messages::coordinate::ReadOptions;
use http::HeaderMap;
use service_kit::http::error::Problem;

use super::bad_parameter;
use super::params::{quorum, timeout};
use super::query::Query;

/// Parameters of a listing of keys.
pub const LIST_PARAMETERS: [&str; 11] = [
    "prefix",
    "start",
    "end",
    "limit",
    "cursor",
    "reverse",
    "details",
    "values",
    "r",
    "notfound_ok",
    "timeout_ms",
];

/// The parameters of a listing of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListParams {
    /// The names from the cursor on.
    pub range: NameRange,
    /// Most keys of a page.
    pub limit: usize,
    /// True if each key is read for its size, age, expiry and siblings.
    pub details: bool,
    /// True if each key is read for its values.
    pub values: bool,
    /// Holders of each partition that must respond.
    pub r: u8,
    /// True if a page may lack the keys of partitions with fewer responses.
    pub notfound_ok: bool,
    /// Time for one page.
    pub timeout: Duration,
}

impl ListParams {
    /// Reads the parameters for a bucket with `props`.
    ///
    /// # Errors
    /// 400 that names the parameter.
    pub fn read(
        raw: Option<&str>,
        headers: &HeaderMap,
        props: &BucketProps,
    ) -> Result<Self, Problem> {
        let query = Query::parse(raw, &LIST_PARAMETERS)?;
        let [prefix, start] = [name(&query, "prefix")?, name(&query, "start")?];
        let end = name(&query, "end")?;
        if end.is_some_and(<[u8]>::is_empty) {
            return Err(bad_parameter("end", "must not be empty; leave it out to list to the end"));
        }
        let is_on = |name| query.switch(name).map(Option::unwrap_or_default);
        let (reverse, details, values) = (is_on("reverse")?, is_on("details")?, is_on("values")?);
        if details && values {
            return Err(bad_parameter("values", "does not go together with details"));
        }
        let after = match query.bytes("cursor") {
            None | Some(b"") => None,
            Some(token) => Some(
                cursor::decode(token, reverse).map_err(|error| bad_parameter("cursor", error))?,
            ),
        };
        let (prefix, start) = (prefix.unwrap_or_default(), start.unwrap_or_default());
        let whole = NameRange { reverse, ..NameRange::new(prefix, start, end, None) };
        let range = after.map(|last| whole.after(&last)).unwrap_or(whole);
        let limit = query.number("limit", 1..=NAMES_LIVING_MAX as u64)?;
        let r = quorum(&query, "r", props.n)?.unwrap_or(props.r);
        Ok(Self {
            range,
            limit: limit.and_then(|l| usize::try_from(l).ok()).unwrap_or(NAMES_LIVING_MAX),
            details,
            values,
            // Each response that counts is one of a holder, as `pr` demands.
            r: r.resolve(props.n).unwrap_or(props.n).max(props.in_effect().pr),
            notfound_ok: query.switch("notfound_ok")?.unwrap_or(props.notfound_ok),
            timeout: timeout(&query, headers)?,
        })
    }

    /// The options for reads of its keys.
    pub fn read_options(&self) -> ReadOptions {
        let (r, notfound_ok) = (Some(Quorum::Count(self.r)), Some(self.notfound_ok));
        ReadOptions { r, notfound_ok, ..ReadOptions::default() }
    }
}

/// A name or the beginning of one.
fn name<'q>(query: &'q Query<'_>, parameter: &'static str) -> Result<Option<&'q [u8]>, Problem> {
    let given = query.bytes(parameter);
    if given.is_some_and(|name| name.len() > KEY_BYTES_MAX) {
        let why = format!("longer than a key, which has at most {KEY_BYTES_MAX} bytes");
        return Err(bad_parameter(parameter, why));
    }
    Ok(given)
}

#[cfg(test)]
mod tests {
    use service_kit::http::error::ErrorCode;

    use super::*;

    fn read(raw: &str) -> Result<ListParams, Problem> {
        ListParams::read(Some(raw), &HeaderMap::new(), &BucketProps::default())
    }

    #[test]
    fn defaults_are_those_of_the_bucket() {
        let plain = read("cursor=").unwrap();
        assert_eq!(plain.range, NameRange::new(b"", b"", None, None));
        assert_eq!((plain.limit, plain.r, plain.notfound_ok), (1_000, 2, false));
        assert_eq!(plain.timeout, Duration::from_secs(2));
        let props = BucketProps { pr: 3, notfound_ok: true, ..BucketProps::default() };
        let strict = ListParams::read(None, &HeaderMap::new(), &props).unwrap();
        assert_eq!((strict.r, strict.notfound_ok), (3, true));
        let own = read("r=one&notfound_ok=true&limit=7&timeout_ms=9").unwrap();
        assert_eq!((own.r, own.notfound_ok, own.limit), (1, true, 7));
    }

    #[test]
    fn names_are_bytes() {
        let range = read("prefix=%ffa&start=%ffab&end=%ffb+&cursor=Af9hYg").unwrap().range;
        assert_eq!(range, NameRange::new(b"\xffa", b"", Some(b"\xffb"), Some(b"\xffab")));
    }

    #[test]
    fn wrong_values_name_their_parameter() {
        let long = "k".repeat(KEY_BYTES_MAX + 1);
        let rows = [
            ("limit", "0"),
            ("limit", "1001"),
            ("limit", "all"),
            ("cursor", "a"),
            ("cursor", "AmE"),
            ("end", ""),
            ("values", "true&details"),
            ("cursor", "AWE&reverse"),
            ("prefix", &long),
            ("start", &long),
            ("end", &long),
            ("r", "4"),
            ("notfound_ok", "1"),
            ("timeout_ms", "0"),
        ];
        for (name, value) in rows {
            let problem = read(&format!("{name}={value}")).unwrap_err();
            assert_eq!(problem.code(), ErrorCode::BadParameter, "{name}={value}");
            assert!(problem.detail().contains(&format!("'{name}'")), "{name}={value}: {problem}");
        }
    }
}
