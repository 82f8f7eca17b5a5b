//! The protocol of Atoll as pure values, after Amazon's Dynamo (SOSP 2007).
//!
//! Placement, versions, quorums, hints and membership are decided here, and nothing here does I/O.
//! Events, time and randomness are arguments; effects are results. The services are thin drivers
//! that perform the effects. The crate `simulation` performs them on a simulated network.
//!
//! The modules are layered, and listed from the lowest layer up. Each defines its own messages.
//!
//! | layer | subject |
//! |---|---|
//! | the modules of this file | ids, names, time, randomness, parameters, limits, the cluster version |
//! | [`wire`] | the form in which messages are packed |
//! | [`ring`] | partitions, their owners and holders, and the order in which nodes are asked |
//! | [`versions`] | versions of an object, and the work of one replica with them |
//! | [`membership`] | the members of the cluster, and the agreement of all nodes on them |
//! | [`requests`] | one get or put over several replicas |
//! | [`repair`] | hints, comparison of replicas, moves of partitions, tombstone reaping |
//! | [`regions`] | clusters that merge each other's records |
//! | [`replica`] | what one replica returns, accepts and reaps |
//! | [`operators`] | status reports and safety checks |
//!
//! Rules, checked by tests and lints:
//! - no clock, no entropy, no file, no socket, no thread, no iteration over a hash map;
//! - a layer imports only from those above it in the table;
//! - input from outside is parsed into a type of its own once, when it comes in.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

pub mod binary;
pub mod by_bucket;
pub mod class;
pub mod cluster_time;
pub mod cluster_version;
pub mod entropy;
pub mod id;
pub mod key;
pub mod limits;
pub mod membership;
pub mod operators;
pub mod params;
pub mod regions;
pub mod repair;
pub mod replica;
pub mod requests;
pub mod ring;
mod text;
pub mod time;
pub mod versions;
pub mod wire;
