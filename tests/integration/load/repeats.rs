//! Lines whose answers are lost are sent again, and are stored once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, copy};
use tokio::net::{TcpListener, TcpStream};

use tests::harness::Cluster;

use crate::commands::run;

/// More than the client repeats by itself.
const LOST: usize = 9;

/// Passes a connection on. While answers are to be lost, it ends at the first byte of one.
async fn relay(mut client: TcpStream, router: String, lost: Arc<AtomicUsize>) {
    let mut router = TcpStream::connect(router).await.expect("the router runs");
    let mut method = [0];
    let is_batch = client.peek(&mut method).await.is_ok() && method == *b"P";
    let is_lost = is_batch && lost.fetch_add(1, Ordering::Relaxed) < LOST;
    let ((mut asked, mut told), (mut answers, mut requests)) = (client.split(), router.split());
    let answer = async {
        if is_lost {
            return drop(answers.read_u8().await);
        }
        // A connection carries one answer, so that no batch comes behind another request.
        let mut head = vec![0; 1 << 16];
        let count = answers.read(&mut head).await.unwrap_or_default();
        let head = String::from_utf8_lossy(&head[..count]).replacen(
            "\r\n",
            "\r\nconnection: close\r\n",
            1,
        );
        drop(copy(&mut head.as_bytes().chain(answers), &mut told).await);
    };
    tokio::select! {
        _ = copy(&mut asked, &mut requests) => {}
        () = answer => {}
    }
}

pub(super) fn lines_of_unknown_outcome_are_repeated(cluster: &Cluster) {
    let (runtime, _) = cluster.http.parts();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("its address"));
    let (router, batches) = (cluster.router(1).replace("http://", ""), Arc::default());
    let counted = Arc::clone(&batches);
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, router.clone(), Arc::clone(&counted)));
        }
    });
    let lines = r#"{"key":"k","value":"v"}"#;
    let said = run(cluster, &["import", "repeated", "--endpoint", &endpoint], lines);
    assert_eq!(said, "stored 1 object, 1 byte\n");
    assert!(batches.load(Ordering::Relaxed) > LOST);
    assert_eq!(run(cluster, &["export", "repeated"], "").trim_end(), lines);
}
