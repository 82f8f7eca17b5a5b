//! A whole listing in one response: a line for each key, and a last line that says that nothing is
//! missing. The next page is asked for when the client has taken the one before.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::key::Bucket;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http_body::Frame;
use service_kit::auth::scope::Scope;
use service_kit::http::error::Problem;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::LINES;
use super::details::{self, Page};
use crate::answer::siblings::to_json;
use crate::api::call::Call;
use crate::limits::LIST_RETRY_PAUSE;
use crate::refused::Refused;
use crate::request::list::ListParams;
use crate::state::App;

/// The response that begins with the page `first`.
pub(super) fn respond(
    app: &App,
    parts: Parts,
    bucket: Bucket,
    params: ListParams,
    first: Page,
) -> Response {
    let (sender, pages) = channel(1);
    let app = app.clone();
    let writer = Box::pin(async move {
        let (call, _) = Call::begin(&app, Request::from_parts(parts, Body::empty()));
        write(&call, &bucket, params, first, sender).await
    });
    let mut response = Response::new(Body::new(Lines { writer: Some(writer), pages }));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(LINES));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Writes page after page until the last one.
async fn write(
    call: &Call<'_>,
    bucket: &Bucket,
    mut params: ListParams,
    mut page: Page,
    pages: Sender<Bytes>,
) -> Result<(), Problem> {
    let mut complete = true;
    loop {
        complete &= page.draft.complete;
        let mut lines = Vec::new();
        if let Some(values) = page.values {
            call.permit_again(Scope::Read, bucket)?;
            if pages.send(values.into_lines()).await.is_err() {
                return Ok(());
            }
        } else if let Some(details) = page.details {
            call.permit_again(Scope::Read, bucket)?;
            for key in details {
                lines.extend(to_json(&key)?);
                lines.push(b'\n');
            }
        } else {
            for key in &page.draft.candidates {
                // The text of a key has no character that JSON escapes.
                for part in ["{\"key\":\"", &key.object.key_text(), "\"}\n"] {
                    lines.extend_from_slice(part.as_bytes());
                }
            }
        }
        if page.draft.end.is_none() {
            lines.extend(if complete { "{\"done\":true}\n" } else { INCOMPLETE }.bytes());
        }
        let is_gone = !lines.is_empty() && pages.send(lines.into()).await.is_err();
        let Some(end) = page.draft.end.filter(|_| !is_gone) else { return Ok(()) };
        params.range = params.range.after(&end);
        page = next(call, bucket, &params).await.map_err(|refused| refused.problem)?;
        call.permit_again(Scope::List, bucket)?;
    }
}

/// The last line if some page may lack keys.
const INCOMPLETE: &str = "{\"done\":true,\"complete\":false}\n";

/// The next page. A client that has come this far does not want to begin again because a host has
/// just stopped, so a refusal is final only after the time for a page.
async fn next(call: &Call<'_>, bucket: &Bucket, params: &ListParams) -> Result<Page, Refused> {
    let until = call.app.clock.mono().plus(params.timeout);
    loop {
        let page = async {
            if params.values {
                // The first read of a page counts as its request.
                call.count_item()?;
            }
            details::page(call, bucket, params).await
        };
        let refused = match page.await {
            Ok(page) => return Ok(page),
            Err(refused) => refused,
        };
        let has_time = call.app.clock.remaining(until) > LIST_RETRY_PAUSE;
        if !has_time || !refused.problem.is_retryable() {
            return Err(refused);
        }
        tokio::time::sleep(LIST_RETRY_PAUSE).await;
    }
}

/// The writer of all pages.
type Writer = Pin<Box<dyn Future<Output = Result<(), Problem>> + Send>>;

/// The body: runs the writer, and passes on its pages.
struct Lines {
    /// `None` once it has ended.
    writer: Option<Writer>,
    pages: Receiver<Bytes>,
}

impl HttpBody for Lines {
    type Data = Bytes;
    type Error = Problem;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Problem>>> {
        if let Some(writer) = &mut self.writer
            && let Poll::Ready(end) = writer.as_mut().poll(cx)
        {
            self.writer = None;
            if let Err(problem) = end {
                tracing::warn!(%problem, "a listing is cut off, as a page was refused");
                return Poll::Ready(Some(Err(problem)));
            }
        }
        self.pages.poll_recv(cx).map(|page| page.map(|lines| Ok(Frame::data(lines))))
    }
}
