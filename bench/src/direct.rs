//! Requests through the Rust client, with results in the form of a router's responses.

use atoll_client::{Context, Error, Get, Put};
use bytes::Bytes;
use hyper::StatusCode;

use crate::connection::Reply;
use crate::driver::BenchError;

pub(crate) async fn get(get: Get) -> Result<Reply, BenchError> {
    get.await.map_or_else(failure, |read| {
        let status = if read.versions.is_empty() { StatusCode::NOT_FOUND } else { StatusCode::OK };
        Ok(reply(status, read.context, read.versions.len()))
    })
}

pub(crate) async fn put(put: Put, context: Option<&str>) -> Result<Reply, BenchError> {
    put.context(context.map(Context::from_token)).await.map_or_else(failure, |written| {
        Ok(reply(StatusCode::NO_CONTENT, written.context, written.siblings.unwrap_or(0)))
    })
}

fn reply(status: StatusCode, context: Option<Context>, siblings: usize) -> Reply {
    let siblings = u32::try_from(siblings).unwrap_or(u32::MAX);
    Reply {
        status,
        context: context.map(|context| context.to_string()),
        siblings,
        body: Bytes::new(),
    }
}

fn failure(error: Error) -> Result<Reply, BenchError> {
    match error {
        Error::Refused { problem, .. } => {
            let status = StatusCode::from_u16(problem.status).map_err(BenchError::connection)?;
            let body = serde_json::json!({"code": problem.code, "detail": problem.detail});
            Ok(Reply { body: body.to_string().into(), ..reply(status, None, 0) })
        }
        Error::Timeout { timeout, .. } => Err(BenchError::Timeout(timeout)),
        other => Err(BenchError::connection(other)),
    }
}
