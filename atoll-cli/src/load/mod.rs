//! `atoll load` and `atoll import`: one object per record of a file. A record is called a line,
//! also if it has several, or is an element of an array.
//!
//! | module | noun |
//! |---|---|
//! | [`args`] | the options |
//! | `source` | the file, read on a thread of its own |
//! | `form` | recognising JSON or a table |
//! | `decode` | encodings |
//! | `json` | objects one after the other, or in an array |
//! | `rows` | parsing CSV and TSV |
//! | `header` | finding a table's header |
//! | `table` | a row as an object |
//! | [`mod@line`] | one line: its number, its bytes, its key |
//! | [`exported`] | one line of an export |
//! | [`object`] | the object that a line stands for |
//! | [`run`](mod@run) | the commands: each line to the lane of its key |
//! | `lane` | storing, in the order of the file |
//! | `repeat` | puts whose outcome is unknown |
//! | `keys` | finding repeated keys |
//! | `report` | counting |
//! | `redis` | importing from a running Redis instead of a file |
//!
//! Nothing is skipped silently. Every line is stored, or reported as an error with its number, or
//! counted as blank, expired, a known session, a ruler or a header.
//! If a command stops early, it names the line to resume from.

pub mod args;
mod decode;
pub mod exported;
mod form;
mod header;
mod json;
mod keys;
mod lane;
pub mod line;
pub mod object;
mod redis;
mod repeat;
mod report;
mod rows;
mod run;
mod source;
mod table;

pub(crate) use run::{import, load};
