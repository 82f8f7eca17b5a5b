//! The wire encoding of messages between processes. The messages are defined in the modules that
//! use them.
//!
//! | module | subject |
//! |---|---|
//! | [`frame`] | the body of a message that carries the bytes of objects |
//! | [`headers`], [`sender`] | names and values of headers |
//! | [`key_text`] | keys in JSON |

pub mod frame;
pub mod headers;
pub mod key_text;
pub mod pem;
pub mod sender;
