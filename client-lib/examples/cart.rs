//! A shopping cart that two devices use at the same time.
//!
//! ```text
//! atoll dev &
//! cargo run -p atoll-client --example cart -- http://127.0.0.1:7700
//! ```

#![expect(clippy::print_stdout, reason = "the example prints its result")]

use atoll_client::{Change, Client, Error};
use sha2::{Digest, Sha256};

// ETags repeat across keys, so an order's ID is a hash of the cart's key and its ETag.
fn order_id(user: &str, etag: &str) -> String {
    let hash = Sha256::digest(format!("{user} {etag}"));
    format!("{:032x}", u128::from_be_bytes(std::array::from_fn(|index| hash[index])))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoint = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:7700".to_owned());
    let client = Client::builder().endpoints([endpoint]).build()?;
    let carts = client.bucket("carts");
    let add = |line, quantity| {
        Change::update([("lines", Change::update([(line, Change::increment(quantity))]))])
    };

    carts.change("erin", add("book", 1)).await?;
    let on_phone = carts.get("erin").await?;

    // Checkout turns what the phone shows into an order. If the cart has changed,
    // it fails with `precondition_failed`, and the shop reads it again.
    let etag = on_phone.etag.unwrap_or_default();
    let order = Change::add([format!("{} 1 book", order_id("erin", &etag))]);
    let checkout = Change::update([("lines", Change::drop(["book"])), ("orders", order)]);
    carts.change("erin", checkout).context(on_phone.context).if_match(etag).await?;

    // The laptop needs no read to add pens.
    carts.change("erin", add("pen", 3)).await?;
    for cart in &carts.get("erin").await?.versions {
        println!("after checkout: {}", String::from_utf8_lossy(&cart.value));
    }
    Ok(())
}
