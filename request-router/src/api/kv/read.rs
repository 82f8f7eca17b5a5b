//! GET and HEAD of an object.

use axum::response::Response;
use dynamo_core::params::Reconciliation;
use dynamo_core::wire::headers::{CONTEXT, RECONCILIATION};
use http::{HeaderValue, Method};
use service_kit::header_name;

use crate::answer;
use crate::api::call::Call;
use crate::operations::holding;
use crate::refused::Refused;
use crate::request::accept::{Accept, JSON, not_acceptable};
use crate::request::conditions;
use crate::request::params::GetParams;

/// Handles a GET or HEAD.
pub(super) async fn read(call: &Call<'_>) -> Result<Response, Refused> {
    let object = call.object()?;
    let ring = call.app.ring()?;
    let props = ring.view.bucket(object.bucket());
    let params = GetParams::read(call.query(), call.headers(), &props)?;
    if params.options.explain {
        // An explanation shows nodes, and the response of each of them.
        call.permit_admin()?;
    }
    if params.watch {
        // Boxed because it is rare: inline it would enlarge every request's future.
        return Box::pin(super::watch::watch(call, object, &params)).await;
    }
    let accept = Accept::parse(call.headers())?;
    if params.options.explain && !accept.takes(JSON) {
        return Err(not_acceptable(JSON).into());
    }
    let condition = conditions::parse(call.headers())?;
    let context = call.headers().get(header_name!(CONTEXT)).and_then(|value| value.to_str().ok());
    let is_head = *call.method() == Method::HEAD;
    let mut get = params.get(object, context, call.started());
    get.values = (!is_head || params.options.as_change) && !params.options.explain;
    let mut found = call.app.get(&get, call.origin()).await?;
    if params.options.explain {
        return Ok(answer::explain::respond(&ring, &get.object, &found)?);
    }
    if !get.values && found.versions.siblings.len() > 1 {
        // The length of a document of siblings is only known by writing it.
        get.values = true;
        found = call.app.get(&get, call.origin()).await?;
    }
    let wish =
        answer::read::Wish { params: &params, accept: &accept, condition: condition.as_ref() };
    let mut answered = answer::read::respond(&found, wish);
    if props.reconciliation == Reconciliation::Lww {
        let headers = match &mut answered {
            Ok(response) => response.headers_mut(),
            Err(refused) => &mut refused.headers,
        };
        headers.insert(header_name!(RECONCILIATION), HeaderValue::from_static("lww"));
    }
    Ok(holding(answered?, &found))
}
