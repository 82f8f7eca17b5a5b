//! Clients that wait for a change of a key always learn its last state.

use std::time::Duration;

use tests::checks;
use tests::harness::{Answer, Cluster, Http, LIMIT, Service, eventually, scaled, send};
use tokio::task::JoinHandle;

use super::scene::scene;

/// Clients that poll a key until they see its last value.
struct Watchers {
    http: Http,
    tasks: Vec<JoinHandle<usize>>,
}

impl Watchers {
    /// Starts `count` clients that watch `name`, spread over the routers of `hosts`. Each goes on
    /// with the context of its last answer, and ends when it has read `last`. If a router refuses or
    /// is gone, it asks the next one.
    fn start(cluster: &Cluster, name: &str, hosts: &[u16], count: usize, last: &str) -> Self {
        let http = Http::new();
        let (runtime, client) = http.parts();
        let urls: Vec<String> = hosts.iter().map(|k| cluster.object(*k, name)).collect();
        let tasks = (0..count).map(|number| {
            let (client, urls, last) = (client.clone(), urls.clone(), last.to_owned());
            runtime.spawn(async move {
                let (mut context, mut host, mut answers) = (String::new(), number, 0);
                loop {
                    let url = format!("{}?watch&timeout_ms=15000", urls[host % urls.len()]);
                    let headers = [("x-atoll-context", context.as_str())];
                    let headers = if context.is_empty() { &[][..] } else { &headers[..] };
                    match send(&client, "GET", &url, headers, b"").await {
                        Ok(answer) if answer.status == 304 => {}
                        Ok(answer) if answer.status < 500 && answer.status != 429 => {
                            answers += 1;
                            context = answer.context();
                            if answer.text() == last {
                                return answers;
                            }
                        }
                        _ => {
                            host += 1;
                            tokio::time::sleep(Duration::from_millis(50)).await;
                        }
                    }
                }
            })
        });
        Self { tasks: tasks.collect(), http }
    }

    /// Waits until all have seen the last value. Returns the number of answers of each.
    fn finish(self) -> Vec<usize> {
        let (runtime, _) = self.http.parts();
        let all = async {
            let mut answers = Vec::new();
            for task in self.tasks {
                answers.push(task.await.expect("a watcher does not panic"));
            }
            answers
        };
        let all = runtime.block_on(async { tokio::time::timeout(LIMIT, all).await });
        all.expect("every watcher sees the last value")
    }
}

/// Number of requests that wait at the storage nodes of `hosts`.
fn waiting(cluster: &Cluster, hosts: &[u16]) -> usize {
    let of = |k: &u16| {
        let metrics = cluster.http.get(&format!("{}/metrics", cluster.url(*k, 11))).text();
        let line = metrics.lines().find_map(|line| line.strip_prefix("atoll_watches "));
        line.map_or(0, |number| number.parse::<usize>().expect("a number"))
    };
    hosts.iter().map(of).sum()
}

fn put(cluster: &Cluster, host: u16, name: &str, context: &str, value: &str) -> Answer {
    let answer = cluster.http.put(&cluster.object(host, name), context, value.as_bytes());
    assert_eq!(answer.status, 204, "{}", answer.text());
    answer
}

#[test]
fn watchers_see_changes_and_expiries() {
    checks!(
        &scene(3),
        many_watchers_of_one_key_see_a_change_through_another_host,
        watch_reports_expiry_once,
    );
}

fn many_watchers_of_one_key_see_a_change_through_another_host(cluster: &Cluster) {
    let first = put(cluster, 1, "config/app", "", "v1");
    let count = scaled(150, 1_000);
    let watchers = Watchers::start(cluster, "config/app", &[1, 2, 3], count, "v2");
    eventually("all wait", || waiting(cluster, &[1, 2, 3]) == count);
    put(cluster, 2, "config/app", &first.context(), "v2");
    let answers = watchers.finish();
    assert!(answers.iter().all(|count| *count == 2), "one answer for each state");
    eventually("nobody waits any more", || waiting(cluster, &[1, 2, 3]) == 0);
}

#[test]
fn a_killed_and_a_stopping_host_lose_no_last_state() {
    let cluster = scene(3);
    let mut last = put(&cluster, 1, "config/app", "", "v1");
    let watchers = Watchers::start(&cluster, "config/app", &[1, 2, 3], 30, "the end");
    eventually("all wait", || waiting(&cluster, &[1, 2, 3]) == 30);
    // Its watches go on at other nodes.
    cluster.kill(3, Service::Storage);
    eventually("all wait elsewhere", || waiting(&cluster, &[1, 2]) == 30);
    last = put(&cluster, 1, "config/app", &last.context(), "v2");
    cluster.revive(3, Service::Storage);
    // Its router and its storage node stop in order, while changes go on.
    cluster.dev("stop", 2, &[]);
    last = put(&cluster, 3, "config/app", &last.context(), "v3");
    put(&cluster, 1, "config/app", &last.context(), "the end");
    watchers.finish();
}

/// The watched replica was away when the key was written, so a hint or a repair brings the change.
#[test]
fn a_change_that_arrives_later_wakes_too() {
    let cluster = scene(3);
    let first = put(&cluster, 1, "config/app", "", "v1");
    let url = format!("{}?watch&r=1&timeout_ms=60000", cluster.object(3, "config/app"));
    cluster.kill(3, Service::Storage);
    put(&cluster, 1, "config/app", &first.context(), "v2");
    cluster.revive(3, Service::Storage);
    let headers = [("x-atoll-context", first.context())];
    let headers = headers.each_ref().map(|(name, value)| (*name, value.as_str()));
    let answer = cluster.http.call("GET", &url, &headers, b"");
    assert_eq!((answer.status, answer.text().as_str()), (200, "v2"));
}

fn watch_reports_expiry_once(cluster: &Cluster) {
    let object = cluster.object(1, "services/billing");
    let written = cluster.http.put(&format!("{object}?ttl_s=2"), "", b"up");
    let poll = |context: &str, ms: u32| {
        let url = format!("{object}?watch&timeout_ms={ms}");
        let ask = || cluster.http.call("GET", &url, &[("x-atoll-context", context)], b"");
        let mut polls = std::iter::repeat_with(ask).take(5);
        polls.find(|answer| answer.status < 500).expect("a quorum answers")
    };
    let gone = poll(&written.context(), 60_000);
    assert_eq!(gone.status, 404, "during the poll");
    assert_eq!(poll(&written.context(), 60_000).status, 404, "for a client that was away");
    for context in [gone.context(), cluster.http.get(&object).context()] {
        assert_eq!(poll(&context, 3_000).status, 304);
    }
    put(cluster, 2, "services/billing", &gone.context(), "back");
    assert_eq!(poll(&gone.context(), 60_000).text(), "back");
}
