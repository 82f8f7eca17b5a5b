//! What the tests of the services share.

#![allow(clippy::unwrap_used, reason = "a test fails where its setup does")]

pub mod agent;
pub mod wait;
