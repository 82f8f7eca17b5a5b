//! A batch and the same single requests leave the same objects, and give the same documents.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dynamo_core::entropy::{Entropy, SplitMix};
use serde_json::{Map, Value, json};
use service_kit::rng::OsEntropy;

use super::batch;
use crate::support::{Cluster, Reply, request};

/// Keys of the test. Few, so that they collect siblings and tombstones.
const KEYS: u64 = 12;

/// Fields that name a version or its time, so that they differ between two clusters.
const OWN: [&str; 4] = ["context", "etag", "last_modified", "expires_at"];

/// One random operation. `seen` has the last context of each key.
struct Operation {
    key: u64,
    kind: u64,
    value: Vec<u8>,
    is_json: bool,
    meta: Option<String>,
    expires: bool,
    knows: bool,
}

impl Operation {
    fn random(key: u64, chance: &mut SplitMix) -> Self {
        let values: [&[u8]; 5] = [b"", b"text \"\\ \n", b"\xff\0", "é🦀".as_bytes(), b"more"];
        Self {
            key,
            kind: chance.below(4),
            value: values[chance.below(5) as usize].to_vec(),
            is_json: chance.chance(1, 3),
            meta: chance.chance(1, 3).then(|| format!("m{}", chance.below(3))),
            expires: chance.chance(1, 4),
            knows: chance.chance(2, 3),
        }
    }

    fn is_put(&self) -> bool {
        self.kind < 2
    }

    fn context<'c>(&self, contexts: &'c [Option<String>]) -> Option<&'c str> {
        contexts[self.key as usize].as_deref().filter(|_| self.knows)
    }

    /// Its line in a batch.
    fn line(&self, contexts: &[Option<String>]) -> Value {
        let op = ["put", "put", "get", "delete"][self.kind as usize];
        let mut line = json!({"op": op, "bucket": "b", "key": format!("k%20{}", self.key)});
        line["context"] = json!(self.context(contexts));
        if self.is_put() {
            match std::str::from_utf8(&self.value) {
                Ok(text) => line["value"] = json!(text),
                Err(_) => line["value_base64"] = json!(STANDARD.encode(&self.value)),
            }
            line["content_type"] = json!(self.is_json.then_some("application/json"));
            line["meta"] = json!(self.meta.as_ref().map(|text| json!({"of": text})));
            line["ttl_s"] = json!(self.expires.then_some(600));
        }
        line
    }

    /// The answer to the single request, in the form of a line.
    fn single(&self, cluster: &Cluster, contexts: &[Option<String>]) -> Value {
        let method = ["PUT", "PUT", "GET", "DELETE"][self.kind as usize];
        let query = if self.is_put() && self.expires { "?ttl_s=600" } else { "" };
        let path = format!("/v1/kv/b/k%20{}{query}", self.key);
        let mut headers = Vec::new();
        headers.extend(self.context(contexts).map(|context| ("x-atoll-context", context)));
        if self.is_put() {
            headers.extend(self.is_json.then_some(("content-type", "application/json")));
            headers.extend(self.meta.as_deref().map(|text| ("x-atoll-meta-of", text)));
        }
        let body: &[u8] = if self.is_put() { &self.value } else { b"" };
        as_line(&request(cluster.router, method, &path, &headers, body))
    }
}

/// The answer to a single request as a batch would give it.
fn as_line(reply: &Reply) -> Value {
    let mut line = match reply.status {
        200 => value_of(reply),
        204 => match reply.header("x-atoll-siblings").and_then(|count| count.parse().ok()) {
            Some(count @ 2_u64..) => json!({"sibling_count": count}),
            _ => json!({}),
        },
        300 => reply.json(),
        _ => {
            let mut problem = reply.json();
            let fields = problem.as_object_mut().unwrap();
            for own in ["type", "title", "request_id"] {
                fields.remove(own);
            }
            if reply.header("x-atoll-deleted").is_some() {
                problem["deleted"] = json!(true);
            }
            problem
        }
    };
    line["status"] = json!(reply.status);
    if let Some(context) = reply.header("x-atoll-context") {
        line["context"] = json!(context);
    }
    line
}

fn value_of(reply: &Reply) -> Value {
    let mut line = json!({"content_type": reply.header("content-type"), "meta": {}});
    line["etag"] = json!(reply.header("etag").unwrap().trim_matches('"'));
    line["last_modified"] = json!(reply.header("last-modified"));
    if let Some(text) = reply.header("x-atoll-meta-of") {
        line["meta"]["of"] = json!(text);
    }
    if let Some(at) = reply.header("x-atoll-expires-at") {
        line["expires_at"] = json!(at);
    }
    match std::str::from_utf8(&reply.body) {
        Ok(text) => line["value"] = json!(text),
        Err(_) => line["value_base64"] = json!(STANDARD.encode(&reply.body)),
    }
    line
}

/// The answer without what belongs to one cluster; siblings in an order that both have.
fn comparable(line: &Value) -> Value {
    let mask = |fields: &Map<String, Value>| -> Map<String, Value> {
        let masked = fields.iter().map(|(name, value)| {
            let is_own = OWN.contains(&name.as_str());
            (name.clone(), if is_own { json!(value.is_string()) } else { value.clone() })
        });
        masked.collect()
    };
    let mut all = mask(line.as_object().unwrap());
    if let Some(Value::Array(siblings)) = all.get_mut("siblings") {
        for sibling in siblings.iter_mut() {
            *sibling = Value::Object(mask(sibling.as_object().unwrap()));
        }
        siblings.sort_by_key(Value::to_string);
    }
    Value::Object(all)
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_batch_equals_its_single_requests() {
    let seed = OsEntropy.next_u64();
    let mut chance = SplitMix::new(seed);
    let (together, alone) = (Cluster::start(3), Cluster::start(3));
    let mut contexts = [vec![None; KEYS as usize], vec![None; KEYS as usize]];
    for round in 0..60 {
        let mut operations = Vec::new();
        for key in 0..KEYS {
            if chance.chance(2, 3) {
                operations.push(Operation::random(key, &mut chance));
            }
        }
        if operations.is_empty() {
            continue;
        }
        let lines: Vec<Value> = operations.iter().map(|one| one.line(&contexts[0])).collect();
        let answers = batch(&together, &lines);
        assert_eq!(answers.len(), operations.len(), "seed {seed}, round {round}");
        for ((operation, line), answer) in operations.iter().zip(&lines).zip(&answers) {
            let single = operation.single(&alone, &contexts[1]);
            assert_eq!(
                comparable(answer),
                comparable(&single),
                "seed {seed}, round {round}: {line}"
            );
            for (contexts, answer) in contexts.iter_mut().zip([answer, &single]) {
                let context = answer["context"].as_str().map(str::to_owned);
                contexts[operation.key as usize] = context;
            }
        }
    }
    for key in 0..KEYS {
        let path = format!("/v1/kv/b/k%20{key}");
        let [one, other] =
            [&together, &alone].map(|cluster| comparable(&as_line(&cluster.get(&path))));
        assert_eq!(one, other, "seed {seed}: {path}");
    }
}
