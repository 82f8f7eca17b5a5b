//! Many operations in one message.

use std::net::SocketAddr;

use dynamo_core::versions::messages::operations::{
    COORDINATE_OPERATIONS_PATH, OperationResult, ResponseReader,
};
use http::{HeaderMap, Method};
use service_kit::http::error::{ErrorCode, Problem};

use crate::client::{Client, r, w};
use crate::cluster::Cluster;

fn get(key: &str, options: &str, timeout_ms: u64) -> String {
    let get = format!(r#"{{"bucket":"b","key":"{key}","values":true{options}}}"#);
    format!("{{\"op\":{{\"get\":{get}}},\"timeout_ms\":{timeout_ms}}}\n")
}

fn put(key: &str, id: u8, value: &str) -> String {
    let content = format!(r#"{{"kind":"value","len":{}}}"#, value.len());
    let put = format!(r#"{{"bucket":"b","key":"{key}","put_id":"{id:032x}","content":{content}}}"#);
    format!("{{\"op\":{{\"put\":{put}}}}}\n{value}")
}

/// The answers in the order of their arrival: the index, and the values or the code of the refusal.
async fn send(to: SocketAddr, lines: &[String]) -> Result<Vec<(usize, String)>, Problem> {
    let (client, body) = (Client::new(1), lines.concat().into());
    let call =
        client.call(to, Method::POST, COORDINATE_OPERATIONS_PATH, HeaderMap::new(), body, 50_000);
    let mut reader = ResponseReader::default();
    reader.push(call.await?.body);
    let answers = std::iter::from_fn(|| reader.take().unwrap());
    let told = answers.map(|(line, values)| match line.result {
        OperationResult::Got(_) => (line.index, String::from_utf8(values.concat()).unwrap()),
        OperationResult::Written(_) => (line.index, "written".to_owned()),
        OperationResult::Outranked(_) => (line.index, "outranked".to_owned()),
        OperationResult::Refused(refusal) => (line.index, refusal.problem["code"].to_string()),
    });
    Ok(told.collect())
}

fn texts(mut answers: Vec<(usize, String)>) -> Vec<String> {
    answers.sort();
    answers.into_iter().map(|(_, text)| text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operation_has_its_own_answer_and_all_replicas_get_the_writes() {
    let cluster = Cluster::start(3).await;
    let writes = [put("a", 1, "one\n"), put("", 2, "two"), put("c", 3, "")];
    let written = send(cluster.address(1), &writes).await.unwrap();
    assert_eq!(texts(written), ["written", "\"empty_key\"", "written"]);
    for id in 1..=3 {
        Client::new(2).until_replica(cluster.address(id), "a", &["one\n"]).await;
    }
    let reads = [get("a", r#","r":9"#, 40_000), get("a", "", 40_000), get("none", "", 40_000)];
    let read = send(cluster.address(2), &reads).await.unwrap();
    assert_eq!(texts(read), ["\"bad_parameter\"", "one\n", ""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_message_has_no_effect() {
    let cluster = Cluster::start(1).await;
    let refused = send(cluster.address(1), &[put("a", 1, "v"), "{}".to_owned()]).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::BadFrame);
    assert_eq!(refused.detail(), "invalid operation line: missing field `op`");
    let read = Client::new(2).get(cluster.address(1), "a", r(1)).await.unwrap();
    assert_eq!(read.answer.versions.context, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_slow_operation_holds_up_no_other_and_ends_at_its_own_deadline() {
    let mut cluster = Cluster::start(3).await;
    Client::new(2).put(cluster.address(1), "a", "v", w(3)).await.unwrap();
    let _silent = cluster.silence(3).await;
    // Long enough for the other one to end first on a machine that stalls.
    let reads = [get("a", r#","r":3"#, 8_000), get("a", r#","r":1"#, 40_000)];
    let read = send(cluster.address(1), &reads).await.unwrap();
    assert_eq!(read[0], (1, "v".to_owned()));
    assert!(["\"deadline_exceeded\"", "\"quorum_unavailable\""].contains(&&*read[1].1), "{read:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operation_takes_a_slot() {
    let mut cluster = Cluster::start_with(3, |config| config.limits.coordinated = 2).await;
    let silent = cluster.silence(3).await;
    let reads = vec![get("a", r#","r":3"#, 40_000); 3];
    // The operations of a message begin together, and two of them wait for the silent node.
    let end_the_wait = async move { drop(silent.accept().await.unwrap()) };
    let (read, ()) = tokio::join!(send(cluster.address(1), &reads), end_the_wait);
    let read = read.unwrap();
    assert_eq!(read[0], (2, "\"overloaded\"".to_owned()), "{read:?}");
    assert_eq!(
        send(cluster.address(1), &[get("a", "", 40_000)]).await.unwrap(),
        [(0, String::new())]
    );
}

/// The message has 50 of its 60 seconds left.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_whose_time_has_passed_on_the_way_is_not_applied() {
    let cluster = Cluster::start(3).await;
    let late = put("a", 1, "v").replace("}}}}", r#"}}},"timeout_ms":9000}"#);
    let answers = send(cluster.address(1), &[late, get("a", "", 60_000)]).await.unwrap();
    assert_eq!(texts(answers), ["\"deadline_exceeded\"", ""]);
}
