//! Makes calls within a span. `readme.rs` is the block on traces of the client's README.

use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::Instrument;
use tracing_subscriber::prelude::*;

include!("readme.rs");

async fn page(url: &str) -> Result<(), Error> {
    let carts = traced_client(url)?.bucket("carts");
    let absent = carts.get("rust-secret-key").await?;
    carts.put("rust-secret-key", "secret-value").await?;
    carts.put("rust-secret-key", "secret-value").if_unchanged(&absent).await.unwrap_err();
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let exporter = opentelemetry_otlp::SpanExporter::builder().with_http().build()?;
    let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("shop"));
    tracing_subscriber::registry().with(layer).init();

    let url = std::env::var("ATOLL_ENDPOINT")?;
    tokio::runtime::Runtime::new()?.block_on(page(&url).instrument(tracing::info_span!("page")))?;
    Ok(provider.shutdown()?)
}
