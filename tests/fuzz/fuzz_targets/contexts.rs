//! The contexts that clients send back.
//!
//! An input is tried as a header. Then each of its parts is signed as the form of a token.

#![no_main]

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::CONTEXT_TOKENS_MAX;
use dynamo_core::versions::clock::context::{CausalContext, ContextKeys, peek_fastest};
use fuzz::{in_proportion, parts};
use hkdf::Hkdf;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

const SECRET: &[u8] = b"the secret of the fuzzer";
const MAC_BYTES: usize = 16;

static CLUSTER: LazyLock<Cluster> = LazyLock::new(Cluster::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let cluster = &*CLUSTER;
    if let Ok(header) = str::from_utf8(data) {
        peek_fastest(header);
        assert_eq!(cluster.decode(header), None, "nobody has signed it");
    }
    let tokens: Vec<String> = parts(data).iter().map(|form| cluster.sign(form)).collect();
    let alone: Option<Vec<_>> = tokens.iter().map(|token| cluster.check_token(token)).collect();
    let together = cluster.decode(&tokens.join("."));
    let alone = alone.filter(|all| all.len() <= CONTEXT_TOKENS_MAX);
    assert_eq!(together.is_some(), alone.is_some());
    if let (Some(together), Some(alone)) = (together, alone) {
        assert_eq!(Some(together.stamp), alone.iter().map(|context| context.stamp).max());
        assert_eq!(merge_backwards(&alone), together);
    }
});

fn merge_backwards(contexts: &[CausalContext]) -> CausalContext {
    let mut all = contexts[0].clone();
    for context in contexts[1..].iter().rev() {
        all.clock.merge(&context.clock);
        assert!(all.clock.descends(&context.clock));
        all.names.join(&context.names);
        all.stamp = all.stamp.max(context.stamp);
        all.generation = all.generation.max(context.generation);
        match (&mut all.seen, &context.seen) {
            (Some(all), Some(seen)) => all.merge(seen),
            _ => all.seen = None,
        }
    }
    for omitted in contexts[1..].iter().flat_map(|context| &context.omitted) {
        if !all.omitted.contains(omitted) {
            all.omitted.push(omitted.clone());
        }
    }
    all
}

struct Cluster {
    keys: ContextKeys,
    object: ObjectKey,
    other: ObjectKey,
    /// The MAC of a token of `object`, before its form.
    mac: Hmac<Sha256>,
}

impl Cluster {
    fn new() -> Self {
        let mut key = [0; 32];
        Hkdf::<Sha256>::new(None, SECRET).expand(b"atoll causal context v1", &mut key).unwrap();
        let mut mac = Hmac::<Sha256>::new_from_slice(&key).unwrap();
        mac.update(b"\0\0\0\0\0\0\0\x05carts\0\0\0\0\0\0\0\x03bob");
        let [object, other] = ["bob", "eve"].map(|key| ObjectKey::parse("carts", key).unwrap());
        let cluster = Self { keys: ContextKeys::derive([SECRET]).unwrap(), object, other, mac };
        let empty = cluster.sign(&[1, 0, 0, 0, 0, 0]);
        assert!(cluster.decode(&empty).is_some(), "the target gets behind the MAC");
        cluster
    }

    fn sign(&self, form: &[u8]) -> String {
        let tag = self.mac.clone().chain_update(form).finalize().into_bytes();
        URL_SAFE_NO_PAD.encode([form, &tag[..MAC_BYTES]].concat())
    }

    fn decode(&self, header: &str) -> Option<CausalContext> {
        in_proportion(header.len(), || self.keys.decode(&self.object, header)).ok()
    }

    fn check_token(&self, token: &str) -> Option<CausalContext> {
        let (fastest, context) = (peek_fastest(token), self.decode(token)?);
        assert_eq!(fastest, context.fastest);
        assert!(self.keys.decode(&self.other, token).is_err());
        let again = self.decode(&self.keys.encode(&self.object, &context).unwrap()).unwrap();
        // A long context may be shortened this time.
        if again.omitted == context.omitted {
            assert_eq!(again, context);
        }
        Some(context)
    }
}
