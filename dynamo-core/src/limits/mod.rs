//! Every bound of the system, with its reason and the effect of reaching it. A bound that is
//! tunable has its default here and its setting in the service's configuration.

mod crdt;
mod feed;
mod hosts;
mod regions;
mod repair;
mod settling;

pub use self::crdt::*;
pub use self::feed::*;
pub use self::hosts::*;
pub use self::regions::*;
pub use self::repair::*;
pub use self::settling::*;

/// Bytes of a bucket name. Names are typed by people and appear in every log line; longer: 400.
pub const BUCKET_BYTES_MAX: usize = 64;

/// Bytes of a key after percent-decoding. Keys are B-tree keys and travel with every replica
/// message; longer: 400 `key_too_long`.
pub const KEY_BYTES_MAX: usize = 1024;

/// Default bytes of one value (the paper's objects are below 1 MB). Larger: 413, before the body is
/// read if its length is announced, else at the limit.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of a stored `Content-Type`; longer: 400.
pub const CONTENT_TYPE_BYTES_MAX: usize = 255;

/// Bytes of all user metadata of one object together, names and values; more: 431.
pub const META_BYTES_MAX: usize = 4 * 1024;

/// Entries of user metadata of one object; more: 431.
pub const META_ENTRIES_MAX: usize = 32;

/// Siblings of one key at which a warning is logged and counted.
pub const SIBLINGS_WARN: usize = 25;

/// Share of a size limit from which writes of an object are counted and logged. The rest leaves
/// time to act before they are refused.
pub const SIZE_WARN_PERCENT: usize = 80;

/// Siblings of one key. A put that would leave more is refused with 409 `too_many_siblings` and
/// the context that resolves them: without a cap, blind writers grow one record without bound.
pub const SIBLINGS_MAX: usize = 100;

/// Bytes of the siblings of one key, values and metadata. A put that would leave more is refused as
/// for [`SIBLINGS_MAX`]: every read, write and repair of a key handles all of them. Concurrent
/// writes can exceed it, see [`RECORD_MESSAGE_BYTES_MAX`].
pub const RECORD_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes of an encoded causal context token. Larger ones are 400 `bad_context`.
pub const CONTEXT_BYTES_MAX: usize = 4 * 1024;

/// Bytes of a token beyond which it is shortened. They have room for about 40 hosts, so few keys
/// ever need more.
pub const CONTEXT_WHOLE_BYTES_MAX: usize = CONTEXT_BYTES_MAX / 2;

/// Actors that a shortened token lists beside those of its live versions: more than the replicas
/// that write one key in all regions.
pub const CONTEXT_ACTORS_LISTED: usize = 32;

/// Tokens that one context header may join (a client-driven read holds one per replica).
pub const CONTEXT_TOKENS_MAX: usize = 8;

/// Entries of one clock, apart from markers, before its old epochs are retired (paper section 4.4).
pub const CLOCK_ACTORS_THRESHOLD: usize = 10;

/// Actors and runs of loose dots accepted in one clock of a message. A real clock has one or two
/// for each host that has ever written its key. What a node has stored itself is read back at any
/// size.
pub const CLOCK_ENTRIES_MAX: usize = 4096;

/// Age in milliseconds below which a clock entry is never retired: older than any request or hint
/// retry still in flight.
pub const CLOCK_RETIRE_AGE_MS: u64 = 24 * 60 * 60 * 1000;

/// Nodes whose epochs one round retires in one clock. It bounds the messages of the round; further
/// nodes wait for the next.
pub const RETIRED_NODES_MAX: usize = 32;

/// Epochs that a node skips if it has forgotten its last one and its clock was set back. More than
/// can end in one incarnation, since each takes a synced write. Few enough that the clock is soon
/// ahead again.
pub const FORGOTTEN_EPOCHS_MAX: u64 = 1 << 20;

/// Copies of one object (N). Above seven a write costs more than it protects.
pub const REPLICAS_MAX: u8 = 7;

/// Least number of copies of which a majority is left without one.
pub const QUORUM_SURVIVES_FROM: u8 = 3;

/// Default N (paper section 6).
pub const REPLICAS_DEFAULT: u8 = 3;

/// Deviation from its fair share of the load, in thousandths, from which on a node is out of
/// balance (paper section 6.2).
pub const LOAD_OUT_OF_BALANCE_MILLI: i64 = 150;

/// Operations that a node must be due in a window before its load is judged. Random counts deviate
/// by one over their square root: 5 % for four hundred, a third of the deviation that is looked
/// for.
pub const LOAD_JUDGED_MIN: u64 = 400;

/// Partitions that are named as out of sync in one response and in the metrics of one worker, the
/// worst first: enough to see what they have in common. Their total number is given too.
pub const PARTITIONS_BEHIND_SHOWN_MAX: usize = 20;

/// Windows in seconds over which nodes count their operations: one for the current load, and the
/// window of the paper's measurement (section 6.2).
pub const LOAD_WINDOWS_S: [u64; 2] = [60, 30 * 60];

/// Partitions of a production ring by default: hundreds of nodes with several partitions each.
pub const PARTITIONS_DEFAULT: u32 = 1024;

/// Partitions of a ring. More would make the ring snapshot the largest message of the system.
pub const PARTITIONS_MAX: u32 = 65_536;

/// Members of one ring: the stated scale is hundreds; simulated to 1,000.
pub const MEMBERS_MAX: usize = 1024;

/// Nodes of every preference list that a ring precomputes: the largest N and as many fallbacks as
/// a request normally needs. A request that needs more walks the ring.
pub const LIST_PREFIX_MAX: usize = 12;

/// Default request deadline in milliseconds.
pub const TIMEOUT_MS_DEFAULT: u64 = 2_000;

/// Longest request deadline in milliseconds a client may ask for; more: 400.
pub const TIMEOUT_MS_MAX: u64 = 60_000;

/// Milliseconds each hop keeps back of the remaining deadline for its own response.
pub const DEADLINE_HOP_MS: u64 = 5;

/// Milliseconds by which a host's clock may differ from the median of the cluster's clocks; beyond
/// it the host goes by the median ([`crate::cluster_time`]). Clocks that follow a time server are
/// far closer.
pub const CLOCK_TOLERANCE_MS: u64 = 1_000;

/// Clocks that it takes to outvote a wrong one. An agent that has read fewer, its own included,
/// fills up with the last median that it knows.
pub const CLOCKS_COMPARED_MIN: usize = 3;

/// Longest exchange in milliseconds that may read another host's clock; half of it is the error.
pub const CLOCK_READING_MS_MAX: u64 = 500;

/// The latest time of a hybrid timestamp: the end of the year 9999. A later one leaves no room for
/// decisions after it and is refused.
pub const STAMP_MS_MAX: u64 = 253_402_300_799_999;

/// Sets of versions that an entity tag is compared with, if several coordinators have taken the
/// puts behind them. If there are more, only the first set counts, and a condition may fail for its
/// own writer.
pub const TAG_CHOICES_MAX: usize = 64;

/// Puts that the other replicas are asked about before a put is refused for its condition. Beyond
/// it the only writer of an object may be refused after a coordinator was late.
pub const DOUBTED_PUTS_MAX: usize = 4;

/// Time for which the claim of a conditional write keeps others away from its key. A busy disk commits
/// faster, and after a dead coordinator most of the default timeout is left.
pub const KEY_CLAIM_TIME: std::time::Duration = std::time::Duration::from_millis(500);

/// Attempts of one put that hold claims at once. The oldest lapses for a further one.
pub const KEY_CLAIM_ATTEMPTS_MAX: usize = 4;

/// Least time for which a replica remembers a claim that has not ended: the longest request.
pub const KEY_CLAIM_MEMORY: std::time::Duration = std::time::Duration::from_millis(TIMEOUT_MS_MAX);

/// Claims that a replica remembers, at about 100 bytes each. Far fewer writes run at once.
pub const KEY_CLAIMS_MAX: usize = 65_536;

/// The first and the longest pause before a write reads again, because a replica was still storing another
/// attempt of it. The pauses double, so they wait half a second in all.
pub const TWIN_PAUSE_MIN: std::time::Duration = std::time::Duration::from_millis(2);
pub const TWIN_PAUSE_MAX: std::time::Duration = std::time::Duration::from_millis(256);

/// Longest pause in milliseconds before a conditional write claims a busy key again. The first is at most
/// two, about one commit, and each further one doubles that.
pub const KEY_CLAIM_PAUSE_MS_MAX: u64 = 64;

/// Time in seconds for which a put id counts. After it the id names a new write, unless
/// the value of the first one is still alive.
pub const PUT_ID_MEMORY_S: u64 = 600;

/// Longest time between two versions of one put of which a merge drops one. It is a little less than
/// [`PUT_ID_MEMORY_S`], because a replica must not drop what its coordinator has taken for a new write.
pub const DUPLICATE_SPAN_MAX: std::time::Duration =
    std::time::Duration::from_secs(PUT_ID_MEMORY_S - 5);

/// Puts that a context names, at about 48 characters each. A second version of an older sibling stays
/// if every host that had the first one has lost it.
pub const CONTEXT_NAMES_MAX: usize = 8;

/// Default bytes of a replica's deduplication cache; beyond it the oldest puts are forgotten early.
/// A put takes about 63 bytes, and a change whose JSON is not canonical 18 more. So
/// [`PUT_ID_MEMORY_S`] holds up to 6,500 writes a second, or 5,000 such changes.
pub const DEDUP_BYTES_DEFAULT: usize = 256 * 1024 * 1024;

/// Least bytes of a deduplication cache. Memory is allocated in pieces of up to 140 kB, and the part
/// for old versions needs several.
pub const DEDUP_BYTES_MIN: usize = 8 * 1024 * 1024;

/// One in so many bytes of a deduplication cache is for versions that were older than
/// [`PUT_ID_MEMORY_S`] when they arrived: 230,000 by default. Beyond it the oldest are forgotten.
pub const DEDUP_PART_FOR_OLD: usize = 16;

/// Superseded puts of one object that are sent with a hint, a partition or to another region. The
/// receiver takes the retry of an omitted put for a new write.
pub const FORWARDED_IDS_MAX: usize = 32;

/// Milliseconds for which the read of a retry waits for the replicas beyond its quorum. If one of
/// them has the only other attempt and responds later, the write gets a second version. The read of a
/// last-write-wins write waits as long for slow primaries, before it relies on fallbacks.
pub const LOOKUP_WAIT_MS: u64 = 250;

/// Age at which the first proposal for the rank of a write is replaced. Tombstone removal and region
/// recovery take timestamps for write times, with margins of a minute or more.
pub const PROPOSAL_AGE_MAX: std::time::Duration = std::time::Duration::from_secs(10);

/// Changes of a deduplication cache that wait for the disk: 8 MB, or nine seconds at the rate that the
/// default cache holds. Further ones are not persisted.
pub const DEDUP_UNSAVED_MAX: usize = 60_000;

/// Milliseconds on the way after which an attempt of a put may have been repeated elsewhere. More
/// than the difference of clocks and the waiting time at a loaded node, as each such put asks all
/// replicas first. Attempts that are repeated earlier find the first one there.
pub const LATE_PUT_MS: u64 = 500;

/// Time for which a write to a session bucket waits for its coordinator's disk, before another
/// coordinator gets it. A busy disk is faster, and most of the default timeout is left.
pub const WITHDRAWAL_DELAY: std::time::Duration = std::time::Duration::from_millis(500);

/// Time without a completed sync after which a store refuses writes. No busy disk needs so long, and
/// it is well beyond the default timeout of requests.
pub const DISK_STALL_TIME: std::time::Duration = std::time::Duration::from_secs(5);

/// A touch is skipped only if it would add less than this part of its time to live. So one touch
/// interval suits short and long sessions.
pub const TOUCH_SKIP_PART_OF_TTL: u32 = 10;

/// Bytes of one message between processes, unless it carries records. Larger ones are refused before
/// they are read.
pub const PEER_MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Bytes of a message that carries a record, which is never split. There is room for
/// [`SIBLINGS_MAX`] of the largest values, as earlier releases stored them, and for fifteen replicas
/// that each reached [`RECORD_BYTES_MAX`] alone. Only a write with a context helps a larger record.
pub const RECORD_MESSAGE_BYTES_MAX: usize = 128 * 1024 * 1024;
const _: () = assert!(
    SIBLINGS_MAX * VALUE_BYTES_MAX + TRANSFER_PAGE_BYTES_MAX + FRAME_HEADER_BYTES_MAX
        < RECORD_MESSAGE_BYTES_MAX
);

/// Bytes of the JSON header of a frame.
pub const FRAME_HEADER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Operations in one message of a router to a coordinator. More: 400. They share one thread there.
pub const OPERATIONS_MAX: usize = 128;

/// Replica operations in one coalesced request to a peer.
pub const REPLICA_BATCH_MAX: usize = 128;

/// Bytes of a cluster's API keys and revocations, which are gossiped as a whole; beyond them no further
/// key from a file can be revoked. A revocation takes about 140.
pub const KEY_FACTS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The part of [`KEY_FACTS_BYTES_MAX`] up to which keys are created: about 5,000 versions. Gossip
/// accepts twice as much, because routers may create keys at the same time.
pub const KEY_CREATIONS_BYTES_MAX: usize = KEY_FACTS_BYTES_MAX / 4;

/// Bytes of events and states in one gossip delta: one round stays a small message; what does not
/// fit goes with the next round.
pub const GOSSIP_DELTA_BYTES_MAX: usize = 256 * 1024;

/// Bytes of the hint file's records per node; beyond it new hints are dropped, counted, and left
/// to anti-entropy (a write never fails because of it).
pub const HINT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Hints held by one node; the same rule as [`HINT_BYTES_MAX`].
pub const HINTS_MAX: u64 = 1_000_000;

/// Bytes of an error response.
pub const ERROR_BYTES_MAX: usize = 1024;

/// Escaped bytes of a caller's input that an error response or a log line repeats.
pub const ECHO_BYTES_MAX: usize = 64;

/// Bytes of a node's name (a pod name fits); longer: refused.
pub const NODE_NAME_BYTES_MAX: usize = 64;

/// Bytes of a zone's name; longer: refused.
pub const ZONE_BYTES_MAX: usize = 64;

/// Bytes of a `host:port`: the longest DNS name, a colon and a port; longer: refused.
pub const ADDRESS_BYTES_MAX: usize = 253 + 6;

/// Weight of a member if none is configured.
pub const WEIGHT_DEFAULT: u32 = 100;

/// Largest weight of a member: a hundred times the default leaves room for any mix of machines.
pub const WEIGHT_MAX: u32 = 10_000;

/// Nodes that are known without being members: candidates, and former members that still publish a
/// state. Beyond it new ones are ignored until others fall silent.
pub const CANDIDATES_MAX: usize = 1024;

/// Membership changes (commits) in the life of a cluster. The history is kept whole and gossiped
/// by digest; at the bound a commit is refused. One commit may carry any number of changes.
pub const HISTORY_EVENTS_MAX: usize = 16_384;

/// Changes in one membership event, and staged at once: a founding with every member at its bound.
pub const CHANGES_MAX: usize = MEMBERS_MAX + 1;

/// Nodes that ever joined one cluster; a join beyond it has no effect. Ids of former members are
/// remembered permanently, so that none comes back.
pub const NODES_EVER_MAX: usize = 16_384;

/// Nodes in one view: members, former members and candidates.
pub const NODES_KNOWN_MAX: usize = NODES_EVER_MAX + CANDIDATES_MAX;

/// Buckets with properties of their own, deleted ones included: each is gossiped to every node.
/// Beyond it a new bucket's properties are refused; buckets without own properties are unlimited.
pub const BUCKETS_MAX: usize = 1024;

/// Bytes of node states up to which a ring snapshot includes per-bucket holdings. The snapshot must
/// fit into a message. Further nodes appear as if their release did not report holdings.
pub const SNAPSHOT_STATES_BYTES_MAX: usize = PEER_MESSAGE_BYTES_MAX / 2;

/// Time between two gossip rounds of a node (paper section 4.8.1: every second).
pub const GOSSIP_INTERVAL_MS: u64 = 1_000;

/// One in this many gossip rounds goes to a seed, so that separated groups meet (paper section
/// 4.8.2) and seeds are no hot spots.
pub const GOSSIP_SEED_ONE_IN: u64 = 10;

/// Time within which a gossip request must be answered: one round never overlaps many others.
pub const GOSSIP_TIMEOUT_MS: u64 = 2_000;

/// Gossip rounds of one node in progress; at the bound the next round waits for the next second.
pub const GOSSIP_ROUNDS_MAX: usize = 8;

/// Gossip requests per second above which an alarm is raised. A node is asked twice a second on
/// average; a single seed of 1,000 nodes 200 times.
pub const GOSSIP_RATE_ALARM_PER_S: u64 = 300;

/// Gossip requests per second above which they are refused with `overloaded`: gossip must never use
/// up the machine.
pub const GOSSIP_RATE_MAX_PER_S: u64 = 1_000;

/// Time after which a node that is not a member publishes its state again.
pub const CANDIDATE_REFRESH_MS: u64 = 60_000;

/// Time of silence after which a node that is not a member is forgotten, as judged by each node.
pub const CANDIDATE_SILENCE_MS: u64 = 10 * 60_000;

/// Longest wait of a ring poll; more: 400.
pub const RING_WAIT_MS_MAX: u64 = 60_000;

/// Milliseconds a get waits on after its response for late replies, in order to repair stale
/// replicas (paper section 5). Longer would keep the state of answered requests in memory.
pub const READ_REPAIR_WAIT_MS: u64 = 500;

/// One in so many gets asks all replicas, which finds stale ones before anti-entropy does, and
/// shows how fresh reads are. The others ask as many as their response needs: if all were asked
/// each time, half of the work of a get would be for nothing.
pub const GETS_TO_ALL_ONE_IN: u64 = 16;

/// Shortest time in milliseconds that a replica is given before the next fallback is asked as
/// well: below it, ordinary jitter would double the traffic.
pub const HEDGE_DELAY_MS_MIN: u64 = 30;

/// Longest time in milliseconds that a replica is given before the next fallback is asked as well,
/// unless the other peers are slow too.
pub const HEDGE_DELAY_MS_MAX: u64 = 100;

/// Longest time in milliseconds that a peer is given, however slow the others are. A second attempt
/// still fits into the default deadline.
pub const HEDGE_DELAY_LOADED_MS_MAX: u64 = 1_000;

/// Shortest time in milliseconds for which a put is replicated, even if its client has a shorter
/// deadline. Otherwise impatient clients would turn a short queue into hints.
pub const REPLICATION_MS_MIN: u64 = TIMEOUT_MS_DEFAULT;

/// Bytes of a value for which a write gets one more millisecond. With less, many clients with large
/// values would make each write look late, and asking others as well would multiply the load.
pub const HEDGE_DELAY_BYTES_PER_MS: u64 = 1_024;

/// Failures in a row after which a peer counts as down.
pub const PEER_FAILURES_MAX: u32 = 3;

/// Slow or missing responses in a row after which a peer counts as slow, and prompt ones in a row
/// after which it no longer does.
pub const PEER_SLOW_STRIKES: u32 = 5;

/// A response counts as slow if it takes this many times the median of the other peers. Slowness is
/// relative: if all peers are slow, none is avoided.
pub const PEER_SLOW_FACTOR: u32 = 4;

/// Seconds over which a node measures its peers for operators: long enough for a hundred messages
/// in a cluster with little to do, short enough to show soon that a host has recovered.
pub const PEER_SIGHT_WINDOW_S: u64 = 30;

/// Messages to a peer within [`PEER_SIGHT_WINDOW_S`] below which its p99 is not judged: of fewer
/// messages, the slowest one would be the p99.
pub const PEER_SIGHT_MESSAGES_MIN: u64 = 100;

/// Milliseconds after the last slow response of a peer after which its slowness is forgotten.
pub const PEER_SLOW_FORGET_MS: u64 = 10_000;

/// Milliseconds of waiting in vain from which on a timeout is evidence against a peer. A client
/// that sets a deadline of one millisecond must not make its peers look dead.
pub const PEER_TIMEOUT_EVIDENCE_MS: u64 = 500;

/// Milliseconds until the first probe of a peer that counts as down; doubled after each failure.
pub const PROBE_BACKOFF_MS_MIN: u64 = 250;

/// Longest time in milliseconds between two probes of a peer.
pub const PROBE_BACKOFF_MS_MAX: u64 = 5_000;

/// Milliseconds after which a probe without a result counts as failed.
pub const PROBE_TIMEOUT_MS: u64 = 2_000;

/// Probes in a row that must succeed before a peer counts as up again.
pub const PROBES_TO_RECOVER: u32 = 2;

/// Milliseconds between two recoveries of one peer from silence: one behind a bad network changes
/// its state at most twice a minute, however often it comes and goes.
pub const PEER_RECOVERY_GAP_MS: u64 = 60_000;

/// Hints in one delivery to a target.
pub const HINT_BATCH_MAX: usize = 64;

/// Bytes of the records in one delivery of hints to a target. A single larger one goes alone.
pub const HINT_BATCH_BYTES_MAX: usize = 1024 * 1024;

/// Milliseconds until a failed delivery of hints is tried again; doubled after each failure.
pub const HINT_BACKOFF_MS_MIN: u64 = 500;

/// Longest time in milliseconds between two attempts to deliver hints to a target.
pub const HINT_BACKOFF_MS_MAX: u64 = 30_000;

/// Age in milliseconds beyond which a hint is left to another replica and anti-entropy: a target
/// that is down for longer needs a full comparison anyway.
pub const HINT_AGE_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// Coordinators that one client request is sent to at most. More would turn one slow request into
/// a storm. Nodes that could not be reached do not count, nor those that are no replicas while rings differ.
pub const ATTEMPTS_MAX: usize = 3;

/// Requests of one router in flight at a coordinator from which on it can count as overloaded.
/// Below it the fastest reader is preferred, however few the others have.
pub const COORDINATOR_HERD_MIN: u32 = 16;

/// Time in which the requests of one burst arrive, in microseconds. It is about one wake-up of a
/// busy process. No request waits for it: a later one begins the next burst.
pub const BURST_US_MAX: u64 = 1_000;

/// Requests in one burst. Further ones would save little, and wait at one node while others idle.
/// They begin the next burst.
pub const BURST_REQUESTS_MAX: u32 = 32;

/// Factor by which the coordinator of a burst may be slower than a request's own choice. Beyond it
/// the request keeps its choice, so that it does not follow others into a distant zone.
pub const BURST_LATENCY_FACTOR_MAX: u64 = 2;

/// Puts in one sample of the freshness of reads: each meets every get of the sample, which bounds
/// what an estimate costs to a hundred thousand meetings, a few milliseconds.
pub const FRESHNESS_PUTS_MAX: usize = 512;

/// Gets in one sample of the freshness of reads; their delays vary less than those of puts.
pub const FRESHNESS_GETS_MAX: usize = 64;

/// Least number of puts and gets for an estimate. A smaller sample goes on growing.
pub const FRESHNESS_SAMPLES_MIN: usize = 32;

/// Living keys in one page of a listing, of a node or for a client: a page stays below a megabyte.
pub const NAMES_LIVING_MAX: usize = 1_000;

/// Names that a node looks at for one page of a listing. So a run of deleted keys gives short pages,
/// each in the same time.
pub const NAMES_EXAMINED_MAX: usize = 4_096;
