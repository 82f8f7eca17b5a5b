//! A shopping cart that two devices share.
//!
//! ```text
//! atoll dev &
//! cargo run -p atoll-client --example cart -- http://127.0.0.1:7700
//! ```

#![allow(clippy::print_stdout, reason = "the example prints its result")]

use atoll_client::{Bucket, Change, Client, GetResult, Outcome, PutId};
use sha2::{Digest, Sha256};
use uuid::Uuid;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Concurrent changes merge. The idempotency key makes a double click count once.
async fn add(carts: &Bucket, user: &str, product: &str, quantity: i64, click: Uuid) -> Result<()> {
    let line = Change::update([(product, Change::increment(quantity))]);
    let change = Change::update([("lines", line)]);
    carts.change(user, change).idempotency_key(PutId(click.as_u128())).await?;
    Ok(())
}

/// Orders the lines that the customer saw. Returns false if the cart is empty or has changed.
/// Repeating a successful call makes no second order, but can return true again, even after a
/// change. So the payment's idempotency key must be the order's ID.
async fn check_out(carts: &Bucket, user: &str, shown: &GetResult) -> Result<bool> {
    let Some(version) = shown.clone().into_one()? else { return Ok(false) };
    let cart: serde_json::Value = serde_json::from_slice(&version.value)?;
    let Some(lines) = cart["lines"].as_object().filter(|lines| !lines.is_empty()) else {
        return Ok(false);
    };
    // An order's ID is a hash of the cart's key and its ETag.
    let etag = shown.etag.as_ref().ok_or("the cart has no ETag")?;
    let id = u128::from_be_bytes(Sha256::digest(format!("{user} {etag}"))[..16].try_into()?);
    for _ in 0..3 {
        let order = lines.iter().map(|(line, quantity)| format!("{id:032x} {quantity} {line}"));
        let fields = [("lines", Change::drop(lines.keys())), ("orders", Change::add(order))];
        let change = carts.change(user, Change::update(fields)).idempotency_key(PutId(id));
        let Err(error) = change.if_unchanged(shown).await else { return Ok(true) };
        let has_lost = matches!(error.code(), Some("precondition_failed" | "conflict"));
        if !has_lost && error.outcome() != Outcome::Unknown {
            return Err(error.into());
        }
        // This call or another click may have placed the order.
        let now = carts.get(user).await?;
        if now.etag != shown.etag {
            let Some(version) = now.into_one()? else { return Ok(false) };
            let cart: serde_json::Value = serde_json::from_slice(&version.value)?;
            let mut orders = cart["orders"].as_array().into_iter().flatten();
            let prefix = format!("{id:032x} ");
            return Ok(orders.any(|item| item.as_str().is_some_and(|it| it.starts_with(&prefix))));
        }
    }
    Err("the checkout has not ended; repeat the call".into())
}

#[tokio::main]
async fn main() -> Result<()> {
    let endpoint = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:7700".to_owned());
    let client = Client::builder().endpoints([endpoint]).build()?;
    let carts = client.bucket("carts");

    // Checkout turns what the phone shows into an order.
    add(&carts, "erin", "book", 1, Uuid::new_v4()).await?;
    let on_phone = carts.get("erin").await?;
    println!("ordered: {}", check_out(&carts, "erin", &on_phone).await?);

    // The laptop needs no read to add pens.
    add(&carts, "erin", "pen", 3, Uuid::new_v4()).await?;
    for cart in &carts.get("erin").await?.versions {
        println!("after checkout: {}", String::from_utf8_lossy(&cart.value));
    }
    Ok(())
}
