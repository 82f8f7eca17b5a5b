//! Odd keys, control characters and byte-order marks, on their way in and out.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use super::{attempt, complaint, run};
use crate::scene::{ATOLL, scene};

const HOSTILE: &str = "\x1b]0;title\x07\u{9b}31m\rred";

#[test]
fn a_listing_names_each_key_exactly() {
    let cluster = &scene(1);
    let lines = r#"{"key":"a\nb","value":""}
        {"key":"a%0Ab","value":""}
        {"key":"a%0Ab\u0000c","value":""}
        {"key_base64":"/w==","value":""}"#;
    run(cluster, &["import", "b"], lines);
    assert_eq!(run(cluster, &["list", "b"], ""), "$'a\\nb'\na%0Ab\n$'a%0Ab\\x00c'\n$'\\xff'\n");
    let listed = attempt(cluster, &["list", "b", "-0"], b"");
    assert_eq!((listed.status.code(), &listed.stdout[..]), (Some(1), &b"a\nb\0a%0Ab\0\xff\0"[..]));
    for key in [&b"a\nb"[..], b"\xff"] {
        let mut delete = Command::new(ATOLL);
        delete.args(["--endpoint", &cluster.router(1), "delete", "b"]).arg(OsStr::from_bytes(key));
        assert!(delete.output().expect("it starts").status.success());
    }
    assert_eq!(run(cluster, &["list", "b"], ""), "a%0Ab\n$'a%0Ab\\x00c'\n");
}

#[test]
fn no_message_has_control_characters() {
    let cluster = &scene(1);
    let (line, option) = (serde_json::json!({ HOSTILE: 1 }).to_string(), format!("--{HOSTILE}"));
    let commands: [&[&str]; 10] = [
        &["import", "b"],
        &["get", "b", HOSTILE],
        &["get", "b", &option],
        &["watch", "b", HOSTILE, "--count", "1"],
        &["put", "b", HOSTILE, "v"],
        &["list", "b"],
        &["list", "b", "--json"],
        &["explain", "b", HOSTILE],
        &["delete", "b", "--all", "--dry-run"],
        &["delete", "b", HOSTILE, "--json"],
    ];
    for command in commands {
        let done = attempt(cluster, command, line.as_bytes());
        let said = String::from_utf8([done.stdout, done.stderr].concat()).expect("text");
        let is_raw = said.contains(|c: char| c.is_control() && c != '\n');
        assert!(said.contains("red") && !is_raw, "{command:?}: {said:?}");
    }
}

#[test]
fn a_value_is_exact_in_a_pipe_and_escaped_on_a_terminal() {
    let cluster = &scene(1);
    run(cluster, &["put", "b", "k", HOSTILE], "");
    assert_eq!(run(cluster, &["get", "b", "k"], ""), HOSTILE);
    for command in ["get b k", "watch b k --count 1", "export b"] {
        // `script` of util-linux gives a command a terminal.
        let line = format!("'{ATOLL}' --endpoint {} {command}", cluster.router(1));
        let mut script = Command::new("script");
        let done = script.args(["-qec", &line, "/dev/null"]).env("TERM", "dumb").output();
        let shown = String::from_utf8(done.expect("script starts").stdout).expect("text");
        assert!(shown.contains(r"\u001b]0;title\u0007\u009b31m"), "{command}: {shown:?}");
    }
}

#[test]
fn byte_order_marks_are_harmless() {
    let cluster = &scene(1);
    let file = cluster.data().join("context").display().to_string();
    run(cluster, &["put", "b", "k", "old", "--context-file", &file], "");
    let context = std::fs::read_to_string(&file).expect("the context");
    std::fs::write(&file, format!("\u{feff}{context}\r\n")).expect("our file");
    run(cluster, &["put", "b", "k", "new", "--context-file", &file], "");
    let (code, said) = complaint(cluster, &["get", "b", "k", "--api-key-file", "-"], "\u{feff}\n");
    assert!(code == 2 && said.contains("is empty"), "{said}");
    run(cluster, &["change", "b", "n", "-"], "\u{feff}{\"increment\":2}\r\n\r\n");
    assert_eq!(
        run(cluster, &["get", "b", "k"], "") + &run(cluster, &["get", "b", "n"], ""),
        "new2"
    );
}
