//! Writers that remember acknowledged puts, and the check that none is lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

use super::{Cluster, Http, eventually, failover_timeout, send};

/// Number of objects that are read back at the same time.
const READERS: usize = 8;

/// Pause of a writer between two puts.
const PAUSE: Duration = Duration::from_millis(2);

/// Writers that run until told to stop and remember every acknowledged put.
#[derive(Debug)]
pub struct Writers {
    stop: Arc<AtomicBool>,
    rounds: Arc<AtomicUsize>,
    tasks: Vec<JoinHandle<Report>>,
    http: Http,
}

/// The results of the writers.
#[derive(Debug, Default)]
pub struct Report {
    /// Acknowledged objects and their bytes.
    pub acked: BTreeMap<String, Vec<u8>>,
    /// Connection errors, and answers that were neither 2xx nor worth a retry elsewhere.
    pub refused: Vec<String>,
}

impl Writers {
    /// Starts `count` writers that put ever new keys under `bucket`. Each uses the routers of
    /// `hosts` in turn. If a connection fails, the writer tries the next host with the same
    /// idempotency key, as a client library would.
    pub fn start(cluster: &Cluster, bucket: &str, hosts: &[u16], count: usize) -> Self {
        let http = Http::new();
        let stop = Arc::new(AtomicBool::new(false));
        let rounds = Arc::new(AtomicUsize::new(0));
        let (runtime, client) = http.parts();
        let bases: Vec<String> = hosts.iter().map(|k| cluster.router(*k)).collect();
        let tasks = (0..count)
            .map(|writer| {
                let (client, bases, stop) = (client.clone(), bases.clone(), stop.clone());
                let rounds = rounds.clone();
                let bucket = bucket.to_owned();
                runtime.spawn(async move {
                    let mut report = Report::default();
                    let mut round = 0usize;
                    while !stop.load(Ordering::Relaxed) {
                        let name = format!("{bucket}/w{writer}-{round}");
                        let body = format!("value {name} {}", "x".repeat(round % 700));
                        put(&client, &bases, writer + round, &name, &body, &mut report).await;
                        round += 1;
                        rounds.fetch_add(1, Ordering::Relaxed);
                        tokio::time::sleep(PAUSE).await;
                    }
                    report
                })
            })
            .collect();
        Self { stop, rounds, tasks, http }
    }

    /// Waits until all of them together have put `more` further objects.
    pub fn go_on(&self, more: usize) {
        let count = self.rounds.load(Ordering::Relaxed) + more;
        eventually("writers put objects", || self.rounds.load(Ordering::Relaxed) >= count);
    }

    /// Stops the writers and adds up their results.
    pub fn finish(self) -> Report {
        self.stop.store(true, Ordering::Relaxed);
        let (runtime, _) = self.http.parts();
        let mut all = Report::default();
        for task in self.tasks {
            let report = runtime.block_on(task).expect("a writer does not panic");
            all.acked.extend(report.acked);
            all.refused.extend(report.refused);
        }
        all
    }
}

async fn put(
    client: &reqwest::Client,
    bases: &[String],
    start: usize,
    name: &str,
    body: &str,
    report: &mut Report,
) {
    let id = uuid::Uuid::new_v4().to_string();
    let timeout_ms = failover_timeout().as_millis();
    let mut failures = Vec::new();
    for attempt in 0..2 * bases.len() {
        let base = &bases[(start + attempt) % bases.len()];
        let url = format!("{base}/v1/kv/{name}?timeout_ms={timeout_ms}");
        let headers = [("idempotency-key", id.as_str())];
        let answer = send(client, "PUT", &url, &headers, body.as_bytes()).await;
        match answer {
            Ok(answer) if answer.status == 204 => {
                report.acked.insert(name.to_owned(), body.as_bytes().to_vec());
                return;
            }
            Ok(answer) => failures.push(format!("{} {}", answer.status, answer.text())),
            Err(error) => failures.push(error),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    report.refused.push(format!("{name}: {failures:?}"));
}

/// The findings of `look` for `items`. Several items are looked at in parallel.
pub fn findings<T: Sync>(items: &[T], look: impl Fn(&T) -> Option<String> + Sync) -> Vec<String> {
    let share = items.len().div_ceil(READERS).max(1);
    let look = |part: &[T]| -> Vec<String> { part.iter().filter_map(&look).collect() };
    let look = &look;
    std::thread::scope(|scope| {
        let readers: Vec<_> =
            items.chunks(share).map(|part| scope.spawn(move || look(part))).collect();
        let found = readers.into_iter().map(|reader| reader.join().expect("a reader ends"));
        found.flatten().collect()
    })
}

/// Checks that every acknowledged object reads back byte for byte through each of `hosts`.
pub fn all_read_back(cluster: &Cluster, report: &Report, hosts: &[u16]) {
    let acked: Vec<_> = report.acked.iter().enumerate().collect();
    let lost = findings(&acked, |(index, (name, body))| {
        let host = hosts[index % hosts.len()];
        let mut last = None;
        // A replica may be catching up for a moment, but a lost write stays lost.
        eventually(&format!("host {host} can read {name}"), || {
            last.insert(cluster.http.get(&cluster.object(host, name))).status < 500
        });
        let answer = last.expect("the wait ends with an answer");
        let same = answer.status == 200 && answer.body == **body;
        (!same).then(|| format!("{name} at host {host}: {} {}", answer.status, answer.text()))
    });
    assert!(
        lost.is_empty(),
        "{} of {} acknowledged writes lost: {:?}",
        lost.len(),
        acked.len(),
        &lost[..lost.len().min(5)]
    );
}

/// Waits until no node holds a hint.
pub fn hints_drain(cluster: &Cluster) {
    eventually("all hints are delivered", || cluster.hints() == Some(0));
}
