//! Messages of many operations, and their answers. The texts here are the golden files of the form.

use bytes::Bytes;
use dynamo_core::limits::{FRAME_HEADER_BYTES_MAX, OPERATIONS_MAX, TIMEOUT_MS_MAX};
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::operations::{
    Deadlines, ResponseLine, ResponseReader, decode_operations, encode_line,
};
use dynamo_core::wire::frame::FrameError;
use proptest::prelude::*;

const MESSAGE: &[u8] = include_bytes!("../../../testdata/golden/operations_v1.txt");
const ANSWERS: &[u8] = include_bytes!("../../../testdata/golden/operation_answers_v1.txt");
const GET: &str = r#"{"op":{"get":{"bucket":"b","key":"k","values":true}}}"#;

fn read<'a>(
    parts: impl IntoIterator<Item = &'a [u8]>,
) -> Result<Vec<(ResponseLine, Vec<Bytes>)>, FrameError> {
    let (mut reader, mut answers) = (ResponseReader::default(), Vec::new());
    for part in parts {
        reader.push(Bytes::copy_from_slice(part));
        while let Some(answer) = reader.take()? {
            answers.push(answer);
        }
    }
    Ok(answers)
}

#[test]
fn a_message_keeps_its_form() {
    let operations = decode_operations(Bytes::from_static(MESSAGE)).unwrap();
    let values: Vec<&[u8]> = operations.iter().map(|(_, value)| &**value).collect();
    assert_eq!(values, [&b""[..], b"\na\n", b"{\"increment\":1}", b""]);
    let mut written = Vec::new();
    for (line, value) in &operations {
        encode_line(line, [value], &mut written).unwrap();
    }
    assert_eq!(String::from_utf8_lossy(&written), String::from_utf8_lossy(MESSAGE));
}

#[test]
fn answers_keep_their_form() {
    let answers = read([ANSWERS]).unwrap();
    assert_eq!(answers.iter().map(|(line, _)| line.index).collect::<Vec<_>>(), [2, 0, 1]);
    assert_eq!(answers[1].1, ["one\n", "", "two"]);
    let mut written = Vec::new();
    for (line, values) in &answers {
        encode_line(line, values, &mut written).unwrap();
    }
    assert_eq!(String::from_utf8_lossy(&written), String::from_utf8_lossy(ANSWERS));
}

#[test]
fn proposals_and_their_reports_keep_their_form() {
    let message = include_str!("../../../testdata/golden/operation_proposals_v1.txt");
    let reports = include_str!("../../../testdata/golden/operation_reports_v1.txt");
    let mut written = Vec::new();
    for (line, _) in decode_operations(message.into()).unwrap() {
        encode_line(&line, [], &mut written).unwrap();
    }
    for (line, _) in read([reports.as_bytes()]).unwrap() {
        encode_line(&line, [], &mut written).unwrap();
    }
    assert_eq!(String::from_utf8_lossy(&written), [message, reports].concat());
}

#[test]
fn expiry_rules_keep_their_form() {
    let message = include_str!("../../../testdata/golden/operation_expiry_rules_v1.txt");
    let mut written = Vec::new();
    for (line, _) in decode_operations(message.into()).unwrap() {
        encode_line(&line, [], &mut written).unwrap();
    }
    assert_eq!(String::from_utf8_lossy(&written), message);
}

#[test]
fn messages_as_people_type_them_are_read_and_others_refused() {
    let put = r#"{"op":{"put":{"bucket":"b","key":"k","put_id":"0000000000000000000000000000feed","content":{"kind":"value","len":2}}}}"#;
    let cases = [
        (String::new(), Some(0)),
        (GET.to_owned(), Some(1)),
        (format!("{GET}\r\n{put}\nab\r\n\n{GET}\n"), Some(3)),
        (format!("{GET}\n").repeat(OPERATIONS_MAX), Some(OPERATIONS_MAX)),
        (format!("{GET}\n").repeat(OPERATIONS_MAX + 1), None),
        (format!("{put}\na"), None),
        (format!("{put}\nabc"), None),
        (format!("{GET}{GET}"), None),
        (GET.replace("get", "scan"), None),
        (format!("{GET}{}", " ".repeat(FRAME_HEADER_BYTES_MAX)), None),
    ];
    for (text, count) in cases {
        let read = decode_operations(text.clone().into()).ok().map(|all| all.len());
        assert_eq!(read, count, "{text:.200}");
    }
}

#[test]
fn an_answer_beyond_a_limit_is_refused_before_it_has_arrived() {
    let endless = vec![b' '; FRAME_HEADER_BYTES_MAX / 2 + 1];
    assert!(matches!(read([&*endless, &*endless]), Err(FrameError::HeaderTooLong)));
    let huge = String::from_utf8_lossy(ANSWERS).replace(r#""len":4"#, r#""len":999999999999"#);
    assert!(matches!(read([huge.as_bytes()]), Err(FrameError::Body)));
}

proptest! {
    #[test]
    fn answers_are_the_same_however_they_are_cut(
        mut cuts in prop::collection::vec(0..=ANSWERS.len(), 0..40),
    ) {
        cuts.extend([0, ANSWERS.len()]);
        cuts.sort_unstable();
        let parts = cuts.windows(2).map(|ends| &ANSWERS[ends[0]..ends[1]]);
        prop_assert_eq!(read(parts).unwrap(), read([ANSWERS]).unwrap());
    }

    #[test]
    fn damaged_bodies_cause_no_panic(at: prop::sample::Index, byte: u8, end: prop::sample::Index) {
        for golden in [MESSAGE, ANSWERS] {
            let mut body = golden[..=end.index(golden.len())].to_vec();
            *at.get_mut(&mut body) = byte;
            let answers = read(body.chunks(50)).map_or(0, |answers| answers.len());
            let operations = decode_operations(body.into()).map_or(0, |all| all.len());
            prop_assert!(answers <= 3 && operations <= 4);
        }
    }
}

/// All numbers are milliseconds after the arrival of the message.
#[test]
fn time_that_a_message_has_spent_is_gone_for_each_operation() {
    let at = |ms: u64| Mono(7_000_000 + ms * 1_000);
    for (of_message, timeouts, expected) in [
        (Some(900), [Some(900), Some(200)], [Some(900), Some(200)]),
        (Some(800), [Some(900), Some(200)], [Some(800), Some(100)]),
        (Some(500), [Some(900), Some(200)], [Some(500), Some(0)]),
        (Some(950), [Some(900), None], [Some(900), Some(950)]),
        (Some(TIMEOUT_MS_MAX), [Some(u64::MAX), Some(200)], [Some(TIMEOUT_MS_MAX), Some(200)]),
        (None, [Some(u64::MAX), None], [Some(TIMEOUT_MS_MAX), None]),
    ] {
        let deadlines = Deadlines::new(timeouts.into_iter().flatten(), at(0), of_message.map(at));
        let seen = timeouts.map(|timeout| deadlines.of(timeout));
        assert_eq!(seen, expected.map(|ms| ms.map(at)), "{of_message:?} {timeouts:?}");
    }
}
