//! POST and PATCH of objects: changes of values that merge by themselves, and touches.

use axum::body::Body;
use axum::response::Response;
use dynamo_core::versions::record::expiry::ExpiryRule;
use dynamo_core::wire::headers::{EXPIRES_AT, META_PREFIX};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::check_change;
use service_kit::text::without_bom;

use super::write::{head, read_body, with_params};
use crate::answer::{self, Coordinated};
use crate::api::call::Call;
use crate::operations::holding;
use crate::operations::{Action, Write};
use crate::refused::Refused;
use crate::request::accept::Accept;
use crate::request::params::{CHANGE_PARAMETERS, PutParams};
use crate::request::{bad_header, digest};

/// Handles a POST to an object.
pub(super) async fn change(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let (mut write, params) = head(call, call.object()?, &CHANGE_PARAMETERS)?;
    if params.keep_expiry {
        write.session.expiry = ExpiryRule::Kept;
    }
    let accept = checked_head(call)?;
    let (json, _in_flight) = read_body(call, &write, body).await?;
    digest::check(call.headers(), &json)?;
    let json = json.slice_ref(without_bom(&json));
    check_change(&json)?;
    let expires_at = params.expiry.at(call.app.clock.wall());
    let change = Action::Change { json, expires_at, convert: params.convert };
    respond(&write, &call.app.write(&write, change, call.origin()).await?, &accept)
}

/// Handles a PATCH.
pub(super) async fn touch(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let object = call.object()?;
    let props = call.props(&object)?;
    let version = call.app.ring()?.view.cluster_version();
    let params = PutParams::read_touch(call.query(), call.headers(), &props, version)?;
    let write = with_params(call, object, &params)?;
    let accept = checked_head(call)?;
    if !without_bom(&read_body(call, &write, body).await?.0).trim_ascii().is_empty() {
        let detail = "PATCH sets the expiry and has no body; a change is sent with POST";
        return Err(Problem::new(ErrorCode::BadRequest, detail).into());
    }
    let expires_at = params.expiry.at(call.app.clock.wall());
    let touch = Action::Touch { expires_at, is_relative: true };
    respond(&write, &call.app.write(&write, touch, call.origin()).await?, &accept)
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
    if write.return_body {
        return Ok(holding(answer::write::with_versions(found, accept)?, found));
    }
    Ok(answer::write::done(found))
}
