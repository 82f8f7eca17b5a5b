//! Sessions: short-lived values for which last-write-wins is good enough.
//!
//! ```text
//! atoll dev &
//! cargo run -p atoll-client --example session -- http://127.0.0.1:7700
//! ```
//! The bucket reconciles concurrent versions itself (`lww`), and sessions expire by themselves.

#![allow(clippy::print_stdout, reason = "the example talks to people")]

use std::time::Duration;

use atoll_client::{BucketPatch, Client, Error};
use sha2::{Digest, Sha256};
use uuid::Uuid;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoint = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:7700".to_owned());
    let client = Client::builder().endpoints([endpoint]).build()?;
    let patch = BucketPatch { delete_wins: Some(true), ..BucketPatch::default() };
    let props = client.cluster().patch_bucket("sessions", &patch, false).await?.props;

    // The properties reach every host by gossip. A put before that would leave two versions.
    let sessions = client.bucket("sessions");
    while client.cluster().bucket_props("sessions").await?.props != props {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;

    // Keys appear in URLs, and so in logs. The key is therefore a hash of the session ID.
    let id = Uuid::new_v4().to_string();
    let key: String = Sha256::digest(id).iter().map(|byte| format!("{byte:02x}")).collect();
    sessions.put(&key, r#"{"user":"alice","page":1}"#).ttl(Duration::from_secs(60)).await?;

    // A save that is based on a read cannot undo a logout that came after that read.
    let read = sessions.get(&key).await?;
    if !read.versions.is_empty() {
        let save = sessions.put(&key, r#"{"user":"alice","page":2}"#).based_on(&read);
        save.ttl(Duration::from_secs(2)).await?;
    }
    match sessions.get_one(&key).await? {
        Some(session) => println!("session: {}", String::from_utf8_lossy(&session.value)),
        None => println!("no session"),
    }

    tokio::time::sleep(Duration::from_secs(3)).await;
    match sessions.get_one(&key).await? {
        Some(session) => println!("session: {}", String::from_utf8_lossy(&session.value)),
        None => println!("the session has expired"),
    }
    Ok(())
}
