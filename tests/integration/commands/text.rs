//! Odd keys, control characters and byte-order marks, on their way in and out.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use tests::harness::{Cluster, command};

use super::{attempt, complaint, run};
use crate::scene::ATOLL;

const HOSTILE: &str = "\x1b]0;title\x07\u{9b}31m\rred";

pub(super) fn a_listing_names_each_key_exactly(cluster: &Cluster) {
    let lines = r#"{"key":"a\nb","value":""}
        {"key":"a%0Ab","value":""}
        {"key":"a%0Ab\u0000c","value":""}
        {"key_base64":"/w==","value":""}"#;
    run(cluster, &["import", "odd"], lines);
    assert_eq!(run(cluster, &["list", "odd"], ""), "$'a\\nb'\na%0Ab\n$'a%0Ab\\x00c'\n$'\\xff'\n");
    let listed = attempt(cluster, &["list", "odd", "-0"], b"");
    assert_eq!((listed.status.code(), &listed.stdout[..]), (Some(1), &b"a\nb\0a%0Ab\0\xff\0"[..]));
    for key in [&b"a\nb"[..], b"\xff"] {
        let mut delete = command(ATOLL);
        delete
            .args(["--endpoint", &cluster.router(1), "delete", "odd"])
            .arg(OsStr::from_bytes(key));
        assert!(delete.output().expect("it starts").status.success());
    }
    assert_eq!(run(cluster, &["list", "odd"], ""), "a%0Ab\n$'a%0Ab\\x00c'\n");
}

pub(super) fn no_message_has_control_characters(cluster: &Cluster) {
    let (line, option) = (serde_json::json!({ HOSTILE: 1 }).to_string(), format!("--{HOSTILE}"));
    let commands: [&[&str]; 10] = [
        &["import", "hostile"],
        &["get", "hostile", HOSTILE],
        &["get", "hostile", &option],
        &["watch", "hostile", HOSTILE, "--count", "1"],
        &["put", "hostile", HOSTILE, "v"],
        &["list", "hostile"],
        &["list", "hostile", "--json"],
        &["explain", "hostile", HOSTILE],
        &["delete", "hostile", "--all", "--dry-run"],
        &["delete", "hostile", HOSTILE, "--json"],
    ];
    for command in commands {
        let done = attempt(cluster, command, line.as_bytes());
        let said = String::from_utf8([done.stdout, done.stderr].concat()).expect("text");
        let is_raw = said.contains(|c: char| c.is_control() && c != '\n');
        assert!(said.contains("red") && !is_raw, "{command:?}: {said:?}");
    }
}

pub(super) fn a_value_is_exact_in_a_pipe_and_escaped_on_a_terminal(cluster: &Cluster) {
    run(cluster, &["put", "shown", "k", HOSTILE], "");
    assert_eq!(run(cluster, &["get", "shown", "k"], ""), HOSTILE);
    if !cfg!(target_os = "linux") {
        return;
    }
    for words in ["get shown k", "watch shown k --count 1", "export shown"] {
        // `script` of util-linux gives a command a terminal.
        let line = format!("'{ATOLL}' --endpoint {} {words}", cluster.router(1));
        let mut script = command("script");
        let done = script.args(["-qec", &line, "/dev/null"]).env("TERM", "dumb").output();
        let shown = String::from_utf8(done.expect("script starts").stdout).expect("text");
        assert!(shown.contains(r"\u001b]0;title\u0007\u009b31m"), "{words}: {shown:?}");
    }
}

pub(super) fn byte_order_marks_are_harmless(cluster: &Cluster) {
    let file = cluster.data().join("context").display().to_string();
    run(cluster, &["put", "marks", "k", "old", "--context-file", &file], "");
    let context = std::fs::read_to_string(&file).expect("the context");
    std::fs::write(&file, format!("\u{feff}{context}\r\n")).expect("our file");
    run(cluster, &["put", "marks", "k", "new", "--context-file", &file], "");
    let (code, said) =
        complaint(cluster, &["get", "marks", "k", "--api-key-file", "-"], "\u{feff}\n");
    assert!(code == 2 && said.contains("is empty"), "{said}");
    run(cluster, &["change", "marks", "n", "-"], "\u{feff}{\"increment\":2}\r\n\r\n");
    assert_eq!(
        run(cluster, &["get", "marks", "k"], "") + &run(cluster, &["get", "marks", "n"], ""),
        "new2"
    );
}
