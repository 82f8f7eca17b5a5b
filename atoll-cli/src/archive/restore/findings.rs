//! The objects that a restore names to the operator.

use std::io;

use dynamo_core::key::ObjectKey;
use serde::Serialize;
use serde_json::{Value, json};

use crate::output::Output;
use crate::text::Key;

/// Objects that a JSON result names. Text is printed as it is found, and has all.
const NAMED_MAX: usize = 1_000;

#[derive(Debug, Default, Serialize)]
pub(super) struct Findings {
    pub(super) count: u64,
    objects: Vec<Value>,
}

impl Findings {
    /// Prints `word` and the object, unless there is no `output` or it is JSON.
    pub(super) fn add(
        &mut self,
        word: &str,
        object: &ObjectKey,
        output: Option<Output>,
    ) -> io::Result<()> {
        let (bucket, key) = (object.bucket().as_str(), Key(object.key().clone()));
        self.count += 1;
        if self.objects.len() < NAMED_MAX {
            self.objects.push(key.added_to(json!({ "bucket": bucket })));
        }
        let text = output.filter(|output| !output.is_json());
        text.map_or(Ok(()), |output| output.line(format!("{word} {bucket} {key}")))
    }
}
