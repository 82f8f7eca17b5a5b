//! The frames of pipes, and the messages of operations that travel in them.
//!
//! Each input is tried as a stream of frames, as a message, and as a stream of answers.

#![no_main]

use bytes::{Bytes, BytesMut};
use dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;
use dynamo_core::versions::messages::operations::{
    OperationResult, ResponseLine, ResponseReader, decode_operations, encode_line,
};
use fuzz::{however_split, in_proportion, within};

use self::frame::{Frame, FrameError};

#[allow(dead_code, reason = "private source of another crate, of which only a part is fuzzed")]
#[path = "../../../service-kit/src/pipe/frame.rs"]
mod frame;
#[expect(dead_code, reason = "the parser needs few of the limits of its crate")]
#[path = "../../../service-kit/src/limits.rs"]
mod limits;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    // A buffer that grows may double, and holds its old bytes meanwhile.
    let _frames =
        however_split(data, |pieces| within(4 * limits::PIPE_FRAME_BYTES_MAX, || frames(pieces)));
    check_operations(data);
    let (answers, _) =
        however_split(data, |pieces| within(2 * RECORD_MESSAGE_BYTES_MAX, || answers(pieces)));
    check_answers(&answers);
});

/// The frames of a stream as they are written again, and the bytes that are left.
fn frames(pieces: &mut dyn Iterator<Item = &[u8]>) -> (BytesMut, Result<usize, FrameError>) {
    let (mut input, mut frames) = (BytesMut::new(), BytesMut::new());
    let mut last = frame::LastHeaders::default();
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            match frame::decode(&mut input, &mut last) {
                Ok(Some(frame)) => frames.extend_from_slice(&written_again(&frame)),
                Ok(None) => break,
                Err(error) => return (frames, Err(error)),
            }
        }
    }
    (frames, Ok(input.len()))
}

fn written_again(frame: &Frame) -> BytesMut {
    let mut written = BytesMut::new();
    frame::encode(frame, &mut written);
    let mut input = written.clone();
    match (frame, frame::decode(&mut input, &mut frame::LastHeaders::default())) {
        // Only the path and the query of a target are written.
        (Frame::Request { request, .. }, _) if request.uri().authority().is_some() => {}
        (_, again) => assert_eq!(format!("{again:?}"), format!("Ok(Some({frame:?}))")),
    }
    assert!(input.is_empty());
    written
}

fn check_operations(data: &[u8]) {
    let message = Bytes::copy_from_slice(data);
    let Ok(operations) = in_proportion(data.len(), || decode_operations(message)) else { return };
    let mut written = Vec::new();
    for (line, value) in &operations {
        encode_line(line, [value], &mut written).unwrap();
    }
    assert_eq!(decode_operations(written.into()).unwrap(), operations);
}

type Answer = (ResponseLine, Vec<Bytes>);

/// The answers of a stream, and the error that ends it.
fn answers(pieces: &mut dyn Iterator<Item = &[u8]>) -> (Vec<Answer>, Option<String>) {
    let (mut reader, mut answers) = (ResponseReader::default(), Vec::new());
    for piece in pieces {
        reader.push(Bytes::copy_from_slice(piece));
        while let Some(answer) = reader.take().transpose() {
            match answer {
                Ok(answer) => answers.push(answer),
                Err(error) => return (answers, Some(error.to_string())),
            }
        }
    }
    (answers, None)
}

fn check_answers(all: &[Answer]) {
    // A refusal has any JSON, and serde_json does not read every fraction back exactly.
    for answer in all.iter().filter(|(line, _)| !matches!(line.result, OperationResult::Refused(_)))
    {
        let mut written = Vec::new();
        encode_line(&answer.0, &answer.1, &mut written).unwrap();
        assert_eq!(answers(&mut [&written[..]].into_iter()), (vec![answer.clone()], None));
    }
}
