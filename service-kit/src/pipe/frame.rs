//! The form of the frames, version 1.
//!
//! ```text
//! length of the rest u32 │ kind u8 │ id of the request u32 │ …
//! request (1)            │ method u8 │ target, length u16 │ headers │ body
//! answer (2)             │ status u16 │ 1 if it is whole, else 0 │ headers │ first part of the body
//! more of an answer (3)  │ 1 if it is the last part, else 0 │ part of the body
//! given up (4)           │
//! no more requests (5)   │
//! headers                │ count u8 │ (name u8 │ value, length u16)*
//! ```
//! Integers are big-endian. A name is a place in [`NAMES`], or 0 with length u8 and the name.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::header::{
    ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HOST, IF_MATCH, IF_NONE_MATCH, RETRY_AFTER,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};

use crate::limits::{PIPE_BODY_BYTES_MAX, PIPE_FRAME_BYTES_MAX};

/// Methods by place. Requests with other methods use no pipe.
pub(super) const METHODS: [Method; 5] =
    [Method::GET, Method::PUT, Method::POST, Method::DELETE, Method::HEAD];

/// Headers that frames name by their place, from 1. New ones need a new version of the protocol.
static NAMES: [HeaderName; 20] = [
    ACCEPT,
    CONTENT_LENGTH,
    CONTENT_TYPE,
    HOST,
    IF_MATCH,
    IF_NONE_MATCH,
    RETRY_AFTER,
    HeaderName::from_static("traceparent"),
    HeaderName::from_static("x-atoll-auth"),
    HeaderName::from_static("x-atoll-background"),
    HeaderName::from_static("x-atoll-deadline-ms"),
    HeaderName::from_static("x-atoll-durability"),
    HeaderName::from_static("x-atoll-receiver"),
    HeaderName::from_static("x-atoll-repeated"),
    HeaderName::from_static("x-atoll-ring"),
    HeaderName::from_static("x-atoll-sender"),
    HeaderName::from_static("x-atoll-sent"),
    HeaderName::from_static("x-atoll-time"),
    HeaderName::from_static("x-request-id"),
    HeaderName::from_static("idempotency-key"),
];

/// Bytes of length, kind and id.
const START: usize = 9;

/// Room for the head of a request before its buffer has to grow.
const HEAD_BYTES_USUAL: usize = 448;

#[derive(Debug)]
pub(super) enum Frame {
    Request {
        id: u32,
        request: Request<Bytes>,
    },
    Answer {
        id: u32,
        answer: Response<Bytes>,
        is_whole: bool,
    },
    More {
        id: u32,
        part: Bytes,
        is_last: bool,
    },
    /// Nobody waits for the response any more, or the rest of it will not come.
    Dropped {
        id: u32,
    },
    /// The server is draining: it finishes the requests it has, and accepts no more.
    Closing,
}

/// Bytes that are no frame. The connection cannot be used after them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a frame: {0}")]
pub(super) struct FrameError(&'static str);

/// True if a frame has room for the head of this message.
pub(super) fn fits(headers: &HeaderMap) -> bool {
    let is_short = |value: &HeaderValue| value.len() <= usize::from(u16::MAX);
    headers.len() <= usize::from(u8::MAX) && headers.values().all(is_short)
}

/// Adds a frame to `out`. The message must fit ([`fits`]).
pub(super) fn encode(frame: &Frame, out: &mut BytesMut) {
    let start = out.len();
    out.put_u32(0);
    match frame {
        Frame::Request { id, request } => {
            put_request_head(*id, request, out);
            out.put_slice(request.body());
        }
        Frame::Answer { id, answer, is_whole } => {
            out.put_u8(2);
            out.put_u32(*id);
            out.put_u16(answer.status().as_u16());
            out.put_u8(u8::from(*is_whole));
            put_headers(answer.headers(), out);
            out.put_slice(answer.body());
        }
        Frame::More { id, part, is_last } => {
            out.put_u8(3);
            out.put_u32(*id);
            out.put_u8(u8::from(*is_last));
            out.put_slice(part);
        }
        Frame::Dropped { id } => {
            out.put_u8(4);
            out.put_u32(*id);
        }
        Frame::Closing => {
            out.put_u8(5);
            out.put_u32(0);
        }
    }
    put_length(start, 0, out);
}

/// The frame of a request without its body, which has `body_bytes`. The request must fit ([`fits`]).
pub(super) fn request_head<B>(id: u32, request: &Request<B>, body_bytes: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(HEAD_BYTES_USUAL);
    out.put_u32(0);
    put_request_head(id, request, &mut out);
    put_length(0, body_bytes, &mut out);
    out
}

fn put_request_head<B>(id: u32, request: &Request<B>, out: &mut BytesMut) {
    out.put_u8(1);
    out.put_u32(id);
    let method = METHODS.iter().position(|method| method == request.method());
    out.put_u8(number(method.unwrap_or(METHODS.len())));
    let target = request.uri().path_and_query().map_or("/", |target| target.as_str());
    put_value(target.as_bytes(), out);
    put_headers(request.headers(), out);
}

/// Fills in the length of the frame that begins at `start`, and ends `more` bytes after `out`.
fn put_length(start: usize, more: usize, out: &mut BytesMut) {
    let length = u32::try_from(out.len() + more - start - 4).unwrap_or(u32::MAX);
    if let Some(place) = out.get_mut(start..start + 4) {
        place.copy_from_slice(&length.to_be_bytes());
    }
}

/// Takes the next frame off `input`; `None` if it has not arrived as a whole.
pub(super) fn decode(
    input: &mut BytesMut,
    last: &mut LastHeaders,
) -> Result<Option<Frame>, FrameError> {
    let Some(length) = input.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize + 4;
    if !(START..=PIPE_FRAME_BYTES_MAX).contains(&length) {
        return Err(FrameError("its length"));
    }
    if input.len() < length {
        input.reserve(length - input.len());
        return Ok(None);
    }
    let frame = read(Input(input.get(4..length).unwrap_or_default()), last);
    input.advance(length);
    frame.map(Some)
}

fn read(mut input: Input<'_>, last: &mut LastHeaders) -> Result<Frame, FrameError> {
    let (kind, id) = (input.u8()?, input.u32()?);
    Ok(match kind {
        1 => {
            let method = METHODS.get(usize::from(input.u8()?)).cloned();
            let uri = last.target(input.value()?)?;
            let headers = last.read(&mut input)?;
            let mut request = Request::new(input.rest());
            *request.method_mut() = method.ok_or(FrameError("a method"))?;
            (*request.uri_mut(), *request.headers_mut()) = (uri, headers);
            Frame::Request { id, request }
        }
        2 => {
            let status = StatusCode::from_u16(input.u16()?).map_err(|_| FrameError("a status"))?;
            let is_whole = input.flag()?;
            let headers = last.read(&mut input)?;
            let mut answer = Response::new(input.rest());
            (*answer.status_mut(), *answer.headers_mut()) = (status, headers);
            Frame::Answer { id, answer, is_whole }
        }
        3 => Frame::More { id, is_last: input.flag()?, part: input.rest() },
        4 => Frame::Dropped { id },
        5 => Frame::Closing,
        _ => return Err(FrameError("its kind")),
    })
}

fn put_headers(headers: &HeaderMap, out: &mut BytesMut) {
    out.put_u8(number(headers.len()));
    for (name, value) in headers {
        match NAMES.iter().position(|known| known == name) {
            Some(place) => out.extend_from_slice(&[number(place + 1)]),
            None => {
                out.put_u8(0);
                out.put_u8(number(name.as_str().len()));
                out.put_slice(name.as_str().as_bytes());
            }
        }
        put_value(value.as_bytes(), out);
    }
}

fn put_value(value: &[u8], out: &mut BytesMut) {
    out.extend_from_slice(&u16::try_from(value.len()).unwrap_or(u16::MAX).to_be_bytes());
    out.extend_from_slice(value);
}

fn number(value: usize) -> u8 {
    u8::try_from(value).unwrap_or(u8::MAX)
}

/// The rest of a frame.
#[derive(Clone, Copy)]
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], FrameError> {
        self.0.split_off(..count).ok_or(FrameError("its end"))
    }

    fn u8(&mut self) -> Result<u8, FrameError> {
        self.0.try_get_u8().map_err(|_| FrameError("its end"))
    }

    fn u16(&mut self) -> Result<u16, FrameError> {
        self.0.try_get_u16().map_err(|_| FrameError("its end"))
    }

    fn u32(&mut self) -> Result<u32, FrameError> {
        self.0.try_get_u32().map_err(|_| FrameError("its end"))
    }

    fn flag(&mut self) -> Result<bool, FrameError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(FrameError("a flag")),
        }
    }

    fn value(&mut self) -> Result<&'a [u8], FrameError> {
        let length = self.u16()?;
        self.take(usize::from(length))
    }

    /// A copy, because a part of the buffer that somebody keeps would keep all of it.
    fn rest(self) -> Bytes {
        Bytes::copy_from_slice(self.0)
    }

    /// The name of the next header.
    fn name(&mut self) -> Result<Name<'a>, FrameError> {
        match self.u8()? {
            0 => {
                let length = self.u8()?;
                self.take(usize::from(length)).map(Name::Written)
            }
            place => {
                NAMES.get(usize::from(place) - 1).map(Name::Known).ok_or(FrameError("a header"))
            }
        }
    }
}

/// The name of a header in a frame.
enum Name<'a> {
    Known(&'static HeaderName),
    Written(&'a [u8]),
}

impl Name<'_> {
    fn is(&self, other: &HeaderName) -> bool {
        match self {
            Self::Known(name) => *name == other,
            Self::Written(name) => *name == other.as_str().as_bytes(),
        }
    }

    fn parse(&self) -> Result<HeaderName, FrameError> {
        match self {
            Self::Known(name) => Ok((*name).clone()),
            Self::Written(name) => {
                HeaderName::from_lowercase(name).map_err(|_| FrameError("a header"))
            }
        }
    }
}

/// The target and the headers of the last frame of a connection. The next one mostly has the same,
/// apart from its deadline and signature, and a copy costs less than parsing them again.
#[derive(Debug, Default)]
pub(super) struct LastHeaders {
    uri: Uri,
    headers: HeaderMap,
}

impl LastHeaders {
    fn target(&mut self, target: &[u8]) -> Result<Uri, FrameError> {
        let last = self.uri.path_and_query().filter(|_| self.uri.authority().is_none());
        if last.is_none_or(|last| last.as_str().as_bytes() != target) {
            self.uri = Uri::try_from(target).map_err(|_| FrameError("a target"))?;
        }
        Ok(self.uri.clone())
    }

    fn read(&mut self, input: &mut Input<'_>) -> Result<HeaderMap, FrameError> {
        let count = usize::from(input.u8()?);
        let first = *input;
        if count != self.headers.len() || !self.update(input)? {
            *input = first;
            self.headers.clear();
            for _ in 0..count {
                self.headers.append(input.name()?.parse()?, header_value(input.value()?)?);
            }
        }
        Ok(self.headers.clone())
    }

    /// Takes over the values that differ. False if the names do.
    fn update(&mut self, input: &mut Input<'_>) -> Result<bool, FrameError> {
        for (name, value) in &mut self.headers {
            if !input.name()?.is(name) {
                return Ok(false);
            }
            let new = input.value()?;
            if new != value.as_bytes() {
                *value = header_value(new)?;
            }
        }
        Ok(true)
    }
}

fn header_value(value: &[u8]) -> Result<HeaderValue, FrameError> {
    HeaderValue::from_bytes(value).map_err(|_| FrameError("a header"))
}

const _: () = assert!(PIPE_BODY_BYTES_MAX < PIPE_FRAME_BYTES_MAX);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample() -> [Frame; 5] {
        let mut request = Request::post("/v1/replica/batch?x=1").body(Bytes::from("ask")).unwrap();
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        request.headers_mut().insert("x-new", HeaderValue::from_static("1"));
        let answer = Response::builder().status(503).header(RETRY_AFTER, "2");
        [
            Frame::Request { id: 7, request },
            Frame::Answer { id: 7, answer: answer.body("half".into()).unwrap(), is_whole: false },
            Frame::More { id: 7, part: "rest".into(), is_last: true },
            Frame::Dropped { id: 0x0102_0304 },
            Frame::Closing,
        ]
    }

    fn decode(input: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
        super::decode(input, &mut LastHeaders::default())
    }

    fn encoded(frame: &Frame) -> BytesMut {
        let mut out = BytesMut::new();
        encode(frame, &mut out);
        out
    }

    /// Hosts of two releases talk to each other: a change needs another name in the opening.
    #[test]
    fn frames_have_their_golden_form() {
        let golden: [&[u8]; 5] = [
            b"\0\0\0\x38\x01\0\0\0\x07\x02\0\x15/v1/replica/batch?x=1\x02\x03\0\x0atext/plain\0\x05x-new\0\x011ask",
            b"\0\0\0\x11\x02\0\0\0\x07\x01\xf7\0\x01\x07\0\x012half",
            b"\0\0\0\x0a\x03\0\0\0\x07\x01rest",
            b"\0\0\0\x05\x04\x01\x02\x03\x04",
            b"\0\0\0\x05\x05\0\0\0\0",
        ];
        for (frame, golden) in sample().iter().zip(golden) {
            assert_eq!(encoded(frame), golden, "{frame:?}");
            let read = decode(&mut BytesMut::from(golden)).unwrap().unwrap();
            assert_eq!(format!("{read:?}"), format!("{frame:?}"));
        }
        let names: Vec<&str> = NAMES.iter().map(HeaderName::as_str).collect();
        assert_eq!(crc32c::crc32c(names.join(" ").as_bytes()), 1_451_234_085, "{names:?}");
    }

    #[test]
    fn a_frame_is_read_once_it_is_there() {
        for frame in sample() {
            let whole = encoded(&frame);
            for end in 0..whole.len() {
                let mut input = BytesMut::from(whole.get(..end).unwrap());
                assert!(decode(&mut input).unwrap().is_none(), "{end} bytes of {frame:?}");
                assert_eq!(input.len(), end, "nothing is lost");
            }
        }
        let endless = [0xff; 9];
        assert_eq!(
            decode(&mut BytesMut::from(&endless[..])).unwrap_err(),
            FrameError("its length")
        );
    }

    #[test]
    fn long_heads_do_not_fit() {
        let mut headers = HeaderMap::new();
        headers.insert("x-a", HeaderValue::from_bytes(&[b'a'; 65_535]).unwrap());
        assert!(fits(&headers));
        headers.insert("x-a", HeaderValue::from_bytes(&[b'a'; 65_536]).unwrap());
        assert!(!fits(&headers));
    }

    proptest! {
        #[test]
        fn a_frame_is_read_the_same_after_any_others(
            heads in prop::collection::vec(
                (0..3usize, prop::collection::vec((0..4usize, "[ab]?"), 0..4)),
                1..12,
            ),
        ) {
            let mut last = LastHeaders::default();
            for (target, headers) in heads {
                let mut request = Request::post(["/", "/a", "/a?b"][target]);
                for (name, value) in headers {
                    request = request.header(["host", "x-atoll-ring", "x-a", "x-b"][name], value);
                }
                let frame = Frame::Request { id: 1, request: request.body(Bytes::new()).unwrap() };
                let read = super::decode(&mut encoded(&frame), &mut last).unwrap().unwrap();
                prop_assert_eq!(format!("{read:?}"), format!("{frame:?}"));
            }
        }

        #[test]
        fn damage_is_an_error_and_no_panic(
            which in 0..5usize,
            place in any::<prop::sample::Index>(),
            byte in any::<u8>(),
            noise in prop::collection::vec(any::<u8>(), 0..80),
        ) {
            let mut damaged = encoded(&sample()[which]);
            let place = place.index(damaged.len());
            damaged[place] = byte;
            drop(decode(&mut damaged));
            drop(decode(&mut BytesMut::from(&noise[..])));
        }
    }
}
