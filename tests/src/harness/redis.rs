//! A client of the Redis protocol that shows replies as text.
//!
//! `atoll dev` gives a Redis command 2 s, and has no option for more. So [`Client::check`] and the
//! `sure` methods repeat a command whose reply asks for that, as an application would. A repeated
//! `DEL` or `SADD` can find its own work done, and count nothing. A test that checks such a count
//! gives the router more time, with [`Process::replace_router`](super::Process::replace_router).

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{Cluster, LIMIT, eventually};

pub trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

pub struct Client(BufReader<Box<dyn Stream>>);

pub fn encoded(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    bytes
}

fn words(command: &str) -> Vec<&[u8]> {
    command.split(' ').map(str::as_bytes).collect()
}

/// True for the replies that a stall of the machine causes.
pub fn is_passing(reply: &str) -> bool {
    let kinds = ["-TRYAGAIN", "-UNKNOWN"];
    kinds.iter().any(|kind| reply.starts_with(kind))
}

pub fn connect(cluster: &Cluster, host: u16) -> TcpStream {
    let stream = TcpStream::connect(cluster.url(host, 2).split_once("//").unwrap().1).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream.set_write_timeout(Some(LIMIT)).unwrap();
    stream
}

impl Client {
    pub fn new(cluster: &Cluster, host: u16) -> Self {
        Self(BufReader::new(Box::new(connect(cluster, host))))
    }

    pub fn with_tls(cluster: &Cluster) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(cluster.ca_file()).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(service_kit::tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        Self(BufReader::new(Box::new(StreamOwned::new(tls, connect(cluster, 1)))))
    }

    pub fn stream(&mut self) -> &mut dyn Stream {
        self.0.get_mut().as_mut()
    }

    /// The next reply; `None` if the router has closed the connection.
    pub fn reply(&mut self) -> Option<String> {
        let mut line = Vec::new();
        if self.0.read_until(b'\n', &mut line).expect("a reply or the end comes") == 0 {
            return None;
        }
        let line = String::from_utf8_lossy(&line).trim_end().to_owned();
        let length = line.get(1..).and_then(|digits| digits.parse::<usize>().ok());
        Some(match (line.as_bytes()[0], length) {
            (b'$', None) | (b'_', _) => "nil".to_owned(),
            (b'$', Some(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).unwrap();
                bytes[..length].escape_ascii().to_string()
            }
            (mark @ (b'*' | b'%'), Some(length)) => {
                let count = if mark == b'%' { 2 * length } else { length };
                let all: Vec<String> = (0..count).map(|_| self.reply().unwrap()).collect();
                format!("[{}]", all.join(" "))
            }
            _ => line,
        })
    }

    /// Sends all commands at once, and reads their replies.
    pub fn pipeline(&mut self, commands: &[impl AsRef<str>]) -> Vec<String> {
        let bytes = commands.iter().flat_map(|command| encoded(&words(command.as_ref())));
        self.stream().write_all(&bytes.collect::<Vec<u8>>()).unwrap();
        commands.iter().map(|_| self.reply().expect("the connection stays")).collect()
    }

    pub fn call(&mut self, command: &str) -> String {
        self.pipeline(&[command]).remove(0)
    }

    /// Repeats the pipeline until the cluster has done all of it.
    pub fn sure_pipeline(&mut self, commands: &[String]) -> Vec<String> {
        let mut replies = Vec::new();
        eventually("the pipeline is done", || {
            replies = self.pipeline(commands);
            !replies.iter().any(|reply| is_passing(reply))
        });
        replies
    }

    /// Repeats a command until the cluster has done it.
    fn repeat(&mut self, words: &[&[u8]]) -> String {
        let mut reply = String::new();
        eventually(&format!("{} is done", words[0].escape_ascii()), || {
            self.stream().write_all(&encoded(words)).unwrap();
            reply = self.reply().expect("the connection stays");
            !is_passing(&reply)
        });
        reply
    }

    pub fn sure(&mut self, command: &str) -> String {
        self.repeat(&words(command))
    }

    /// Checks the reply of each command. Of an error it checks the beginning.
    pub fn check(&mut self, script: &[(&str, &str)]) {
        for (command, expected) in script {
            self.check_bytes(&words(command), expected);
        }
    }

    pub fn check_bytes(&mut self, words: &[&[u8]], expected: &str) {
        let reply = self.repeat(words);
        let fits = reply == expected || (expected.starts_with('-') && reply.starts_with(expected));
        let command = words.join(&b' ').escape_ascii().to_string();
        assert!(fits, "{command:.80}: {reply:.400} instead of {expected}");
    }
}

/// Sends a request for the object `name` to host 2 over HTTP until it succeeds. Returns the body.
pub fn over_http(cluster: &Cluster, method: &str, name: &str, body: &str) -> String {
    let mut text = String::new();
    eventually(&format!("{method} {name} succeeds"), || {
        let answer = cluster.http.call(method, &cluster.object(2, name), &[], body.as_bytes());
        text = answer.text();
        answer.status < 300
    });
    text
}
