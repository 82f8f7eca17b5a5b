//! POST and PATCH of objects: changes of values that merge by themselves, and touches.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::requests::routing::Purpose;
use dynamo_core::versions::messages::coordinate::{
    COORDINATE_EDIT_PATH, ContentDto, EditMessage, Evidence, PutAnswer, VersionsView,
};
use dynamo_core::versions::state::change::Change;
use dynamo_core::wire::headers::{EXPIRES_AT, META_PREFIX};
use serde::de::IgnoredAny;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::json::parse_strict;
use service_kit::text::without_bom;

use super::coordinate::CoordinatorMessage;
use super::write::Write;
use crate::answer::{self, Coordinated};
use crate::api::call::Call;
use crate::refused::Refused;
use crate::request::accept::Accept;
use crate::request::params::{CHANGE_PARAMETERS, PutParams};
use crate::request::{bad_header, digest, headers};

impl CoordinatorMessage for EditMessage {
    const PATH: &'static str = COORDINATE_EDIT_PATH;
    const PURPOSE: Purpose = Purpose::Write;
    const UNREAD: Outcome = Outcome::Unknown;
    type Answer = PutAnswer;
    type Rest = ();

    fn split(answer: PutAnswer) -> (VersionsView, Evidence, ()) {
        (answer.versions, answer.evidence, ())
    }
}

/// Answers a POST to an object.
pub(super) async fn change(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let write =
        Write::new(call, call.object()?, &CHANGE_PARAMETERS, headers::put_id(call.headers())?)?;
    let accept = checked_head(call)?;
    let (json, _in_flight) = write.value(call, body).await?;
    digest::check(call.headers(), &json)?;
    let json = json.slice_ref(without_bom(&json));
    check_change(&json)?;
    respond(&write, &write.edit(call, Some(json)).await?, &accept)
}

/// Answers a PATCH.
pub(super) async fn touch(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let object = call.object()?;
    let params = PutParams::read_touch(call.query(), call.headers(), &call.props(&object)?)?;
    let write = Write::with_params(call, object, params, headers::put_id(call.headers())?)?;
    let accept = checked_head(call)?;
    if !without_bom(&write.value(call, body).await?.0).trim_ascii().is_empty() {
        let detail = "PATCH sets the expiry and has no body; a change is sent with POST";
        return Err(Problem::new(ErrorCode::BadRequest, detail).into());
    }
    respond(&write, &write.edit(call, None).await?, &accept)
}

/// Refuses the headers of a put that would have no effect here.
fn checked_head(call: &Call<'_>) -> Result<Accept, Problem> {
    let mut names = call.headers().keys().map(http::HeaderName::as_str);
    match names.find(|name| name.starts_with(META_PREFIX) || *name == EXPIRES_AT) {
        Some(name) => Err(bad_header(name, "is only allowed in a put")),
        None => Accept::parse(call.headers()),
    }
}

fn respond(write: &Write, found: &Coordinated, accept: &Accept) -> Result<Response, Refused> {
    if write.params.return_body {
        return Ok(answer::write::with_versions(found, accept)?);
    }
    Ok(answer::write::done(found))
}

/// Checks that `json` is a change, and returns it.
///
/// # Errors
/// If it is not strict JSON, or no change.
pub fn check_change(json: &[u8]) -> Result<Change, Problem> {
    parse_strict::<IgnoredAny>(json).map_err(|problem| {
        let detail =
            format!("{}; a change is JSON, other values are stored by a put", problem.detail());
        Problem::new(problem.code(), detail)
    })?;
    Change::parse(json).map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))
}

impl Write {
    /// Sends a change to a coordinator, or a touch if there is no `change`.
    pub(in crate::api) async fn edit(
        &self,
        call: &Call<'_>,
        change: Option<Bytes>,
    ) -> Result<Coordinated, Refused> {
        let not_yet = |who: &str| {
            let detail = format!("changes and touches need all hosts upgraded; {who} is not");
            Refused::from(
                Problem::new(ErrorCode::NotImplemented, detail).outcome(Outcome::NotApplied),
            )
        };
        if let Some(node) = call.app.ring()?.view.node_without_states() {
            if node.holds.is_none() {
                // It has told nothing yet, whatever release it runs.
                let detail = format!("{} is starting", node.name);
                return Err(Problem::new(ErrorCode::NotReady, detail).into());
            }
            return Err(not_yet(&node.name));
        }
        let (touch, json) = (change.is_none(), change.unwrap_or_default());
        let write = self.message(ContentDto::Value {
            len: json.len(),
            content_type: None,
            meta: Vec::new(),
            expires_at: self.expires_at(call.app),
            kept_expires_at: None,
        });
        let message =
            EditMessage { write, touch, is_named: self.is_named, convert: self.params.convert };
        match call.coordinate(&message, Some(&json), self.options(call)).await {
            Ok((found, (), _)) => Ok(found),
            Err(Refused { problem, .. })
                if problem.code() == ErrorCode::UnknownRoute
                    && problem.known_outcome() == Outcome::NotApplied =>
            {
                Err(not_yet("a replica of the key"))
            }
            Err(refused) => Err(refused),
        }
    }
}
