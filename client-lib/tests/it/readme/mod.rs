//! The README's session check and feed loop. The two included files are copies of its blocks.

use atoll_client::limits::TIMEOUT_MAX;
use atoll_client::{Bucket, Client};

use crate::server::{Reaction, Server};

fn bucket_at(server: &Server) -> Bucket {
    Client::builder().endpoints([server.url()]).timeout(TIMEOUT_MAX).build().unwrap().bucket("b")
}

#[test]
fn the_readme_has_the_tested_code() {
    for code in [include_str!("session.rs"), include_str!("feed.rs")] {
        assert!(
            include_str!("../../../README.md").contains(&format!("```rust\n{code}```")),
            "{code}"
        );
    }
}

mod session {
    use super::{Reaction, Server, bucket_at};

    include!("session.rs");

    const FOUND: Reaction = Reaction::Answer(200, &[("x-atoll-context", "C1")], "carol");
    const WRITTEN: Reaction = Reaction::Answer(204, &[("x-atoll-context", "C1")], "");
    const ABSENT: Reaction =
        Reaction::Answer(404, &[], r#"{"status":404,"code":"not_found","outcome":"not_applied"}"#);

    #[tokio::test]
    async fn only_a_live_session_has_a_user() {
        let server = Server::start([WRITTEN, FOUND, WRITTEN, FOUND, ABSENT]).await;
        let sessions = bucket_at(&server);
        let id = log_in(&sessions, "carol").await.unwrap();
        assert_eq!(current_user(&sessions, &id).await.unwrap().unwrap(), "carol");
        assert_eq!(current_user(&sessions, &id).await.unwrap(), None, "a logout before the touch");
        for invented in ["", "..", &"a".repeat(2000), &Uuid::new_v4().to_string()] {
            assert_eq!(current_user(&sessions, invented).await.unwrap(), None);
        }
    }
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
