//! One keep-alive connection to a router, as cheap as the generator can make it.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::driver::BenchError;
use crate::tls::Tls;

/// A response, reduced to what a benchmark looks at.
#[derive(Debug, Clone)]
pub struct Reply {
    pub status: StatusCode,
    /// The causal context, if the response has one.
    pub context: Option<String>,
    /// Number of siblings that the response reports.
    pub siblings: u32,
    /// The body: a value, or the server's reason for a refusal.
    pub body: Bytes,
}

/// A connection that reopens itself after a failure, and after a call that was abandoned. The late
/// response to such a call is ignored.
#[derive(Debug)]
pub struct Connection {
    target: String,
    authorization: Option<String>,
    tls: Option<Tls>,
    /// `None` while a call is under way.
    sender: Option<SendRequest<Full<Bytes>>>,
}

impl Connection {
    /// A connection to `target` that presents `api_key`. It uses `tls` if that is given, and opens
    /// at the first request.
    pub fn new(target: &str, api_key: Option<&str>, tls: Option<Tls>) -> Self {
        let authorization = api_key.map(|key| format!("Bearer {key}"));
        Self { target: target.to_owned(), authorization, tls, sender: None }
    }

    /// Sends one request and reads the whole response.
    ///
    /// # Errors
    /// [`BenchError::Connection`]; the next call opens a new connection.
    pub async fn call(
        &mut self,
        method: Method,
        path: &str,
        context: Option<&str>,
        body: Bytes,
    ) -> Result<Reply, BenchError> {
        let mut request = Request::builder().method(method).uri(path).header(HOST, &self.target);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(context) = context {
            request = request.header("x-atoll-context", context);
        }
        let request = request.body(Full::new(body)).map_err(BenchError::connection)?;
        let mut sender = self.open().await?;
        sender.ready().await.map_err(BenchError::connection)?;
        let response = sender.send_request(request).await.map_err(BenchError::connection)?;
        let status = response.status();
        let text = |name| response.headers().get(name).and_then(|v| v.to_str().ok());
        let context = text("x-atoll-context").map(str::to_owned);
        let siblings = text("x-atoll-siblings").and_then(|n| n.parse().ok()).unwrap_or(0);
        let body = response.into_body().collect().await.map_err(BenchError::connection)?;
        self.sender = Some(sender);
        Ok(Reply { status, context, siblings, body: body.to_bytes() })
    }

    /// The open connection, or a new one.
    async fn open(&mut self) -> Result<SendRequest<Full<Bytes>>, BenchError> {
        if let Some(open) = self.sender.take().filter(|sender| !sender.is_closed()) {
            return Ok(open);
        }
        let failed = |error| BenchError::Connection(format!("{}: {error}", self.target));
        let stream = TcpStream::connect(&self.target).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(BenchError::connection)?;
        match &self.tls {
            None => speak(stream).await,
            Some(tls) => speak(tls.secure(&self.target, stream).await?).await,
        }
    }
}

/// Starts HTTP on a connection.
async fn speak<S>(stream: S) -> Result<SendRequest<Full<Bytes>>, BenchError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(BenchError::connection)?;
    // The task ends with the connection; its error reaches us through the sender.
    tokio::spawn(connection);
    Ok(sender)
}
