//! Compares the documentation of the error codes with the table in the code, word for word.
//! `UPDATE_GOLDEN=1 cargo test --workspace --test it error_docs` rewrites it; review the
//! difference.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use service_kit::http::error::{ErrorCode, Problem};

const INTRODUCTION: &str = "# Errors

Every error response has the media type `application/problem+json` (RFC 9457), at most
1 KiB, and one of the codes below. Codes are part of the API: they are never renamed, and never used for
something else.

```json
{
  \"type\": \"https://atoll.example/errors#quorum_unavailable\",
  \"title\": \"Quorum not reached\",
  \"status\": 503,
  \"code\": \"quorum_unavailable\",
  \"detail\": \"too few replicas took the write\",
  \"outcome\": \"unknown\",
  \"retryable\": true,
  \"required\": 2,
  \"got\": 1,
  \"request_id\": \"7f3c1a09be55d210\"
}
```

- `code` is for programs, `detail` for people. `type` identifies the code; it is not a URL to fetch,
  and its fragment is the anchor of the code on this page.
- `outcome` says whether a failed write may have happened: `not_applied` guarantees that nothing was
  changed and nothing will be. `unknown` means that it may have reached replicas, or still may. A status
  below 500 is `not_applied`, unless [a proxy retries](reliability.md#proxy-hides-earlier-attempt).
- `retryable` says whether the same request may succeed later without change. Outcome and retryability below
  are defaults; a response may override them.
- `request_id` is also in the header `X-Request-Id` and in the logs of every process that took part.
- Framing errors close the connection. A request with both `Content-Length` and `Transfer-Encoding` is read
  as chunked, and is the last one of its connection.

[Retries](retries.md) says which errors the clients retry, and lists the codes that only clients report.

This page is generated from the table in `service-kit/src/http/error.rs`, and a test keeps it in sync.
";

fn document() -> String {
    let mut classes: BTreeMap<u16, Vec<ErrorCode>> = BTreeMap::new();
    for &code in ErrorCode::ALL {
        classes
            .entry(Problem::new(code, "").for_client().status().as_u16())
            .or_default()
            .push(code);
    }
    let mut text = INTRODUCTION.to_owned();
    let header = "\n| code | meaning | outcome | retryable | what to do |\n|---|---|---|---|---|\n";
    for (status, codes) in classes {
        let reason = codes[0].status().canonical_reason().unwrap();
        write!(text, "\n## {status} {reason}\n{header}").unwrap();
        for code in codes {
            let name = code.as_str();
            let retryable = if code.retryable() { "yes" } else { "no" };
            let outcome = code.default_outcome().as_str();
            let (doc, remedy) = (code.doc(), code.remedy());
            writeln!(
                text,
                "| <a id=\"{name}\"></a>`{name}` | {doc} | `{outcome}` | {retryable} | {remedy} |"
            )
            .unwrap();
        }
    }
    text
}

#[test]
fn the_page_matches_the_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/errors.md");
    let expected = document();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap();
    let differs = expected.lines().zip(found.lines()).find(|(ours, theirs)| ours != theirs);
    assert_eq!(differs, None, "docs/errors.md is out of step");
    assert_eq!(expected, found, "docs/errors.md is out of step");
}

#[test]
fn every_code_is_explained_in_sentences() {
    for &code in ErrorCode::ALL {
        for text in [code.doc(), code.remedy()] {
            assert!(text.ends_with('.') && !text.contains(['|', '\n']), "{code:?}: {text}");
        }
        let json = Problem::new(code, "").to_json();
        let problem: serde_json::Value = serde_json::from_slice(&json).unwrap();
        let anchor = problem["type"].as_str().and_then(|name| name.split_once('#')).unwrap().1;
        assert!(document().contains(&format!("<a id=\"{anchor}\">")), "{code:?}");
    }
}
