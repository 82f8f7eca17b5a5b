//! `POST /v1/names/page`: one storage node's part of a listing. Keys are in byte order and include
//! tombstones, so that stale copies on other nodes are detected.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::range::listing_order;
use crate::key::Bucket;
use crate::limits::{KEY_BYTES_MAX, NAMES_EXAMINED_MAX, NAMES_LIVING_MAX};
use crate::ring::{PartitionSet, RingVersion};
use crate::time::WallMs;
use crate::wire::frame::{FrameError, decode_frame, encode_frame};
use crate::wire::key_text;

/// `POST` of a [`NamesRequest`]; returns a frame ([`NamesPage::encode`]). A node that is still
/// building its index refuses with 503 `not_ready`, or says that it holds nothing.
pub const NAMES_PAGE_PATH: &str = "/v1/names/page";

/// Asks for the first names of a bucket from `from` on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamesRequest {
    pub bucket: Bucket,
    /// The least name; empty for the beginning. One byte longer than a key may be, as the least name
    /// after a key is that key with a zero byte.
    #[serde(with = "key_text")]
    pub from: Bytes,
    /// The least name that no longer belongs to the range; absent for the end of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Bound>,
    /// Most live keys to return, 1 to [`NAMES_LIVING_MAX`].
    pub living: usize,
    /// True for the last names, the greatest first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reverse: bool,
}

/// The end of a range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Bound(#[serde(with = "key_text")] pub Bytes);

impl NamesRequest {
    /// True if every part is within its limit.
    pub fn is_within_limits(&self) -> bool {
        let fits = |name: &Bytes| name.len() <= KEY_BYTES_MAX + 1;
        fits(&self.from)
            && self.to.as_ref().is_none_or(|to| fits(&to.0))
            && (1..=NAMES_LIVING_MAX).contains(&self.living)
    }

    /// True if the page for this request says anything about `name`. `end` is its [`NamesPage::end`].
    pub fn spans(&self, name: &[u8], end: Option<&[u8]>) -> bool {
        let is_reached = |end| if self.reverse { name >= end } else { name <= end };
        name >= &self.from[..]
            && self.to.as_ref().is_none_or(|to| name < to.0.as_ref())
            && end.is_none_or(is_reached)
    }
}

/// One name of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Name {
    pub key: Bytes,
    /// True if it has a value that has not expired; false if it is deleted.
    pub living: bool,
}

/// One node's page of names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamesPage {
    /// The ring that the node works with.
    pub ring: RingVersion,
    /// The partitions of which it has every record of the bucket, as far as the page [spans](NamesRequest::spans).
    pub held: PartitionSet,
    /// The names in the requested order, each once.
    pub names: Vec<Name>,
    /// The last name that the node looked at; `None` if it reached the end of the range. It need
    /// not be one of `names`.
    pub end: Option<Bytes>,
    /// True if the node doubts its clock, and has taken no value for expired ([`expiry_time`]).
    pub doubts_clock: bool,
}

/// The time by which a node judges the expiries of a page. One that
/// [doubts its clock](crate::requests::expiry_guard) leaves that to other nodes, or to a read of the key.
pub fn expiry_time(doubts_clock: bool, now: WallMs) -> WallMs {
    if doubts_clock { WallMs(0) } else { now }
}

/// The header of a page.
#[derive(Serialize, Deserialize)]
struct Header {
    ring: RingVersion,
    held: PartitionSet,
    /// Length of each key; negative if it is deleted.
    keys: Vec<i32>,
    /// Length of the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    end: Option<usize>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    doubts_clock: bool,
}

impl NamesPage {
    /// The page as a frame.
    pub fn encode(&self) -> Result<Bytes, FrameError> {
        let length = |name: &Name| {
            let length = i32::try_from(name.key.len()).map_err(|_| FrameError::Body)?;
            Ok(if name.living { length } else { -length })
        };
        let header = Header {
            ring: self.ring,
            held: self.held.clone(),
            keys: self.names.iter().map(length).collect::<Result<_, FrameError>>()?,
            end: self.end.as_ref().map(Bytes::len),
            doubts_clock: self.doubts_clock,
        };
        let parts = self.names.iter().map(|name| &name.key).chain(&self.end);
        encode_frame(&header, parts)
    }

    /// Reads a page, and checks its limits and its order.
    pub fn decode(message: Bytes, reverse: bool) -> Result<Self, FrameError> {
        let (Header { ring, held, keys, end, doubts_clock }, mut parts) =
            decode_frame::<Header>(message)?;
        if keys.len() > NAMES_EXAMINED_MAX {
            return Err(FrameError::Body);
        }
        let mut names: Vec<Name> = Vec::with_capacity(keys.len());
        for length in keys {
            let bytes = usize::try_from(length.unsigned_abs()).map_err(|_| FrameError::Body)?;
            let key = parts.take(bytes)?;
            let is_next =
                names.last().is_none_or(|last| listing_order(reverse, &last.key, &key).is_lt());
            if !is_next || !(1..=KEY_BYTES_MAX).contains(&bytes) {
                return Err(FrameError::Body);
            }
            names.push(Name { key, living: length > 0 });
        }
        let end = end.map(|length| parts.take(length)).transpose()?;
        parts.finish()?;
        let is_name = |end: &Bytes| (1..=KEY_BYTES_MAX).contains(&end.len());
        let is_last = |end: &Bytes| {
            names.last().is_none_or(|last| listing_order(reverse, &last.key, end).is_le())
        };
        if end.as_ref().is_some_and(|end| !is_name(end) || !is_last(end)) {
            return Err(FrameError::Body);
        }
        Ok(Self { ring, held, names, end, doubts_clock })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::PartitionId;
    use crate::ring::Partitions;

    fn name(key: &str, living: bool) -> Name {
        Name { key: Bytes::copy_from_slice(key.as_bytes()), living }
    }

    fn page() -> NamesPage {
        let mut held = PartitionSet::empty(Partitions::new(8).unwrap());
        held.insert(PartitionId(1));
        NamesPage {
            ring: RingVersion { number: 7, hash: 0xab },
            held,
            names: vec![name("a", true), name("ab", false)],
            end: Some(Bytes::from("b")),
            doubts_clock: false,
        }
    }

    #[test]
    fn the_question_keeps_its_form() {
        let request = NamesRequest {
            bucket: "photos".parse().unwrap(),
            from: Bytes::from("2026/\0"),
            to: Some(Bound(Bytes::from("20260"))),
            living: 532,
            reverse: false,
        };
        let form = r#"{"bucket":"photos","from":"2026%2F%00","to":"20260","living":532}"#;
        assert_eq!(serde_json::to_string(&request).unwrap(), form);
        assert_eq!(serde_json::from_str::<NamesRequest>(form).unwrap(), request);
        let whole = r#"{"bucket":"photos","from":"","living":1}"#;
        assert_eq!(serde_json::from_str::<NamesRequest>(whole).unwrap().to, None);
        for living in [0, NAMES_LIVING_MAX + 1] {
            assert!(!NamesRequest { living, ..request.clone() }.is_within_limits());
        }
        let long = Bytes::from(vec![0; KEY_BYTES_MAX + 2]);
        assert!(!NamesRequest { from: long, ..request.clone() }.is_within_limits());
        assert!(request.is_within_limits());
    }

    #[test]
    fn the_answer_keeps_its_form() {
        let header = r#"{"ring":"7-00000000000000ab","held":"v1:8:2","keys":[1,-2],"end":1}"#;
        let length = u32::try_from(header.len()).unwrap().to_be_bytes();
        let frame = [b"ATF1", &length[..], header.as_bytes(), b"aabb"].concat();
        assert_eq!(page().encode().unwrap(), frame);
        assert_eq!(NamesPage::decode(frame.into(), false).unwrap(), page());
        let doubted = NamesPage { doubts_clock: true, ..page() }.encode().unwrap();
        assert!(doubted.ends_with(br#""end":1,"doubts_clock":true}aabb"#));
    }

    #[test]
    fn a_page_spans_the_names_from_its_beginning_to_its_end() {
        let spanned = |reverse, end: Option<&str>| {
            let to = Some(Bound("e".into()));
            let bucket = "b".parse().unwrap();
            let request = NamesRequest { bucket, from: "b".into(), to, living: 1, reverse };
            let spans = |name: &&str| request.spans(name.as_bytes(), end.map(str::as_bytes));
            ["a", "b", "c", "d", "e"].into_iter().filter(spans).collect::<String>()
        };
        assert_eq!(spanned(false, None), "bcd");
        assert_eq!(spanned(false, Some("c")), "bc");
        assert_eq!(spanned(true, Some("c")), "cd");
    }

    #[test]
    fn pages_out_of_order_or_without_names_are_refused() {
        let spoil: [fn(&mut NamesPage); 6] = [
            |page| page.names.reverse(),
            |page| page.names[1].key = Bytes::from("a"),
            |page| page.names[0].key = Bytes::new(),
            |page| page.names[1].key = Bytes::from(vec![b'a'; KEY_BYTES_MAX + 1]),
            |page| page.end = Some(Bytes::from("aa")),
            |page| page.end = Some(Bytes::from(vec![b'b'; KEY_BYTES_MAX + 1])),
        ];
        for (row, spoil) in spoil.iter().enumerate() {
            let mut page = page();
            spoil(&mut page);
            assert!(NamesPage::decode(page.encode().unwrap(), false).is_err(), "row {row}");
        }
    }
}
