//! The simulated cluster: its parts, its faults, and the drivers around the core.
//!
//! | module | what |
//! |---|---|
//! | `world`, `event`, `faults`, `changes` | the event loop, the faults, the membership changes |
//! | `network`, `store`, `node`, `router` | the simulated parts |
//! | `agent`, `founding` | the membership agent beside each storage node |
//! | `serve`, `flushing`, `peers`, `hints`, `hint_expiry`, `coordinate`, `putting`, `writing`, `repeats`, `stand_ins` | the driver of a storage node |
//! | `worker`, `compare`, `reaping`, `work` | the background worker of each storage node |
//! | `damage` | records that become unreadable, and their repair |
//! | `stalls` | disks that stall, and the writes that wait for them |
//! | `volumes` | hosts that lose their volume and replace themselves |
//! | `settling` | the sweeps of the settled time, and its checks |
//! | `shedding` | expired values that release their space |
//! | `clocks`, `starting` | wrong clocks, the time that a node uses, and when it trusts that time |

pub(crate) mod agent;
pub(crate) mod changes;
pub(crate) mod claims;
pub(crate) mod clocks;
pub(crate) mod compare;
pub(crate) mod coordinate;
pub(crate) mod damage;
pub(crate) mod event;
pub(crate) mod faults;
pub(crate) mod feeds;
pub(crate) mod flushing;
pub(crate) mod founding;
pub(crate) mod hint_expiry;
pub(crate) mod hints;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod peers;
pub(crate) mod putting;
pub(crate) mod reaping;
pub(crate) mod repeats;
pub(crate) mod router;
pub(crate) mod serve;
pub(crate) mod settling;
pub(crate) mod shedding;
pub(crate) mod stalls;
pub(crate) mod stand_ins;
pub(crate) mod starting;
pub(crate) mod store;
pub(crate) mod volumes;
pub(crate) mod work;
pub(crate) mod worker;
pub(crate) mod world;
pub(crate) mod writing;
