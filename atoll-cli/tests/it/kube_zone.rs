//! `atoll kube-zone` against answers of Kubernetes.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use service_kit::tls::authority::Authority;
use time::Duration;

/// Runs the command against one answer. Returns the request, the exit code and the content of the
/// file.
fn ask(dir: &Path, status: &str, body: &str) -> (Vec<String>, Option<i32>, Option<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let answer = format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{body}",
        body.len()
    );
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(stream.try_clone().unwrap()).lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        stream.write_all(answer.as_bytes()).unwrap();
        head
    });
    let out = dir.join("zone");
    let done = Command::new(env!("CARGO_BIN_EXE_atoll"))
        .args(["kube-zone", "node-1", "--label", "topology.kubernetes.io/zone", "--out"])
        .arg(&out)
        .arg("--account")
        .arg(dir)
        .args(["--server", &format!("http://{address}")])
        .output()
        .unwrap();
    (server.join().unwrap(), done.status.code(), std::fs::read_to_string(out).ok())
}

#[test]
fn the_label_of_the_node_becomes_the_zone() {
    let with = r#"{"metadata":{"labels":{"topology.kubernetes.io/zone":"eu-1a","x":"y"}}}"#;
    let cases = [
        ("200 OK", with, 0, Some("eu-1a")),
        ("200 OK", r#"{"metadata":{"name":"node-1"}}"#, 0, Some("")),
        ("403 Forbidden", "{}", 75, None),
    ];
    let ca = Authority::new("kubernetes", Duration::days(1)).unwrap().pem();
    for (status, body, code, zone) in cases {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("token"), "secret\n").unwrap();
        std::fs::write(dir.path().join("ca.crt"), &ca).unwrap();
        let (head, exit, file) = ask(dir.path(), status, body);
        assert_eq!(head[0], "GET /api/v1/nodes/node-1 HTTP/1.1");
        assert!(head.iter().any(|line| line == "authorization: Bearer secret"), "{head:?}");
        assert_eq!((exit, file.as_deref()), (Some(code), zone), "{status} {body}");
    }
}
