//! Servers that play the scripts of the cases.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Barrier, watch};
use tokio::task::JoinSet;

/// The idle connections of a case with `forgotten`.
pub(crate) const FORGOTTEN_CONNECTIONS: usize = 8;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Step {
    fault: Option<Fault>,
    status: u16,
    headers: BTreeMap<String, String>,
    body: String,
    lines: Vec<Value>,
    problem: Option<Value>,
    refuses: Vec<String>,
    health: Option<Value>,
    later: Option<String>,
    down: bool,
    early: bool,
    after_requests: usize,
    delay_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    Reset,
    Hang,
    Truncate,
}

impl Step {
    fn response(&self) -> String {
        let mut head = format!("HTTP/1.1 {} Scripted\r\nconnection: close\r\n", self.status);
        head.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let mut body = self.body.clone();
        body.extend(self.lines.iter().map(|line| format!("{line}\n")));
        if let Some(problem) = &self.problem {
            head.push_str("content-type: application/problem+json\r\n");
            body = problem.to_string();
        }
        let missing = if self.fault == Some(Fault::Truncate) { 10 } else { 0 };
        format!("{head}content-length: {}\r\n\r\n{body}", body.len() + missing)
    }
}

/// A request that a server received.
#[derive(Debug, Clone)]
pub(crate) struct Seen {
    pub(crate) server: usize,
    pub(crate) at: Instant,
    pub(crate) headers: BTreeMap<String, String>,
    /// Empty if the response was early.
    pub(crate) body: Vec<u8>,
}

/// The servers of one case. They end when it is dropped.
#[derive(Default)]
pub(crate) struct Servers {
    pub(crate) urls: Vec<String>,
    log: watch::Sender<Vec<Seen>>,
    pub(crate) is_later: watch::Sender<bool>,
    tasks: JoinSet<()>,
    /// Ports that refuse connections. While they are bound, no other server can get them.
    closed: Vec<TcpSocket>,
}

impl Servers {
    pub(crate) fn add(
        &mut self,
        script: &Value,
        named: &BTreeMap<String, Step>,
        forgotten: Option<Fault>,
    ) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let scheme = if script == "not_tls" { "https" } else { "http" };
        let server = self.urls.len();
        self.urls.push(format!("{scheme}://{}", socket.local_addr().unwrap()));
        if script == "refuse" {
            return self.closed.push(socket);
        }
        let step = |step: &Value| match step.as_str() {
            Some(name) => named[name].clone(),
            None => Step::deserialize(step).unwrap(),
        };
        let steps = script.as_array().map(|steps| steps.iter().map(step).collect());
        assert!(steps.is_some() || script == "not_tls", "{script}");
        let player = Player {
            server,
            steps: steps.unwrap_or_default(),
            log: self.log.clone(),
            named: named.clone(),
            is_later: self.is_later.subscribe(),
            forgotten,
            connections: AtomicUsize::new(0),
            all_forgotten: Barrier::new(FORGOTTEN_CONNECTIONS),
        };
        self.tasks.spawn(Arc::new(player).serve(socket.listen(128).unwrap()));
    }

    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.log.borrow().clone()
    }
}

struct Player {
    server: usize,
    /// Empty for a server that answers a TLS handshake in plaintext.
    steps: Vec<Step>,
    named: BTreeMap<String, Step>,
    is_later: watch::Receiver<bool>,
    forgotten: Option<Fault>,
    connections: AtomicUsize,
    all_forgotten: Barrier,
    log: watch::Sender<Vec<Seen>>,
}

impl Player {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            connections.spawn(Arc::clone(&self).play(BufReader::new(stream)));
        }
    }

    async fn play(self: Arc<Self>, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        if let Some(fault) = self.forgotten
            && self.connections.fetch_add(1, Ordering::Relaxed) < FORGOTTEN_CONNECTIONS
        {
            return self.forget(stream, fault).await;
        }
        let step = match self.steps.last() {
            Some(last) => self.receive(&mut stream, last).await?,
            None => Step { status: 400, ..Step::default() },
        };
        self.log.subscribe().wait_for(|log| log.len() >= step.after_requests).await.unwrap();
        tokio::time::sleep(Duration::from_millis(step.delay_ms)).await;
        match step.fault {
            Some(Fault::Reset) => return Ok(()),
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::Truncate) | None => stream.write_all(step.response().as_bytes()).await?,
        }
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
    }

    /// Responds to one get and keeps the connection. The next request on it gets `fault`.
    async fn forget(&self, mut stream: BufReader<TcpStream>, fault: Fault) -> io::Result<()> {
        read_head(&mut stream).await?;
        self.all_forgotten.wait().await;
        let response = self.named["value"].response().replace("connection: close\r\n", "");
        stream.write_all(response.as_bytes()).await?;
        read_head(&mut stream).await?;
        if fault == Fault::Hang {
            std::future::pending::<()>().await;
        }
        stream.get_ref().set_zero_linger()
    }

    /// Reads a request, and returns its step.
    async fn receive(&self, stream: &mut BufReader<TcpStream>, last: &Step) -> io::Result<Step> {
        let (first, headers) = read_head(stream).await?;
        let required = headers.get("x-atoll-require-serving").cloned().unwrap_or_default();
        if first.starts_with("GET /v1/ping") || first.starts_with("GET /v1/cluster/health") {
            let step = self.resolve(last, &required);
            let body = step.health.as_ref().map(Value::to_string).unwrap_or_default();
            return Ok(if step.down {
                step
            } else {
                Step { status: 200, body, ..Step::default() }
            });
        }
        let length = headers.get("content-length").map_or(0, |digits| digits.parse().unwrap());
        let (mut index, mut step) = (0, last);
        self.log.send_modify(|log| {
            let earlier = log.iter().filter(|seen| seen.server == self.server).count();
            (index, step) = (log.len(), self.steps.get(earlier).unwrap_or(last));
            log.push(Seen { server: self.server, at: Instant::now(), headers, body: Vec::new() });
        });
        if !step.early {
            let mut body = vec![0; length];
            stream.read_exact(&mut body).await?;
            self.log.send_modify(|log| log[index].body = body);
        }
        Ok(self.resolve(step, &required))
    }

    /// Applies `later` and `refuses`.
    fn resolve(&self, step: &Step, required: &str) -> Step {
        let later = step.later.as_ref().filter(|_| *self.is_later.borrow());
        let step = later.map_or(step, |name| &self.named[name]);
        if step.refuses.iter().any(|level| level == required) {
            return Step { down: true, ..self.named["not_serving"].clone() };
        }
        step.clone()
    }
}

/// The first line and the headers of a request.
async fn read_head(
    stream: &mut BufReader<TcpStream>,
) -> io::Result<(String, BTreeMap<String, String>)> {
    let mut lines = stream.lines();
    let first = lines.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let mut headers = BTreeMap::new();
    while let Some(line) = lines.next_line().await?
        && let Some((name, value)) = line.split_once(": ")
    {
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    Ok((first, headers))
}
