//! The Rust client for `just cost clients`. clients.py describes the commands.

use std::error::Error;
use std::time::Duration;

use atoll_client::{Client, GetResult};
use http_body_util::BodyExt;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

const KEYS: usize = 1000;
const VALUE: &[u8] = &[b'x'; 1024];

type Result<T> = std::result::Result<T, Box<dyn Error>>;

async fn connect(address: &str) -> Result<SendRequest<String>> {
    let stream = TcpStream::connect(address).await?;
    let (link, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(link)
}

async fn bare(link: &mut SendRequest<String>, address: &str, key: &str) -> Result<usize> {
    let request = hyper::Request::get(format!("/v1/kv/text/{key}")).header("host", address);
    link.ready().await?;
    let response = link.send_request(request.body(String::new())?).await?;
    Ok(response.into_body().collect().await?.to_bytes().len())
}

fn size(read: GetResult) -> Result<usize> {
    Ok(read.into_one()?.ok_or("the key has no value")?.value.len())
}

async fn read_all(client: &Client, bucket: &str) -> Result<usize> {
    let bucket = client.bucket(bucket);
    let gets = (0..KEYS).map(|number| bucket.get(format!("key{number}")));
    let mut answers = gets.fold(client.batch(), |batch, get| batch.add(get)).await;
    let last = answers.pop().ok_or("the batch has no result")??;
    size(last.into_get().ok_or("the result is not that of a get")?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let url = std::env::args().nth(1).ok_or("the URL is missing")?;
    let address = url.trim_start_matches("http://");
    let client = Client::builder().endpoints([&url]).timeout(Duration::from_secs(60)).build()?;
    let sessions = client.bucket("sessions");
    let texts = client.bucket("text");
    // The runtime must keep running meanwhile, to notice the connections that the router closes.
    while let Some(command) =
        tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?
    {
        let command = command?;
        let (name, count) = command.split_once(' ').ok_or("the count is missing")?;
        let mut link = connect(address).await?;
        let mut total = 0;
        for number in 0..count.parse::<usize>()? {
            let key = format!("key{}", number % KEYS);
            total += match name {
                "bare" => bare(&mut link, address, &key).await?,
                "get" => size(texts.get(key).await?)?,
                "save" => sessions.put(key, VALUE).await.map(|_| VALUE.len())?,
                bucket => read_all(&client, bucket).await?,
            };
        }
        println!("{total}");
    }
    Ok(())
}
