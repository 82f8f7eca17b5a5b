//! The parameters of one request, validated against the properties of its bucket. A quorum that the
//! bucket cannot have is refused here, before anything is sent. The refusal names the wrong
//! parameter.

use std::time::Duration;

use axum::extract::Request;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{TIMEOUT_MS_DEFAULT, TIMEOUT_MS_MAX};
use dynamo_core::params::{BucketProps, Durability, Quorum, WriteQuorum};
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::context::peek_fastest;
use dynamo_core::versions::messages::coordinate::ReadOptions;
use http::HeaderMap;
use http::Method;
use service_kit::http::error::Problem;

use super::expiry::{GivenExpiry, WriteExpiry};
use super::query::Query;
use super::{bad_parameter, headers};
use crate::limits::ETAG_BYTES_MAX;
use crate::operations::{Get, Write};

/// Parameters of a get or head.
pub const GET_PARAMETERS: [&str; 10] = [
    "r",
    "pr",
    "timeout_ms",
    "notfound_ok",
    "resolve",
    "sibling",
    "explain",
    "watch",
    "context",
    "as_change",
];

pub const PUT_PARAMETERS: [&str; 9] =
    ["w", "pw", "dw", "durability", "timeout_ms", "return_body", "ttl_s", "expiry", "sliding"];

pub const TOUCH_PARAMETERS: [&str; 9] = PUT_PARAMETERS;

pub const CHANGE_PARAMETERS: [&str; 10] = [
    "w",
    "pw",
    "dw",
    "durability",
    "timeout_ms",
    "return_body",
    "ttl_s",
    "sliding",
    "convert",
    "keep_expiry",
];

/// Parameters of a put with a server-chosen key.
pub const POST_PARAMETERS: [&str; 7] =
    ["w", "pw", "dw", "durability", "timeout_ms", "ttl_s", "expiry"];

pub const DELETE_PARAMETERS: [&str; 5] = ["w", "pw", "dw", "durability", "timeout_ms"];

/// The parameters of a get or head.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetParams {
    pub options: ReadOptions,
    /// Time for the whole request.
    pub timeout: Duration,
    /// True if only the latest sibling is returned.
    pub resolve_lww: bool,
    /// Entity tag of the one sibling to return.
    pub sibling: Option<String>,
    /// True if the request waits for versions newer than its context.
    pub watch: bool,
}

impl GetParams {
    /// Reads the parameters for a bucket with `props`.
    ///
    /// # Errors
    /// 400 that names the parameter.
    pub fn read(
        raw: Option<&str>,
        headers: &HeaderMap,
        props: &BucketProps,
    ) -> Result<Self, Problem> {
        let query = Query::parse(raw, &GET_PARAMETERS)?;
        let options = ReadOptions {
            r: quorum(&query, "r", props.n)?,
            pr: quorum(&query, "pr", props.n)?,
            notfound_ok: query.switch("notfound_ok")?,
            explain: query.switch("explain")?.unwrap_or(false),
            as_change: query.switch("as_change")?.unwrap_or(false),
        };
        let params = Self {
            options,
            timeout: timeout(&query, headers)?,
            resolve_lww: resolve(&query)?,
            sibling: sibling(&query)?,
            watch: query.switch("watch")?.unwrap_or(false),
        };
        if params.watch && options.as_change {
            return Err(bad_parameter("as_change", "does not go together with watch"));
        }
        if !params.watch && query.bytes("context").is_some() {
            return Err(bad_parameter("context", "is only allowed with watch"));
        }
        let picks = usize::from(params.resolve_lww)
            + usize::from(params.sibling.is_some())
            + usize::from(options.explain);
        if picks > 1 {
            return Err(bad_parameter("sibling", "give one of sibling, resolve and explain"));
        }
        Ok(params)
    }

    /// The read of `object` with these parameters, for a request that arrived at `started`.
    pub fn get(&self, object: ObjectKey, context: Option<&str>, started: Mono) -> Get {
        Get {
            options: self.options,
            preferred: context.and_then(peek_fastest),
            ..Get::new(object, started.plus(self.timeout))
        }
    }
}

/// The parameters of a put or delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutParams {
    /// Acknowledgements to wait for.
    pub w: Option<WriteQuorum>,
    /// Acknowledgements that must come from primaries.
    pub pw: Option<Quorum>,
    /// Durability of a copy before it is acknowledged.
    pub durability: Option<Durability>,
    /// Time for the whole request.
    pub timeout: Duration,
    /// True if the response carries the resulting versions.
    pub return_body: bool,
    pub expiry: WriteExpiry,
    /// True if a change leaves the expiry alone, whatever the TTL of the bucket.
    pub keep_expiry: bool,
    /// True if a change takes over a plain value.
    pub convert: bool,
}

impl PutParams {
    /// Reads the parameters for a bucket with `props`. The method knows the parameters `known`.
    ///
    /// # Errors
    /// 400 that names the parameter.
    pub fn read(
        raw: Option<&str>,
        headers: &HeaderMap,
        props: &BucketProps,
        known: &[&'static str],
    ) -> Result<Self, Problem> {
        let query = Query::parse(raw, known)?;
        let mut expiry = given_expiry(&query, 1)?.for_value(props)?;
        let keep_expiry = query.switch("keep_expiry")?.unwrap_or(false);
        if keep_expiry && query.bytes("ttl_s").is_some() {
            return Err(bad_parameter("keep_expiry", "cannot be combined with ttl_s"));
        }
        if keep_expiry {
            expiry.ttl_s = 0;
        }
        Ok(Self { keep_expiry, ..Self::of(&query, headers, props, expiry)? })
    }

    /// Reads the parameters of a touch, in a cluster at this `version`.
    ///
    /// # Errors
    /// 400 that names the parameter.
    pub fn read_touch(
        raw: Option<&str>,
        headers: &HeaderMap,
        props: &BucketProps,
        version: ClusterVersion,
    ) -> Result<Self, Problem> {
        let query = Query::parse(raw, &TOUCH_PARAMETERS)?;
        Self::of(&query, headers, props, given_expiry(&query, 0)?.for_touch(props, version)?)
    }

    fn of(
        query: &Query<'_>,
        headers: &HeaderMap,
        props: &BucketProps,
        expiry: WriteExpiry,
    ) -> Result<Self, Problem> {
        Ok(Self {
            w: write_quorum(query, props.n)?,
            pw: quorum(query, "pw", props.n)?,
            durability: durability(query)?,
            timeout: timeout(query, headers)?,
            return_body: query.switch("return_body")?.unwrap_or(false),
            expiry,
            keep_expiry: false,
            convert: query.switch("convert")?.unwrap_or(false),
        })
    }

    /// The write of `object` with these parameters, for a request that arrived at `started`.
    pub fn write(&self, object: ObjectKey, started: Mono) -> Write {
        let Self { w, pw, durability, return_body, .. } = *self;
        let session = self.expiry.hints();
        let write = Write::new(object, started.plus(self.timeout));
        Write { w, pw, durability, return_body, session, ..write }
    }
}

/// The parameters about the expiry. `ttl_s` must be at least `least`.
fn given_expiry<'q>(query: &'q Query<'_>, least: u64) -> Result<GivenExpiry<'q>, Problem> {
    let seconds = query.text("ttl_s")?.map(|text| super::ttl::of_write(text, least));
    Ok(GivenExpiry {
        ttl_s: seconds.transpose().map_err(|expected| bad_parameter("ttl_s", expected))?,
        exact: query.text("expiry")?,
        is_sliding: query.switch("sliding")?.unwrap_or(false),
    })
}

/// The parameter `w`, for a bucket with `n` replicas.
pub(crate) fn write_quorum(query: &Query<'_>, n: u8) -> Result<Option<WriteQuorum>, Problem> {
    let w = query.parsed("w")?;
    if let Some(WriteQuorum::Of(count)) = w {
        count.resolve(n).map_err(|error| bad_parameter("w", error))?;
    }
    Ok(w)
}

pub(crate) fn quorum(
    query: &Query<'_>,
    name: &'static str,
    n: u8,
) -> Result<Option<Quorum>, Problem> {
    let given: Option<Quorum> = query.parsed(name)?;
    if let Some(quorum) = given {
        quorum.resolve(n).map_err(|error| bad_parameter(name, error))?;
    }
    Ok(given)
}

/// `dw` is the short name of `durability`.
fn durability(query: &Query<'_>) -> Result<Option<Durability>, Problem> {
    match (query.parsed("durability")?, query.parsed("dw")?) {
        (Some(_), Some(_)) => Err(bad_parameter("dw", "is another name of durability; give one")),
        (long, short) => Ok(long.or(short)),
    }
}

pub(crate) fn timeout(query: &Query<'_>, headers: &HeaderMap) -> Result<Duration, Problem> {
    let asked = query.number("timeout_ms", 1..=TIMEOUT_MS_MAX)?;
    let header = headers::timeout_ms(headers)?;
    if let (Some(asked), Some(header)) = (asked, header)
        && asked != header
    {
        return Err(bad_parameter("timeout_ms", "differs from the X-Atoll-Timeout-Ms header"));
    }
    Ok(Duration::from_millis(asked.or(header).unwrap_or(TIMEOUT_MS_DEFAULT)))
}

fn resolve(query: &Query<'_>) -> Result<bool, Problem> {
    match query.bytes("resolve") {
        None => Ok(false),
        Some(b"lww") => Ok(true),
        Some(_) => Err(bad_parameter("resolve", "expected lww")),
    }
}

/// The tag may come with its quotes, as it stands in the `ETag` header, or without.
fn sibling(query: &Query<'_>) -> Result<Option<String>, Problem> {
    let Some(text) = query.text("sibling")? else { return Ok(None) };
    let tag = text.strip_prefix('"').and_then(|t| t.strip_suffix('"')).unwrap_or(text);
    let plain = tag.bytes().all(|b| b.is_ascii_graphic() && b != b'"');
    if plain && (1..=ETAG_BYTES_MAX).contains(&tag.len()) {
        return Ok(Some(tag.to_owned()));
    }
    Err(bad_parameter("sibling", "expected the entity tag of a sibling"))
}

/// True if [`GetParams::read`] takes `request` for a watch.
pub fn is_watch(request: &Request) -> bool {
    let query = request.uri().query().filter(|query| query.contains("watch"));
    let asks = |query| Query::parse(Some(query), &GET_PARAMETERS)?.switch("watch");
    matches!(*request.method(), Method::GET | Method::HEAD)
        && query.is_some_and(|query| asks(query) == Ok(Some(true)))
}

#[cfg(test)]
mod tests {
    use service_kit::http::error::ErrorCode;

    use super::*;

    fn get(raw: &str) -> Result<GetParams, Problem> {
        GetParams::read(Some(raw), &HeaderMap::new(), &BucketProps::default())
    }

    fn put(raw: &str) -> Result<PutParams, Problem> {
        let headers = HeaderMap::new();
        PutParams::read(Some(raw), &headers, &BucketProps::default(), &PUT_PARAMETERS)
    }

    #[test]
    fn wrong_values_name_their_parameter() {
        let counts =
            ["0", "-1", "4", "256", "1.5", "", "0x1", "1e0", "+1", "%201", "QUORUM", "half"];
        for value in counts.iter().copied().chain(["%D9%A1", &"9".repeat(31), "%ff"]) {
            for name in ["r", "pr"] {
                refused(get(&format!("{name}={value}")), name, value);
            }
            for name in ["w", "pw"] {
                refused(put(&format!("{name}={value}")), name, value);
            }
        }
        refused(get("r=any"), "r", "any");
        refused(put("pw=any"), "pw", "any");
        for value in ["0", "-1", "1000000000", "60001", "NaN", "", "1e3", "01"] {
            refused(get(&format!("timeout_ms={value}")), "timeout_ms", value);
            refused(put(&format!("timeout_ms={value}")), "timeout_ms", value);
        }
        refused(get("resolve=first"), "resolve", "first");
        refused(get("sibling="), "sibling", "");
        refused(get("sibling=a%22b"), "sibling", "a\"b");
        refused(get("explain=1"), "explain", "1");
        refused(get("context=abc"), "context", "abc");
        refused(get("explain&resolve=lww"), "sibling", "two");
        refused(put("dw=2"), "dw", "2");
        refused(put("dw=fsync&durability=fsync"), "dw", "both");
        refused(put("ttl_s=0"), "ttl_s", "0");
        refused(put("return_body=yes"), "return_body", "yes");
    }

    fn refused<T: std::fmt::Debug>(got: Result<T, Problem>, name: &str, value: &str) {
        let problem = got.unwrap_err();
        assert_eq!(problem.code(), ErrorCode::BadParameter, "{name}={value}");
        assert!(problem.detail().contains(&format!("'{name}'")), "{name}={value}: {problem}");
    }

    #[test]
    fn words_and_numbers() {
        for word in ["1", "2", "3", "one", "quorum", "all"] {
            assert!(get(&format!("r={word}&pr={word}")).is_ok(), "{word}");
            assert!(put(&format!("w={word}&pw={word}")).is_ok(), "{word}");
        }
        assert_eq!(put("w=any").unwrap().w, Some(WriteQuorum::Any));
        let all = get("r=all&notfound_ok&timeout_ms=60000&sibling=%22abc%22").unwrap();
        assert_eq!(all.sibling.as_deref(), Some("abc"));
        assert_eq!(all.options.notfound_ok, Some(true));
        let put = put("durability=buffered&return_body=true&ttl_s=1m").unwrap();
        assert_eq!(put.durability, Some(Durability::Buffered));
        assert_eq!((put.return_body, put.expiry.ttl_s), (true, 60));
        assert_eq!(put.timeout, Duration::from_millis(TIMEOUT_MS_DEFAULT));
    }

    #[test]
    fn parameters_of_other_methods_are_unknown() {
        let no_headers = HeaderMap::new();
        let props = BucketProps::default();
        for raw in ["w=1", "ttl_s=1", "return_body", "n=3", "prefix=a"] {
            assert_eq!(get(raw).unwrap_err().code(), ErrorCode::UnknownParameter, "{raw}");
        }
        for raw in ["r=1", "explain", "resolve=lww", "sibling=a", "notfound_ok"] {
            assert_eq!(put(raw).unwrap_err().code(), ErrorCode::UnknownParameter, "{raw}");
        }
        for raw in ["ttl_s=1", "return_body", "r=1"] {
            let got = PutParams::read(Some(raw), &no_headers, &props, &DELETE_PARAMETERS);
            assert_eq!(got.unwrap_err().code(), ErrorCode::UnknownParameter, "{raw}");
        }
    }

    #[test]
    fn two_timeouts_must_agree() {
        let mut headers = HeaderMap::new();
        headers.insert("x-atoll-timeout-ms", "500".parse().unwrap());
        let props = BucketProps::default();
        let read = |raw| GetParams::read(raw, &headers, &props).map(|p| p.timeout.as_millis());
        assert_eq!(read(None), Ok(500));
        assert_eq!(read(Some("timeout_ms=500")), Ok(500));
        assert_eq!(read(Some("timeout_ms=501")).unwrap_err().code(), ErrorCode::BadParameter);
    }
}
