//! Writes changes of the cluster to the audit log: before the change is passed on, and again with
//! its outcome.
//!
//! Invariant: a change is refused if it cannot be written to the log. Of the changes of objects,
//! only bulk [`service_kit::bulk_deletes`] are logged.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use dynamo_core::operators::messages::backup::{
    BACKUP_KEYS_PATH, BACKUP_RECORDS_PATH, BACKUP_SUMS_PATH,
};
use http::Method;
use service_kit::audit::{AuditLog, Event};
use service_kit::auth::api_keys::{Principal, source_of};
use service_kit::http::entrance::shed;
use service_kit::http::error::{ErrorCode, Problem, escape_echo};
use service_kit::http::request_id::RequestId;
use std::sync::Arc;

use crate::guard::Needs;
use crate::routes::Need;

/// Finds the requests that change the cluster, and writes them to the log.
#[derive(Debug, Clone)]
pub struct Changes {
    log: AuditLog,
    needs: Needs,
}

impl Changes {
    /// Writes the changes of all routes to `log`.
    pub fn new(log: AuditLog) -> Self {
        Self { log, needs: Needs::of_all_routes() }
    }

    /// The entry of a request; `None` if the request does not change the cluster.
    fn event(&self, request: &Request) -> Option<Event> {
        let reads = matches!(*request.method(), Method::GET | Method::HEAD)
            || [BACKUP_SUMS_PATH, BACKUP_KEYS_PATH, BACKUP_RECORDS_PATH]
                .contains(&request.uri().path());
        if reads || self.needs.of(request) != Some(Need::Admin) {
            return None;
        }
        let extensions = request.extensions();
        let principal = extensions.get::<Arc<Principal>>();
        let id = extensions.get::<RequestId>();
        let path = escape_echo(request.uri().path().as_bytes());
        Some(Event {
            principal: principal.map_or(String::new(), |who| who.id().to_string()),
            source: source_of(request).to_string(),
            action: format!("{} {path}", request.method()),
            outcome: "asked".to_owned(),
            request_id: id.map_or(String::new(), |id| id.as_str().to_owned()),
        })
    }
}

/// The axum middleware of [`Changes`]. It goes behind the entrance, which identifies the caller.
pub async fn enter_changes(
    State(changes): State<Changes>,
    request: Request,
    next: Next,
) -> Response {
    let Some(event) = changes.event(&request) else { return next.run(request).await };
    if let Err(error) = changes.log.record(event.clone()).await {
        tracing::error!(%error, "the audit log cannot be written: a change is refused");
        let detail = "the change could not be entered in the audit log";
        return Problem::new(ErrorCode::StoreUnavailable, detail).into_response();
    }
    let mut response = next.run(request).await;
    // The log has the status that the client gets.
    shed(&mut response);
    let outcome = response.status().as_u16().to_string();
    if let Err(error) = changes.log.record(Event { outcome, ..event }).await {
        tracing::error!(%error, "the outcome of a change could not be entered in the audit log");
    }
    response
}
