//! `atoll load` and `atoll import`: one object per record of a file. A record is called a line,
//! also if it has several, or is an element of an array.
//!
//! | module | noun |
//! |---|---|
//! | [`args`] | the options |
//! | `source` | the file, read on a thread of its own |
//! | `form` | recognising JSON or a table, in any accepted encoding |
//! | `json` | objects one after the other, or in an array |
//! | `table` | CSV and TSV |
//! | [`mod@line`] | one line: its number, its bytes, its key |
//! | [`exported`] | one line of an export |
//! | [`object`] | the object that a line stands for |
//! | [`run`](mod@run) | the commands: each line to the lane of its key |
//! | `lane` | storing, in the order of the file |
//! | `repeat` | puts whose outcome is unknown |
//! | `report` | counting |
//!
//! Nothing is skipped silently. Every line is stored, or reported as an error with its number, or
//! counted as blank or expired. If a command stops early, it names the line to go on with.

pub mod args;
pub mod exported;
mod form;
mod json;
mod lane;
pub mod line;
pub mod object;
mod repeat;
mod report;
mod run;
mod source;
mod table;

pub(crate) use run::{import, load};
