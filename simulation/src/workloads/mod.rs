//! What the simulated clients do.
//!
//! | module | what |
//! |---|---|
//! | `client` | reads, writes and deletes |
//! | `editing`, `cart` | changes and touches |
//! | `listing`, `watching` | listings, and waiting for changes |
//! | `following` | consumers of change feeds |
//! | `retrying` | writes that are sent again, and deletes without a context |
//! | `ordering` | last-write-wins writes with majorities, under wrong clocks and stalled disks |
//! | `hedging` | the same, with clients that send a write to a second router |
//! | `racing` | conditional writes of the same keys |
//! | `sizes`, `copies` | large records, and buckets with different N |

pub(crate) mod cart;
pub(crate) mod client;
pub(crate) mod copies;
pub(crate) mod draining;
pub(crate) mod editing;
pub(crate) mod following;
pub(crate) mod hedging;
pub(crate) mod listing;
pub(crate) mod ordering;
pub(crate) mod racing;
pub(crate) mod retrying;
pub(crate) mod sizes;
pub(crate) mod watching;
