//! A shopping cart that two devices use at the same time.
//!
//! ```text
//! atoll dev &
//! cargo run -p atoll-client --example cart -- http://127.0.0.1:7700
//! ```

#![expect(clippy::print_stdout, reason = "the example prints its result")]

use atoll_client::{Change, Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoint = std::env::args().nth(1).unwrap_or_else(|| "http://127.0.0.1:7700".to_owned());
    let client = Client::builder().endpoints([endpoint]).build()?;
    let carts = client.bucket("carts");
    let add = |line, quantity| {
        Change::update([("lines", Change::update([(line, Change::increment(quantity))]))])
    };

    // The phone shows a book, and the laptop then adds pens.
    carts.change("erin", add("book", 1)).await?;
    let on_phone = carts.get("erin").await?;
    carts.change("erin", add("pen", 3)).await?;

    // Checkout on the phone turns only what the phone has shown into an order, named by the ETag.
    let order = Change::add([format!("{} 1 book", on_phone.etag.unwrap_or_default())]);
    let checkout = [("lines", Change::drop(["book"])), ("orders", order)];
    carts.change("erin", Change::update(checkout)).context(on_phone.context).await?;
    for cart in &carts.get("erin").await?.versions {
        println!("after checkout: {}", String::from_utf8_lossy(&cart.value));
    }
    Ok(())
}
