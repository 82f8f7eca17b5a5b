//! Tests of versions: clocks, records, contexts, actors, and their disk and message forms. The
//! names and numbers in requests are tested here too.

mod amnesia;
mod codec_wire;
mod context_tokens;
mod dedup_cache;
mod duplicates;
mod etags;
pub(crate) mod golden;
mod growth;
mod long_contexts;
mod markers;
mod operations;
mod paper_versioning;
mod params_and_names;
mod put_ids;
mod reference_model;
mod repetition;
mod restores;
mod siblings;
mod stale_touches;
mod void_attempts;
