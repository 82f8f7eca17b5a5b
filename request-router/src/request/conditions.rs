//! `If-Match` and `If-None-Match` (RFC 9110 section 13.1). For writes, the coordinator checks them
//! against the versions that it sees at that moment. This is not a lock: two writers with the same
//! condition may both succeed at two coordinators, and leave siblings. For reads, the router
//! compares them with the response.

use dynamo_core::versions::messages::coordinate::Condition;
use http::HeaderMap;
use http::header::{CONTENT_RANGE, HeaderName, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use service_kit::http::error::{ErrorCode, Problem};

use super::bad_header;
use crate::limits::{ETAG_BYTES_MAX, ETAGS_MAX};

/// The condition of a write. A condition that writes do not support is refused, because the client
/// relies on it.
///
/// # Errors
/// Those of [`parse`], and 400 `bad_header` for a condition on a date or a part of a value.
pub fn on_write(headers: &HeaderMap) -> Result<Option<Condition>, Problem> {
    if headers.contains_key(CONTENT_RANGE) {
        return Err(bad_header(
            "Content-Range",
            "a part of a value cannot be written: send the whole value",
        ));
    }
    if headers.contains_key(IF_UNMODIFIED_SINCE) && !headers.contains_key(IF_MATCH) {
        return Err(bad_header("If-Unmodified-Since", "writes depend on versions: use If-Match"));
    }
    parse(headers)
}

/// The condition of a request.
///
/// Fails with 400 `bad_header` if both headers are given, or if tags are malformed or too many; 412
/// if `If-Match` has only weak tags.
pub fn parse(headers: &HeaderMap) -> Result<Option<Condition>, Problem> {
    match (named(headers, &IF_MATCH)?, named(headers, &IF_NONE_MATCH)?) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => {
            Err(bad_header("If-Match", "does not go together with If-None-Match"))
        }
        (Some(Named::Any), None) => Ok(Some(Condition::Exists)),
        (Some(Named::Tags(tags)), None) => {
            let strong = tags.into_iter().filter(|tag| !tag.is_weak).map(|tag| tag.text);
            let strong: Vec<String> = strong.collect();
            if strong.is_empty() {
                // Without this text the client would suspect another writer.
                let why = "a weak entity tag never matches If-Match; proxies that compress responses make tags weak";
                return Err(Problem::new(ErrorCode::PreconditionFailed, why));
            }
            Ok(Some(Condition::Matches(strong)))
        }
        (None, Some(Named::Any)) => Ok(Some(Condition::Absent)),
        (None, Some(Named::Tags(tags))) => {
            Ok(Some(Condition::MatchesNone(tags.into_iter().map(|tag| tag.text).collect())))
        }
    }
}

/// The result of a condition on a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadVerdict {
    /// Respond as usual.
    Proceed,
    /// The client has this version set already: 304.
    NotModified,
    /// The condition is not met: 412.
    Failed,
}

/// Applies `condition` to a read whose response has the version set `etag`; `None` if there is no
/// value.
pub fn on_read(condition: Option<&Condition>, etag: Option<&str>) -> ReadVerdict {
    let among = |tags: &[String]| etag.is_some_and(|etag| tags.iter().any(|tag| tag == etag));
    let (holds, otherwise) = match condition {
        None => return ReadVerdict::Proceed,
        Some(Condition::Exists) => (etag.is_some(), ReadVerdict::Failed),
        Some(Condition::Matches(tags)) => (among(tags), ReadVerdict::Failed),
        Some(Condition::Absent) => (etag.is_none(), ReadVerdict::NotModified),
        Some(Condition::MatchesNone(tags)) => (!among(tags), ReadVerdict::NotModified),
    };
    if holds { ReadVerdict::Proceed } else { otherwise }
}

/// The versions that a header names.
enum Named {
    /// `*`.
    Any,
    Tags(Vec<Tag>),
}

struct Tag {
    is_weak: bool,
    /// Without quotes.
    text: String,
}

/// The versions that all lines of a header name together; `None` if there is none.
fn named(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Named>, Problem> {
    let refuse = |why: &str| Err(bad_header(name.as_str(), why));
    let mut tags = Vec::new();
    let mut lines = headers.get_all(name).iter().peekable();
    let mut is_first = true;
    while let Some(line) = lines.next() {
        let Ok(text) = line.to_str() else { return refuse("not ASCII") };
        if text.trim() == "*" && is_first && lines.peek().is_none() {
            return Ok(Some(Named::Any));
        }
        is_first = false;
        if let Err(why) = read_list(text.trim(), &mut tags) {
            return refuse(why);
        }
    }
    Ok((!tags.is_empty()).then_some(Named::Tags(tags)))
}

/// Adds the tags of one line.
fn read_list(mut rest: &str, tags: &mut Vec<Tag>) -> Result<(), &'static str> {
    loop {
        let weak = rest.strip_prefix("W/");
        let quoted = weak.unwrap_or(rest).strip_prefix('"');
        let Some((text, after)) = quoted.and_then(|quoted| quoted.split_once('"')) else {
            return Err("expected '*' or quoted entity tags, separated by commas");
        };
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) || text.len() > ETAG_BYTES_MAX {
            return Err("not an entity tag of this server");
        }
        if tags.len() >= ETAGS_MAX {
            return Err("too many entity tags");
        }
        tags.push(Tag { is_weak: weak.is_some(), text: text.to_owned() });
        let after = after.trim_start();
        match after.strip_prefix(',') {
            Some(next) => rest = next.trim_start(),
            None if after.is_empty() => return Ok(()),
            None => return Err("expected a comma between entity tags"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(if_match: Option<&str>, if_none_match: Option<&str>) -> Option<Option<Condition>> {
        let mut headers = HeaderMap::new();
        for (name, text) in [(IF_MATCH, if_match), (IF_NONE_MATCH, if_none_match)] {
            if let Some(text) = text {
                headers.insert(name, text.parse().unwrap());
            }
        }
        parse(&headers).ok()
    }

    #[test]
    fn lists_of_tags() {
        let tags = |list: &[&str]| list.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
        assert_eq!(parsed(None, None), Some(None));
        assert_eq!(parsed(Some("*"), None), Some(Some(Condition::Exists)));
        assert_eq!(parsed(None, Some("*")), Some(Some(Condition::Absent)));
        let cases: [(&str, Option<Vec<String>>); 12] = [
            ("\"a\"", Some(tags(&["a"]))),
            ("\"a\", \"b\" ,\"c\"", Some(tags(&["a", "b", "c"]))),
            ("\"a,b\"", Some(tags(&["a,b"]))),
            ("", None),
            ("a", None),
            ("\"a", None),
            ("a\"", None),
            ("\"a\",", None),
            ("\"a\" \"b\"", None),
            ("*, \"a\"", None),
            ("\"a b\"", None),
            ("w/\"a\"", None),
        ];
        for (text, expected) in cases {
            let matches = expected.clone().map(|tags| Some(Condition::Matches(tags)));
            assert_eq!(parsed(Some(text), None), matches, "{text}");
            let none = expected.map(|tags| Some(Condition::MatchesNone(tags)));
            assert_eq!(parsed(None, Some(text)), none, "{text}");
        }
        let many = vec!["\"a\""; ETAGS_MAX].join(",");
        assert!(parsed(Some(&many), None).is_some());
        assert_eq!(parsed(Some(&format!("{many},\"a\"")), None), None);
        assert_eq!(parsed(Some("\"a\""), Some("\"a\"")), None, "both together");
    }

    fn lines(lines: &[(HeaderName, &str)]) -> HeaderMap {
        let line = |(name, text): &(HeaderName, &str)| (name.clone(), text.parse().unwrap());
        lines.iter().map(line).collect()
    }

    #[test]
    fn weak_tags_match_only_in_if_none_match() {
        let weak = parsed(Some("W/\"a\", \"b\""), None);
        assert_eq!(weak, Some(Some(Condition::Matches(vec!["b".to_owned()]))));
        let refused = parse(&lines(&[(IF_MATCH, "W/\"a\"")])).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::PreconditionFailed);
        let saved = parsed(None, Some("W/\"a\""));
        assert_eq!(saved, Some(Some(Condition::MatchesNone(vec!["a".to_owned()]))));
    }

    #[test]
    fn repeated_lines_are_one_list() {
        let both = parse(&lines(&[(IF_MATCH, "\"a\""), (IF_MATCH, "\"b\", \"c\"")]));
        let all = ["a", "b", "c"].map(str::to_owned).to_vec();
        assert_eq!(both.unwrap(), Some(Condition::Matches(all)));
        for mixed in [["*", "\"a\""], ["\"a\"", "*"], ["*", "*"]] {
            let headers = lines(&mixed.map(|text| (IF_NONE_MATCH, text)));
            assert_eq!(parse(&headers).unwrap_err().code(), ErrorCode::BadHeader, "{mixed:?}");
        }
    }

    #[test]
    fn unsupported_conditions_on_writes_are_refused() {
        let date = (IF_UNMODIFIED_SINCE, "Fri, 18 Dec 2026 15:38:58 GMT");
        for alone in [date.clone(), (CONTENT_RANGE, "bytes 0-3/10")] {
            let headers = lines(&[alone]);
            assert_eq!(on_write(&headers).unwrap_err().code(), ErrorCode::BadHeader);
            assert_eq!(parse(&headers).unwrap(), None, "reads may");
        }
        let headers = lines(&[date, (IF_MATCH, "*")]);
        assert_eq!(on_write(&headers).unwrap(), Some(Condition::Exists));
    }

    #[test]
    fn reads_compare_with_the_answer() {
        use ReadVerdict::{Failed, NotModified, Proceed};
        let list = || vec!["a".to_owned(), "b".to_owned()];
        let cases: [(Condition, Option<&str>, ReadVerdict); 10] = [
            (Condition::Exists, Some("a"), Proceed),
            (Condition::Exists, None, Failed),
            (Condition::Absent, Some("a"), NotModified),
            (Condition::Absent, None, Proceed),
            (Condition::Matches(list()), Some("b"), Proceed),
            (Condition::Matches(list()), Some("c"), Failed),
            (Condition::Matches(list()), None, Failed),
            (Condition::MatchesNone(list()), Some("b"), NotModified),
            (Condition::MatchesNone(list()), Some("c"), Proceed),
            (Condition::MatchesNone(list()), None, Proceed),
        ];
        for (condition, etag, expected) in cases {
            assert_eq!(on_read(Some(&condition), etag), expected, "{condition:?} {etag:?}");
        }
        assert_eq!(on_read(None, None), Proceed);
    }
}
