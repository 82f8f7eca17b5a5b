//! Messages of many operations at a node of the tests. Each operation is done as a single request.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use dynamo_core::versions::messages::operations::{
    OperationMessage, OperationResult, Refusal, ResponseLine, decode_operations, encode_line,
};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use http::HeaderMap;
use http_body::Frame;
use http_body_util::BodyExt;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use tokio::sync::mpsc;

use super::node::{Mode, Node, coordinate, coordinate_get};

/// A key whose operations are never answered.
pub(crate) const SLOW_KEY: &str = "never-answered";

type Part = Result<Bytes, axum::Error>;

pub(super) async fn operations(
    State(node): State<Arc<Node>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Mode::ListsOnly(code) = node.mode() {
        return Problem::new(code, "it only lists").into_response();
    }
    if matches!(node.mode(), Mode::HangUpThenRefuse) {
        node.set(Mode::Refuse(ErrorCode::Overloaded, Outcome::NotApplied));
        // This ends the task of the connection.
        std::panic::resume_unwind(Box::new(()));
    }
    node.messages.fetch_add(1, Ordering::Relaxed);
    let (sender, parts) = mpsc::unbounded_channel();
    for (index, (line, value)) in decode_operations(body).unwrap().into_iter().enumerate() {
        let (node, headers, sender) = (State(Arc::clone(&node)), headers.clone(), sender.clone());
        tokio::spawn(async move {
            let response = match &*line.op {
                OperationMessage::Get(get) if get.key == SLOW_KEY => return sender.closed().await,
                OperationMessage::Get(get) => {
                    coordinate_get(node, headers, encode_frame(get, []).unwrap()).await
                }
                OperationMessage::Put(put) => {
                    coordinate(node, headers, encode_frame(put, [&value]).unwrap()).await
                }
                OperationMessage::Edit(_) => {
                    Problem::new(ErrorCode::NotImplemented, "only real nodes edit").into_response()
                }
            };
            sender.send(answer(index, response).await).ok();
        });
    }
    Body::new(Parts(parts)).into_response()
}

/// The answer to a single request as a line. Garbage stays garbage.
async fn answer(index: usize, response: Response) -> Part {
    let (head, body) = response.into_parts();
    let body = body.collect().await?.to_bytes();
    let (result, values) = if head.status.is_success() {
        let Ok((answer, _)) = decode_frame(body.clone()) else { return Ok("garbage\n".into()) };
        let start = 8 + u32::from_be_bytes(body[4..8].try_into().unwrap()) as usize;
        (OperationResult::Got(answer), body.slice(start..))
    } else {
        let headers = head.headers.iter();
        let refusal = Refusal {
            status: head.status.as_u16(),
            headers: headers.map(|(k, v)| (k.to_string(), v.to_str().unwrap().into())).collect(),
            problem: serde_json::from_slice(&body).unwrap(),
        };
        (OperationResult::Refused(refusal), Bytes::new())
    };
    let mut out = Vec::new();
    encode_line(&ResponseLine { index, result }, [&values], &mut out).unwrap();
    Ok(out.into())
}

struct Parts(mpsc::UnboundedReceiver<Part>);

impl http_body::Body for Parts {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.0.poll_recv(cx).map(|part| part.map(|part| part.map(Frame::data)))
    }
}
