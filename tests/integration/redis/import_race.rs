//! An import from Redis beside the application's deletes.

use std::sync::mpsc;

use axum::body::Bytes;
use http::{HeaderMap, Method, Response, Uri, header};

use tests::harness::redis::Client;

use crate::scene::scene;

#[test]
fn an_import_loses_to_a_concurrent_delete() {
    let cluster = scene(1);
    let mut redis = Client::new(&cluster, 1);
    redis.check(&[("SELECT 1", "+OK"), ("SET k v", "+OK"), ("SELECT 0", "+OK"), ("DEL x", ":0")]);

    // A proxy that deletes the key just before it forwards the import's write.
    let (runtime, http) = cluster.http.parts();
    let (router, (deleted, deletes)) = (cluster.router(1), mpsc::channel());
    let forward = move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| async move {
        if headers.contains_key(header::IF_NONE_MATCH) {
            let delete = http.delete(format!("{router}/v1/kv/redis-0/k?timeout_ms=30000"));
            delete.send().await.unwrap().error_for_status().unwrap();
            deleted.send(()).unwrap();
        }
        let request = http.request(method, format!("{router}{uri}")).headers(headers).body(body);
        Response::from(request.send().await.unwrap())
    };
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, axum::Router::new().fallback(forward)).into_future());

    let source = cluster.url(1, 2).replace("http", "redis") + "/1";
    cluster.atoll_ok(&["import", "redis-0", &source, "--endpoint", &proxy]);
    assert!(deletes.try_recv().is_ok(), "the proxy saw no conditional write");
    assert_eq!(redis.sure("GET k"), "nil");
}
