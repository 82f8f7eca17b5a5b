//! The README's feed loop, of which `feed.rs` is a copy. `tests/examples` runs its cart and sessions.

use atoll_client::limits::TIMEOUT_MAX;
use atoll_client::{Bucket, Client};

use crate::server::{Reaction, Server};

fn bucket_at(server: &Server) -> Bucket {
    Client::builder().endpoints([server.url()]).timeout(TIMEOUT_MAX).build().unwrap().bucket("b")
}

const README: &str = include_str!("../../../README.md");

#[test]
fn the_readme_has_the_tested_code() {
    assert!(README.contains(&format!("```rust\n{}```", include_str!("feed.rs"))));
}

#[test]
fn the_cart_example_has_the_functions_of_the_readme() {
    let example = include_str!("../../../examples/cart.rs");
    let start = example.find("use atoll_client").unwrap();
    let end = example.find("#[tokio::main]").unwrap();
    assert!(README.contains(&example[start..end]));
}

mod feed {
    use super::{Reaction, Server, bucket_at};

    include!("feed.rs");

    const EXPIRED: &str = r#"{"status":410,"code":"cursor_expired","outcome":"not_applied"}"#;
    const WRITTEN: &str = r#"{"cursor":"c1","more":true,"lag_s":0,"changes":[
        {"key":"kept","status":200,"value":"1","context":"C1"},
        {"key":"deleted","status":200,"value":"1","context":"C1"}]}"#;
    const DELETED: &str =
        r#"{"cursor":"c2","more":true,"lag_s":0,"changes":[{"key":"deleted","status":404}]}"#;
    const EMPTY: &str = r#"{"cursor":"c3","more":false,"lag_s":0,"changes":[]}"#;

    #[tokio::test]
    async fn the_loop_applies_deletes_and_survives_an_expired_cursor() {
        let script = [(410, EXPIRED), (200, WRITTEN), (200, DELETED), (200, EMPTY), (403, "")];
        let server =
            Server::start(script.map(|(status, body)| Reaction::Answer(status, &[], body))).await;
        let bucket = bucket_at(&server);
        let values = [(b"stale".to_vec(), Siblings::default())].into();
        let mut copy = BucketCopy { values, cursor: "old".into() };
        follow(&bucket, &mut copy, true).await.unwrap();
        assert_eq!(copy.values.keys().collect::<Vec<_>>(), [b"kept"]);
        assert_eq!(follow(&bucket, &mut copy, false).await.unwrap_err().code(), Some("http_403"));
        let seen = server.seen();
        let queries: Vec<_> = seen.iter().map(|one| one.uri.query().unwrap()).collect();
        assert_eq!(queries, ["cursor=old", "cursor=", "cursor=c1", "cursor=c2", "cursor=c3"]);
    }
}
