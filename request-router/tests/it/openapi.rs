//! `/openapi.json` has every header. `examples/generated-clients` checks its schemas on a real cluster.

use std::collections::BTreeSet;
use std::path::Path;

use request_router::routes::{self, Need};
use serde_json::Value;

use crate::support::{Cluster, request};

/// Headers of HTTP itself, and those that OpenAPI describes as media types or security schemes.
const IMPLIED: [&str; 8] = [
    "accept",
    "authorization",
    "connection",
    "content-length",
    "content-type",
    "date",
    "transfer-encoding",
    "user-agent",
];

/// Headers that are read only to refuse the request.
const REFUSED: [&str; 2] = ["content-range", "if-unmodified-since"];

/// The router's sources that speak with clients.
const SOURCES: [&str; 3] = ["src/answer", "src/api", "src/request"];

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The source below `path`, without its tests.
fn source(path: &Path) -> String {
    if path.is_dir() {
        return path.read_dir().unwrap().map(|entry| source(&entry.unwrap().path())).collect();
    }
    std::fs::read_to_string(path).unwrap().split("#[cfg(test)]").next().unwrap().to_owned()
}

/// The headers that a source names: by constants of `http` and of the core, or by a literal.
fn headers_in(source: &str) -> BTreeSet<String> {
    let core = include_str!("../../../dynamo-core/src/wire/headers.rs");
    let paths = ["http::header::", "wire::headers::"].map(|module| source.split(module).skip(1));
    let imports = paths.into_iter().flatten().filter_map(|rest| rest.split(';').next());
    let words = imports.flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let constants = words.filter(|word| word.len() > 1 && *word == word.to_uppercase());
    let named = constants.map(|name| match core.split_once(&format!(" {name}: &str = \"")) {
        Some((_, rest)) => rest.split('"').next().unwrap().to_owned(),
        None => name.to_lowercase().replace('_', "-"),
    });
    let before = ["HeaderName::from_static(\"", "headers.get(\"", "(headers, \""];
    let given = before.into_iter().flat_map(|call| source.split(call).skip(1));
    let custom = source.match_indices("\"x-").map(|(at, _)| &source[at + 1..]);
    let literals = given.chain(custom).map(|rest| rest.split('"').next().unwrap().to_owned());
    named.chain(literals).collect()
}

#[test]
fn every_header_in_the_source_is_described() {
    let document = Cluster::start(1).get("/openapi.json").json();
    let mut described = BTreeSet::from_iter(IMPLIED.iter().chain(&REFUSED).map(|h| h.to_string()));
    for (_, operation) in entries(&document["paths"]).flat_map(|(_, item)| entries(item)) {
        let parameters = operation["parameters"].as_array().unwrap().iter();
        let names = parameters.filter(|p| p["in"] == "header").filter_map(|p| p["name"].as_str());
        described.extend(names.map(|name| name.trim_end_matches('*').to_lowercase()));
        let sent = entries(&operation["responses"]).flat_map(|(_, one)| entries(&one["headers"]));
        described.extend(sent.map(|(name, _)| name.clone()));
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let used = headers_in(&SOURCES.map(|folder| source(&root.join(folder))).concat());
    for known in ["x-atoll-repeated", "if-match", "content-md5", "server-timing"] {
        assert!(used.contains(known), "the search has missed {known}");
    }
    assert_eq!(used.difference(&described).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn every_header_of_a_response_is_described_for_its_status() {
    let cluster = Cluster::start(3);
    let document = cluster.get("/openapi.json").json();
    let check = |method: &str, pattern: &str, path: &str, headers: &[(&str, &str)]| {
        let body = if matches!(method, "PUT" | "POST") { &b"{}"[..] } else { b"" };
        let reply = request(cluster.router, method, path, headers, body);
        let all =
            &document["paths"][pattern.replace("{*", "{")][method.to_lowercase()]["responses"];
        let mut response = all.get(reply.status.to_string()).unwrap_or(&all["default"]);
        if let Some(shared) = response["$ref"].as_str() {
            response = document.pointer(&shared[1..]).unwrap();
        }
        // The test's agent tags all of its responses. A real one tags only the ring.
        for (name, _) in reply.headers.iter().filter(|(_, value)| value != "\"plan-1\"") {
            let name = name.strip_suffix("device").unwrap_or(name);
            let is_described = IMPLIED.contains(&name) || response["headers"][name].is_object();
            assert!(is_described, "{method} {path}: {name} of {}", reply.status);
        }
        reply.status
    };
    let object = |method, query: &str, headers: &[(&str, &str)]| {
        check(method, "/v1/kv/{bucket}/{key}", &format!("/v1/kv/b/one{query}"), headers)
    };
    assert_eq!(object("PUT", "?ttl_s=999&return_body", &[("x-atoll-meta-device", "tv")]), 200);
    assert_eq!(object("GET", "", &[("if-none-match", "*")]), 304);
    assert_eq!(object("GET", "", &[("if-match", "\"0\"")]), 412);
    assert_eq!(object("GET", "", &[("accept", "text/html")]), 406);
    assert_eq!(object("PUT", "?return_body", &[]), 300);
    let read = cluster.get("/v1/kv/b/one");
    let context = read.header("x-atoll-context").unwrap();
    assert_eq!(object("DELETE", "", &[("x-atoll-context", context)]), 204);
    assert_eq!(object("GET", "", &[]), 404);
    for route in routes::table() {
        let path = route.pattern.replace("{partition}", "0").replace(['{', '*', '}'], "");
        for (method, _) in route.methods.iter().filter(|(_, need)| *need != Need::Nothing) {
            check(method, route.pattern, &path, &[]);
        }
    }
}
