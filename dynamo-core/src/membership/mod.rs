//! The members of the ring, and the way in which all nodes agree on them (paper sections 4.8.1,
//! 4.8.2).
//!
//! | module | content |
//! |---|---|
//! | [`member`] | names, zones, weights, addresses and status of a node |
//! | [`history`] | the grow-only, mergeable set of membership changes |
//! | [`fold`] | from the history to members and ring |
//! | [`state`] | the state that each node publishes: addresses, incarnation, partitions |
//! | [`registers`] | bucket properties and staged changes: last writer wins |
//! | [`buckets`] | bucket properties as an administrator sets them |
//! | [`api_keys`] | the API keys of the cluster, and their revocations |
//! | [`links`] | the other regions of this cluster |
//! | [`credentials`], [`shared_buckets`] | the credentials of links; bucket properties between regions |
//! | [`view`], [`judge`] | all of it together, as one agent knows it; checks of incoming data |
//! | [`stage`](mod@stage), [`plan`](mod@plan) | stage, plan, commit |
//! | [`capacity`], [`reservation`] | whether a plan fits, also beside a concurrent one |
//! | [`auto_join`](mod@auto_join) | joining without an administrator, once |
//! | [`raising`] | three replicas for a cluster that began with fewer |
//! | [`finalize`](mod@finalize) | raising the cluster version |
//! | [`gossip`] | exchange of knowledge between two agents |
//! | [`host_status`] | whether a host has the cluster's time and settings |
//! | [`cluster_view`] | members and ring, as every process works from them |
//! | [`settled_times`] | the settled times in such a view |
//! | [`successions`] | the processes that have started over with a lower incarnation |
//! | [`messages`] | between agents, and between an agent and its callers |
//! | `host_addresses` | the IP addresses at which other hosts respond |
//!
//! Invariants:
//! - changes are explicit: no failure, timeout or restart changes membership; a new node joins, or
//!   replaces its former self, only if it was configured to;
//! - merging is commutative, associative and idempotent, so the order of messages is irrelevant;
//! - equal histories give equal rings, on every node and in every process;
//! - no node says of another that it is up or down.
//!
//! Not here: files and sockets (membership-svc), and reachability (every process judges that for
//! itself).

pub mod api_keys;
pub mod auto_join;
pub mod buckets;
pub mod capacity;
pub mod cluster_view;
pub mod credentials;
mod documents;
pub mod finalize;
pub mod fold;
pub mod gossip;
pub mod history;
mod host_addresses;
mod host_checks;
pub mod host_status;
pub mod judge;
pub mod links;
pub mod member;
pub mod messages;
pub mod moves;
pub mod plan;
pub mod raising;
mod reconcile;
pub mod registers;
pub mod reservation;
pub mod settled_times;
pub mod shared_buckets;
pub mod stage;
pub mod state;
pub mod successions;
pub mod view;
