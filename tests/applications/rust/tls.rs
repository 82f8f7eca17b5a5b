//! Uses the client over TLS, beside rustls and reqwest of its own.

use std::env::var;
use std::time::Duration;

use atoll_client::{Client, Mode};
use rustls::crypto::CryptoProvider;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = Client::builder()
        .endpoints([var("ATOLL_ENDPOINT")?])
        .ca_pem(std::fs::read(var("ATOLL_CA_FILE")?)?)
        .api_key(var("ATOLL_API_KEY")?)
        .timeout(Duration::from_secs(60));
    if let Err(error) = builder.clone().build() {
        println!("{error}");
    }
    assert!(CryptoProvider::get_default().is_none(), "the client has installed a provider");

    // This panics if reqwest has TLS without a provider.
    reqwest::Client::builder().build()?;
    // This installs the only provider of rustls, and panics if there are two.
    let _ = rustls::ClientConfig::builder();

    for mode in [Mode::Routed, Mode::PartitionAware] {
        let notes = builder.clone().mode(mode).build()?.bucket("notes");
        notes.put("today", "rain").await?;
        assert!(!notes.get("today").await?.versions.is_empty());
    }
    println!("stored");
    Ok(())
}
