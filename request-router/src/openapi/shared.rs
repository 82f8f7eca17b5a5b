//! The parts of the description that all operations share: API keys, refusals and headers.

use service_kit::http::error::ErrorCode;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, Content, KnownFormat, Object, ObjectBuilder, OpenApi, Ref, RefOr, Response, Schema,
    SchemaFormat, Type,
};
use utoipa::{IntoParams, Modify, ToSchema};

use super::headers::{self, TraceHeaders};

/// Name of the security scheme.
const API_KEY: &str = "api_key";

/// The media type of refusals.
const PROBLEM_JSON: &str = "application/problem+json";

/// Refusals that every operation may return.
const REFUSALS: [(&str, &str, &str); 4] = [
    ("401", "Unauthorized", "There is no API key, or it is not valid."),
    ("403", "Forbidden", "The API key lacks the scope or the bucket that this needs."),
    (
        "429",
        "TooManyRequests",
        "overloaded: the cluster is too busy; or too_many_requests: the caller has reached a limit of its own. See Retry-After.",
    ),
    ("default", "Refused", "Any other refusal; see its code."),
];

/// A refusal (RFC 9457).
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "described, never built: `service_kit::http::error` writes it")]
pub(super) struct Problem {
    /// The code as a name; not an address to fetch.
    r#type: String,
    /// A few words for people, the same for every occurrence.
    title: String,
    /// The HTTP status.
    status: u16,
    /// The kind of error, for programs.
    #[schema(schema_with = codes)]
    code: String,
    /// One sentence for people.
    detail: String,
    /// `unknown` if a refused write may have been applied, otherwise `not_applied`. A response
    /// below 500 is always `not_applied`.
    outcome: String,
    /// True if the same request may succeed later.
    retryable: bool,
    /// Replies or acknowledgements that were asked for.
    required: Option<u32>,
    /// Replies or acknowledgements that came.
    got: Option<u32>,
    /// The response of each replica; for administrators.
    replicas: Option<Vec<ReplicaResult>>,
    /// The id of the request in the logs.
    request_id: Option<String>,
}

/// The response of one replica.
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "described, never built: `service_kit::http::error` writes it")]
pub(super) struct ReplicaResult {
    /// Node id of the replica.
    node: String,
    /// `ok`, `timeout`, or an error code.
    result: String,
}

/// The closed set of codes.
fn codes() -> Object {
    let codes = ErrorCode::ALL.iter().map(|code| code.as_str());
    ObjectBuilder::new().schema_type(Type::String).enum_values(Some(codes)).build()
}

/// Adds the shared parts to the description.
pub(super) struct SharedComponents;

impl Modify for SharedComponents {
    fn modify(&self, api: &mut OpenApi) {
        let components = api.components.get_or_insert_with(Components::new);
        let scheme = HttpBuilder::new()
            .scheme(HttpAuthScheme::Bearer)
            .description(Some("An API key, if the routers require one."))
            .build();
        components.security_schemes.insert(API_KEY.into(), RefOr::T(SecurityScheme::Http(scheme)));
        components.schemas.values_mut().for_each(without_null);
        headers::add_components(components);
        for (status, name, about) in REFUSALS {
            let mut response = Response::new(about);
            headers::add_to(&mut response, status, "");
            response.content.insert(PROBLEM_JSON.into(), RefOr::T(problem()));
            components.responses.insert(name.into(), RefOr::T(response));
        }
        let with_key = SecurityRequirement::new(API_KEY, [""; 0]);
        api.security = Some(vec![with_key, SecurityRequirement::default()]);
        for item in api.paths.paths.values_mut() {
            let PathItem { get, put, post, patch, delete, head, .. } = item;
            for operation in [get, put, post, patch, delete].into_iter().flatten() {
                describe(operation, true);
            }
            if let Some(operation) = head {
                describe(operation, false);
            }
        }
    }
}

/// Adds the shared headers and refusals to the responses of one operation. Responses to HEAD have
/// no body.
fn describe(operation: &mut Operation, has_body: bool) {
    if let Some(RefOr::T(body)) = &mut operation.request_body {
        describe_bytes(body.content.iter_mut());
    }
    let parameters = operation.parameters.get_or_insert_default();
    parameters.extend(TraceHeaders::into_params(|| None).into_iter().map(Into::into));
    for parameter in operation.parameters.iter_mut().flatten() {
        let RefOr::T(parameter) = parameter else { continue };
        parameter.schema.iter_mut().for_each(without_null);
    }
    for (status, response) in &mut operation.responses.responses {
        let RefOr::T(response) = response else { continue };
        describe_bytes(response.content.iter_mut());
        if has_body && status.as_str() >= "400" && response.content.is_empty() {
            response.content.insert(PROBLEM_JSON.into(), RefOr::T(problem()));
        }
        headers::add_to(response, status, operation.operation_id.as_deref().unwrap_or_default());
    }
    for (status, name, _) in REFUSALS {
        let refusal = RefOr::Ref(Ref::from_response_name(name));
        operation.responses.responses.entry(status.into()).or_insert(refusal);
    }
}

/// Removes null from the types of optional values. Generators that only know OpenAPI 3.0 refuse
/// types with an alternative, and treat null as absent.
fn without_null(schema: &mut RefOr<Schema>) {
    let schema_type = match schema {
        RefOr::T(Schema::Object(object)) => {
            object.properties.values_mut().for_each(without_null);
            &mut object.schema_type
        }
        RefOr::T(Schema::Array(array)) => &mut array.schema_type,
        _ => return,
    };
    if let SchemaType::Array(types) = schema_type
        && let [one, Type::Null] = types.as_slice()
    {
        *schema_type = SchemaType::Type(one.clone());
    }
}

/// Marks all content that is not JSON as bytes. Without this format, generated clients would send
/// something else.
fn describe_bytes<'c>(contents: impl Iterator<Item = (&'c String, &'c mut RefOr<Content>)>) {
    for (media, content) in contents {
        let RefOr::T(content) = content else { continue };
        if media.ends_with("json") {
            continue;
        }
        let format = SchemaFormat::KnownFormat(KnownFormat::Binary);
        let bytes = ObjectBuilder::new().schema_type(Type::String).format(Some(format)).build();
        content.schema = Some(RefOr::T(Schema::Object(bytes)));
    }
}

fn problem() -> Content {
    Content::new(Some(Ref::from_schema_name("Problem")))
}
