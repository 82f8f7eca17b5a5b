//! `/openapi.json`: the description of the API (OpenAPI 3.1), generated from the handlers.

pub(crate) mod changes;
pub(crate) mod documents;
pub(crate) mod headers;
mod shared;

use axum::response::Response;
use bytes::Bytes;
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use std::sync::OnceLock;
use utoipa::OpenApi;

use shared::SharedComponents;

use crate::answer::siblings::with_status;
use crate::api::{
    anti_entropy, api_keys, backup, batch, buckets, bulk, cluster, compaction, feed, health, hints,
    hosts, kv, load, log_level, regions, ring, top, transfers, upgrade, usage,
};

/// The description.
#[derive(Debug, OpenApi)]
#[openapi(
    info(
        title = "Atoll",
        description = "An always-writeable, eventually consistent key-value store. Raw bytes in, raw \
            bytes out; errors are application/problem+json with a closed set of codes and an outcome."
    ),
    tags(
        (name = "objects", description = "Storing and reading objects"),
        (name = "buckets", description = "Buckets, their sizes and their properties"),
        (name = "cluster", description = "Members, ring, health, hints, movements and repairs"),
        (name = "regions", description = "Other clusters that get the same objects"),
        (name = "admin", description = "Everything that is stored, for backups and verification")
    ),
    paths(
        kv::get, kv::head, kv::put, kv::delete, kv::change, kv::touch, kv::post, kv::list::list, batch::batch,
        feed::poll,
        usage::buckets, buckets::get, buckets::put, buckets::patch, buckets::delete,
        cluster::cluster, cluster::stage, cluster::unstage, cluster::plan, cluster::commit,
        health::health, health::safe_to_stop, hosts::hosts, load::stats, load::load, load::peers, ring::ring, ring::preference,
        hints::hints, hints::set_sync_point, hints::sync_point,
        api_keys::list, api_keys::create, api_keys::revoke,
        top::top, anti_entropy::pause, anti_entropy::resume, buckets::permissions,
        transfers::transfers, transfers::accept_loss,
        anti_entropy::anti_entropy, anti_entropy::repair, anti_entropy::repair_status,
        bulk::records, bulk::keys, bulk::digest, bulk::merge,
        regions::setup::profile, regions::setup::step, regions::setup::bucket_defaults,
        regions::setup::link_profile, regions::setup::config, regions::setup::buckets,
        backup::sums, backup::keys, backup::records, backup::horizon, backup::report,
        backup::rollback,
        regions::list, regions::forget, regions::of_bucket, regions::link::hello, regions::link::digests,
        regions::link::keys, regions::link::records, regions::link::check, regions::link::reap,
        regions::link::restored, regions::link::sync, regions::sync::start, regions::sync::progress,
        compaction::status, compaction::start, log_level::read, log_level::change,
        upgrade::status, upgrade::finalize, document,
    ),
    components(schemas(
        shared::Problem, shared::ReplicaResult,
        changes::CounterValue, changes::SetValue, changes::MapValue,
    )),
    modifiers(&SharedComponents)
)]
pub struct ApiDoc;

/// This description
#[utoipa::path(get, operation_id = "get_openapi", path = "/openapi.json", tag = "cluster",
    responses((status = 200, description = "OpenAPI 3.1", body = Object)))]
pub async fn document() -> Response {
    static ENCODED: OnceLock<Bytes> = OnceLock::new();
    let encoded = ENCODED.get_or_init(|| match ApiDoc::openapi().to_json() {
        Ok(json) => Bytes::from(json),
        Err(error) => {
            // Only a bug could cause this, and a test would find it.
            tracing::error!(%error, "the API description could not be encoded");
            Bytes::from_static(b"{}")
        }
    });
    let mut head = http::HeaderMap::new();
    head.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    head.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    with_status(http::StatusCode::OK, head, encoded.clone())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;
    use service_kit::http::error::{ErrorCode, Outcome, ReplicaResult};

    use super::*;
    use crate::request::list::LIST_PARAMETERS;
    use crate::request::params::{
        CHANGE_PARAMETERS, DELETE_PARAMETERS, GET_PARAMETERS, POST_PARAMETERS, PUT_PARAMETERS,
        TOUCH_PARAMETERS,
    };
    use crate::routes::Need;

    fn described() -> Value {
        serde_json::from_str(&ApiDoc::openapi().to_json().unwrap()).unwrap()
    }

    #[test]
    fn the_description_has_exactly_the_routes_that_are_served() {
        let document = described();
        assert_eq!(document["openapi"].as_str().unwrap().get(..4), Some("3.1."));
        let mut described = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for method in item.as_object().unwrap().keys() {
                let operation = &item[method];
                assert!(operation["summary"].is_string(), "{method} {path} has no summary");
                assert!(operation["responses"].is_object(), "{method} {path} has no answers");
                described.insert((path.clone(), method.to_uppercase()));
            }
        }
        let served: BTreeSet<(String, String)> = crate::routes::table()
            .iter()
            .flat_map(|route| {
                let path = route.pattern.replace("{*", "{");
                // The pages of the console, and the handover between routers, are not part of the API.
                let methods = route.methods.iter().filter(|(_, need)| *need != Need::Nothing);
                methods.map(move |(method, _)| (path.clone(), (*method).to_owned()))
            })
            .collect();
        assert_eq!(described, served);
    }

    #[test]
    fn objects_have_exactly_the_query_parameters_that_are_read() {
        let document = described();
        let (object, bucket) = ("/v1/kv/{bucket}/{key}", "/v1/kv/{bucket}");
        let cases: [(&str, &str, &[&str]); 9] = [
            ("/v1/feeds/{bucket}", "get", &feed::FEED_PARAMETERS),
            (object, "get", &GET_PARAMETERS),
            (object, "head", &GET_PARAMETERS),
            (object, "put", &PUT_PARAMETERS),
            (object, "post", &CHANGE_PARAMETERS),
            (object, "patch", &TOUCH_PARAMETERS),
            (object, "delete", &DELETE_PARAMETERS),
            (bucket, "post", &POST_PARAMETERS),
            (bucket, "get", &LIST_PARAMETERS),
        ];
        for (path, method, read) in cases {
            let parameters = document["paths"][path][method]["parameters"].as_array().unwrap();
            let of_query = parameters.iter().filter(|parameter| parameter["in"] == "query");
            let names: BTreeSet<&str> = of_query.map(|p| p["name"].as_str().unwrap()).collect();
            assert_eq!(names, read.iter().copied().collect(), "{method} {path}");
            for parameter in parameters {
                assert!(parameter["description"].is_string(), "{method} {path}: {parameter}");
            }
        }
    }

    #[test]
    fn refusals_have_the_described_form() {
        let document = described();
        let schema = &document["components"]["schemas"]["Problem"];
        let replicas = vec![ReplicaResult { node: "ab".into(), result: "timeout".into() }];
        let problem = service_kit::http::error::Problem::new(ErrorCode::QuorumUnavailable, "x");
        let problem = problem.counts(2, 1).outcome(Outcome::Unknown).replicas(replicas);
        let written: Value = serde_json::from_slice(&problem.request_id("r").to_json()).unwrap();
        let fields = |value: &Value| -> BTreeSet<String> {
            value.as_object().unwrap().keys().cloned().collect()
        };
        assert_eq!(fields(&schema["properties"]), fields(&written));
        let codes = schema["properties"]["code"]["enum"].as_array().unwrap();
        assert_eq!(codes.len(), ErrorCode::ALL.len());
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let answers = &operation["responses"];
                for status in ["401", "403", "429", "default"] {
                    assert!(answers[status].is_object(), "{method} {path}: {status}");
                }
            }
        }
    }

    /// Generators name functions after the operation ids, and send bodies in the form of the
    /// schema.
    #[test]
    fn clients_can_be_generated() {
        let document = described();
        let mut ids = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let id = operation["operationId"].as_str().unwrap();
                assert!(ids.insert(id.to_owned()), "{method} {path}: {id} is there already");
                let bodies = operation["requestBody"]["content"].as_object();
                for (media, body) in bodies.into_iter().flatten() {
                    let is_bytes = body["schema"]["format"] == "binary";
                    assert_eq!(is_bytes, !media.ends_with("json"), "{method} {path}: {media}");
                }
            }
        }
    }

    #[test]
    fn the_lines_of_batches_and_listings_are_described() {
        let document = described();
        let (batch, list) = ("/paths/~1v1~1batch/post", "/paths/~1v1~1kv~1{bucket}/get");
        let places = [
            (format!("{batch}/requestBody"), "BatchLine"),
            (format!("{batch}/responses/200"), "BatchAnswerLine"),
            (format!("{list}/responses/200"), "ListingLine"),
        ];
        for (place, name) in places {
            let lines = &document.pointer(&place).unwrap()["content"]["application/x-ndjson"];
            assert_eq!(lines["schema"]["$ref"], format!("#/components/schemas/{name}"));
        }
        // The refusal of an unknown field names all that are read.
        let refusal = serde_json::from_str::<batch::parse::Line>(r#"{"?":0}"#).err().unwrap();
        let refusal = refusal.to_string();
        let read: BTreeSet<&str> = refusal.split('`').skip(3).step_by(2).collect();
        let fields = document["components"]["schemas"]["BatchLine"]["properties"].as_object();
        assert_eq!(read, fields.unwrap().keys().map(String::as_str).collect());
    }

    /// The core accepts every field of the schemas.
    #[test]
    fn the_examples_of_changes_are_changes() {
        let schemas = &described()["components"]["schemas"];
        for reference in schemas["Change"]["oneOf"].as_array().unwrap() {
            let schema = &schemas[reference["$ref"].as_str().unwrap().rsplit('/').next().unwrap()];
            let example = schema["examples"][0].as_object().unwrap();
            assert!(example.keys().eq(schema["properties"].as_object().unwrap().keys()));
            service_kit::http::json::check_change(&serde_json::to_vec(example).unwrap()).unwrap();
        }
    }

    /// Every `$ref` names an existing part of the document.
    #[test]
    fn references_have_targets() {
        fn references<'v>(value: &'v Value, found: &mut BTreeSet<&'v str>) {
            match value {
                Value::Object(fields) => {
                    found.extend(fields.get("$ref").and_then(Value::as_str));
                    fields.values().for_each(|value| references(value, found));
                }
                Value::Array(items) => items.iter().for_each(|value| references(value, found)),
                _ => {}
            }
        }
        let document = described();
        let mut found = BTreeSet::new();
        references(&document, &mut found);
        assert!(found.len() > 20, "{found:?}");
        for reference in found {
            let place = reference.strip_prefix('#').unwrap();
            assert!(document.pointer(place).is_some(), "{reference}");
        }
    }
}
