//! The Rust client's driver for test_writes.py, which describes the requests.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_client::{Bucket, Change, Client, Error, GetResult, Put, Siblings, Update};

fn action(bucket: &Bucket, key: &str, name: &str) -> Put {
    let field = |name, change| bucket.change(key, Change::update([(name, change)]));
    match name {
        "put" => bucket.put(key, "mine"),
        "delete" => bucket.delete(key),
        "touch" => bucket.touch(key, Duration::from_secs(60)),
        "increment" => field("count", Change::increment(1)),
        "set" => field("count", Change::set(5)),
        "remove" => field("tags", Change::remove(["theirs"])),
        _ => bucket.change(key, Change::drop(["count"])),
    }
}

fn merge(siblings: &Siblings, words: &[&str]) -> Result<Update, Error> {
    let mut texts: Vec<_> = siblings.iter().map(|it| String::from_utf8_lossy(&it.value)).collect();
    texts.sort();
    let has_theirs = texts.iter().any(|text| text == "theirs");
    texts.push("mine".into());
    let text = texts.join("+");
    match words {
        ["json"] => Update::json(&BTreeMap::from([("text", text)])),
        ["delete"] => Ok(if has_theirs { Update::Keep } else { Update::Delete }),
        [_, "type"] => {
            Ok(Update::Put { value: text.into(), content_type: Some("text/csv".to_owned()) })
        }
        _ => Ok(Update::put(text)),
    }
}

async fn only_call(client: &Client, call: Put) -> Result<(), Error> {
    client.batch().add(call).await.remove(0).map(drop)
}

async fn respond(client: &Client, read: &mut GetResult, words: &[&str]) -> Result<bool, Error> {
    let bucket = client.bucket(words[1]);
    let key = words[2];
    let total = |number: &str| BTreeMap::from([("total", number.parse::<f64>().unwrap())]);
    match (words[0], &words[3..]) {
        ("read", []) => *read = bucket.get(key).await?,
        ("write", [name, "context"]) => {
            action(&bucket, key, name).context(read.context.clone()).await?;
        }
        ("write", [name, _]) => {
            action(&bucket, key, name).if_match(read.etag.clone().unwrap_or_default()).await?;
        }
        ("batch_write", [name]) => {
            only_call(client, action(&bucket, key, name).context(read.context.clone())).await?;
        }
        ("update", words) => drop(bucket.update(key, |siblings| merge(siblings, words)).await?),
        ("batch", [other]) => {
            let increment = |key| bucket.change(key, Change::increment(1));
            let results = client.batch().add(increment(key)).add(increment(other)).await;
            return Ok(results.iter().all(Result::is_ok));
        }
        ("store", ["update", number]) => {
            bucket.update(key, |_| Update::json(&total(number))).await?;
        }
        ("store", ["set", number]) => drop(bucket.change(key, Change::set(total(number))).await?),
        ("store", ["batch_set", number]) => {
            only_call(client, bucket.change(key, Change::set(total(number)))).await?;
        }
        _ => panic!("unknown request {words:?}"),
    }
    Ok(true)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = [std::env::var("ATOLL_ENDPOINT")?];
    let client = Client::builder().endpoints(endpoints).timeout(Duration::from_secs(60)).build()?;
    let mut read = GetResult::default();
    for request in std::io::stdin().lines() {
        let request = request?;
        let words: Vec<_> = request.split('\t').collect();
        match respond(&client, &mut read, &words).await {
            Ok(true) => println!("ok"),
            Ok(false) => println!("batch_failed"),
            Err(Error::Parameter { .. } | Error::Merge(_)) => println!("refused"),
            Err(error) => println!("{}", error.name()),
        }
    }
    Ok(())
}
