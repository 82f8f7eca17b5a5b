//! Key listing: every node that holds part of a bucket returns a page of keys, and the pages are
//! merged.
//!
//! | module | subject |
//! |---|---|
//! | [`message`] | the request to a storage node, and its response |
//! | [`range`], [`cursor`] | the names that are asked for, and the place at which a listing goes on |
//! | [`cover`] | the responses that count for each partition |
//! | [`merge`] | one page out of several |
//! | [`page`] | the state of a page: nodes to ask, answers, result |

pub mod cover;
pub mod cursor;
pub mod merge;
pub mod message;
pub mod page;
pub mod range;
