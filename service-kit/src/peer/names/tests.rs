//! The resolver is scripted, because the system's resolver cannot be made to stop answering here.
//! The composition test does that with real processes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;

use futures_util::FutureExt;
use prometheus::Registry;
use test_support::wait;

use super::*;

/// `EAI_AGAIN` and `EAI_NONAME` of the C library.
const SILENCE: i32 = -3;
const NO_SUCH_NAME: i32 = -2;

fn ip(last: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, last])
}

/// Resolves `h2:7710` as if the resolver answered within the wait, however slow the machine is.
async fn resolve_in_time(names: &Names) -> io::Result<Vec<SocketAddr>> {
    let mut resolving = Box::pin(names.resolve("h2:7710"));
    assert!(resolving.as_mut().now_or_never().is_none(), "it waits for the look-up");
    names.name("h2").subscribe().wait_for(|name| !name.asking).await.unwrap();
    resolving.await
}

#[test]
fn the_last_answer_is_used_until_the_next() {
    // The result of each look-up, the address after it, and the time to wait for the next one.
    let (unbounded, at_once) = (Duration::MAX, Duration::ZERO);
    let cases = [
        ("never answered", Err(SILENCE), None, unbounded),
        ("found", Ok(1), Some(1), PEER_LOOKUP_WAIT),
        ("moved", Ok(2), Some(2), PEER_LOOKUP_WAIT),
        ("silence", Err(SILENCE), Some(2), at_once),
        ("still", Err(SILENCE), Some(2), at_once),
        ("answered again", Ok(3), Some(3), PEER_LOOKUP_WAIT),
        ("gone", Err(NO_SUCH_NAME), None, unbounded),
        ("silence after that", Err(SILENCE), None, unbounded),
        ("back", Ok(4), Some(4), PEER_LOOKUP_WAIT),
    ];
    let mut name = Name::default();
    for (case, answer, leads, lookup_wait) in cases {
        name.learn("h2", answer.map(|last| vec![ip(last)]).map_err(LookupError::new));
        assert_eq!(name.addresses, Vec::from_iter(leads.map(ip)), "{case}");
        assert_eq!(name.lookup_wait(), lookup_wait, "{case}");
    }
}

#[tokio::test]
async fn a_hanging_look_up_delays_nobody_and_runs_once() {
    let (answers, script) = channel();
    let (script, asked) = (Mutex::new(script), Arc::new(AtomicUsize::new(0)));
    let count = Arc::clone(&asked);
    let resolver = move |host: &str| {
        assert_eq!(host, "h2");
        count.fetch_add(1, Ordering::SeqCst);
        Ok(vec![ip(script.lock().recv().unwrap())])
    };
    let metrics = PeerMetrics::register(&Registry::new()).unwrap();
    let names = Names::resolved_by(Arc::new(resolver), metrics.clone());
    let leads_to = |last| vec![SocketAddr::new(ip(last), 7710)];

    answers.send(1).unwrap();
    assert_eq!(names.resolve("h2:7710").await.unwrap(), leads_to(1));
    let began = std::time::Instant::now();
    for _ in 0..3 {
        assert_eq!(names.resolve("h2:7710").await.unwrap(), leads_to(1));
    }
    assert!(began.elapsed() >= PEER_LOOKUP_WAIT, "the first of them waits");
    wait::eventually("the look-up begins", async || asked.load(Ordering::SeqCst) > 1).await;
    assert_eq!(asked.load(Ordering::SeqCst), 2);

    answers.send(2).unwrap();
    names.name("h2").subscribe().wait_for(|name| !name.asking).await.unwrap();
    answers.send(2).unwrap();
    assert_eq!(resolve_in_time(&names).await.unwrap(), leads_to(2));
    assert_eq!(metrics.lookups(Outcome::Found).get(), 3);
}

#[tokio::test]
async fn a_process_without_name_service_uses_the_stored_addresses() {
    let dir = tempfile::tempdir().unwrap();
    let process = |answer: Result<u8, i32>| {
        let resolver = move |_: &str| answer.map(|last| vec![ip(last)]).map_err(LookupError::new);
        let metrics = PeerMetrics::register(&Registry::new()).unwrap();
        Names::resolved_by(Arc::new(resolver), metrics).kept_in(dir.path())
    };
    // The result of the look-ups of each process, and the address that it then uses.
    let lives = [(Err(SILENCE), None), (Ok(1), Some(1)), (Err(SILENCE), Some(1)), (Ok(2), Some(2))];
    for (answer, leads) in lives {
        let found = resolve_in_time(&process(answer)).await.ok();
        assert_eq!(found, leads.map(|last| vec![SocketAddr::new(ip(last), 7710)]), "{answer:?}");
        let stored = || NamesFile::open(dir.path()).1.get("h2")?.last().copied();
        wait::eventually("the address is stored", async || stored() == leads.map(ip)).await;
    }
}

#[tokio::test]
async fn the_next_process_knows_the_addresses_of_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let process = || {
        let metrics = PeerMetrics::register(&Registry::new()).unwrap();
        Names::resolved_by(Arc::new(|_| Ok(vec![ip(1)])), metrics).kept_in(dir.path())
    };
    let (names, at) = (process(), |last| Some(SocketAddr::new(ip(last), 7710)));
    names.resolve("h2:7710").await.unwrap();
    assert_eq!(names.known("h2:7710"), None, "the name may lead elsewhere");
    names.found("h2", ip(2));
    assert_eq!(names.known("h2:7710"), at(2));
    let is_stored = async || NamesFile::open(dir.path()).1.get("h2") == Some(&vec![ip(2), ip(1)]);
    wait::eventually("both addresses are stored", is_stored).await;
    let next = process();
    assert_eq!(next.known("h2:7710"), at(2));
    next.mark_stale("h2:7710");
    assert_eq!(next.known("h2:7710"), None);
    assert_eq!(resolve_in_time(&next).await.unwrap(), Vec::from_iter(at(1)));
}

#[tokio::test]
async fn the_resolver_is_asked_only_for_names() {
    let metrics = PeerMetrics::register(&Registry::new()).unwrap();
    let names = Names::new(metrics.clone());
    let looked_up = || {
        [Outcome::Found, Outcome::Absent, Outcome::Unanswered]
            .map(|outcome| metrics.lookups(outcome).get())
    };
    for literal in ["10.0.0.1:7710", "[::1]:7710"] {
        assert_eq!(names.resolve(literal).await.unwrap(), [literal.parse().unwrap()]);
    }
    for wrong in ["h2", "h2:", "h2:port", ""] {
        assert_eq!(names.resolve(wrong).await.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
    assert_eq!(looked_up(), [0, 0, 0]);
    assert!(names.resolve("localhost:7710").await.unwrap().iter().all(|a| a.ip().is_loopback()));
    assert_eq!(looked_up(), [1, 0, 0]);
}

#[test]
fn names_beyond_the_limit_are_forgotten() {
    let metrics = PeerMetrics::register(&Registry::new()).unwrap();
    let names = Names::new(metrics);
    names.name("asked").send_modify(|name| name.asking = true);
    for number in 1..PEER_ADDRESSES_MAX {
        names.name(&format!("h{number}"));
    }
    names.name("h1");
    let count = || names.names.lock().len();
    assert_eq!(count(), PEER_ADDRESSES_MAX);
    names.name("one more");
    assert_eq!(count(), 2);
    assert!(names.name("asked").borrow().asking);
}
