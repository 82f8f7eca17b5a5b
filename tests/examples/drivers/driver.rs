//! The driver of client-lib/README.md. The included files are blocks of that page.

use std::collections::HashMap;
use std::io::Write;
use std::time::Duration;

use atoll_client::{Client, ClientBuilder, GetResult};

/// What the page prints is no response.
macro_rules! println {
    ($($argument:tt)*) => { eprintln!($($argument)*) };
}

mod cart {
    include!("cart.rs");
}

mod session {
    include!("session.rs");
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn test_settings() -> ClientBuilder {
    let endpoint = std::env::var("ATOLL_ENDPOINT").expect("the test sets the endpoint");
    Client::builder().endpoints([endpoint]).timeout(Duration::from_secs(60))
}

async fn respond(
    client: &Client,
    pages: &mut HashMap<String, GetResult>,
    words: &[&str],
) -> Result<String, Failure> {
    let carts = client.bucket("carts");
    let sessions = client.bucket("sessions");
    match *words {
        ["quick_start"] => {
            // It starts a runtime of its own.
            tokio::task::spawn_blocking(cart::main).await??;
            Ok(env!("CUSTOMER").to_owned())
        }
        ["add", user, product, quantity, click] => {
            cart::add(&carts, user, product, quantity.parse()?, click.parse()?).await?;
            Ok("ok".to_owned())
        }
        ["show", user] => {
            let page = pages.len().to_string();
            pages.insert(page.clone(), carts.get(user).await?);
            Ok(page)
        }
        ["check_out", user, page] => {
            let is_ordered = cart::check_out(&carts, user, &pages[page]).await?;
            Ok(if is_ordered { "ordered" } else { "refused" }.to_owned())
        }
        ["log_in", user] => Ok(session::log_in(&sessions, user).await?),
        ["current_user", id] => Ok(session::current_user(&sessions, id).await?.unwrap_or_default()),
        ["log_out", id] => {
            session::log_out(&sessions, id).await?;
            Ok("ok".to_owned())
        }
        _ => Err("unknown request".into()),
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let client = test_settings().build()?;
    let mut pages = HashMap::new();
    for request in std::io::stdin().lines() {
        let request = request?;
        let words: Vec<_> = request.split('\t').collect();
        let response = respond(&client, &mut pages, &words).await;
        let line = response.unwrap_or_else(|error| format!("error: {error}"));
        writeln!(std::io::stdout(), "{line}")?;
    }
    Ok(())
}
