//! HTTP header names, and the encoding of numbers in internal headers.

/// Opaque causal context, on requests and responses.
pub const CONTEXT: &str = "x-atoll-context";
/// Set to `true` on a 404 for a key that was deleted.
pub const DELETED: &str = "x-atoll-deleted";
/// Number of siblings.
pub const SIBLINGS: &str = "x-atoll-siblings";
/// The type of a value that merges by itself.
pub const TYPE: &str = "x-atoll-type";
/// Time at which the value expires, in RFC 3339; absent if it does not. A put that sends it back
/// keeps the expiry, unless the request or the bucket has a TTL.
pub const EXPIRES_AT: &str = "x-atoll-expires-at";
/// The `expiry` parameter with which a put keeps an expiry that is not from the bucket's TTL.
pub const CUSTOM_EXPIRY: &str = "x-atoll-custom-expiry";
/// `lww` in the response to a read, if a write to the bucket replaces versions that it has not seen.
pub const RECONCILIATION: &str = "x-atoll-reconciliation";
/// Acknowledgements or replies: `got/asked`.
pub const ACKS: &str = "x-atoll-acks";
/// Primaries among them: `k/n`.
pub const PRIMARIES: &str = "x-atoll-primaries";
/// Replicas handed to fallbacks.
pub const HINTED: &str = "x-atoll-hinted";
/// The node that coordinated the request.
pub const COORDINATOR: &str = "x-atoll-coordinator";
/// Durability of the acknowledgements.
pub const DURABILITY: &str = "x-atoll-durability";
/// The warning about a reset of a bucket's properties, whose response has no body.
pub const WARNING: &str = "x-atoll-warning";
/// Prefix of user metadata.
pub const META_PREFIX: &str = "x-atoll-meta-";
/// Deadline of a client request in milliseconds.
pub const TIMEOUT_MS: &str = "x-atoll-timeout-ms";
/// Identity of a request in logs and responses.
pub const REQUEST_ID: &str = "x-request-id";
/// The client's own id of a put: retries with the same one are applied once.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Set on every further attempt of a put, by a client library and by a router: an earlier one may
/// have reached another coordinator. Also set on a first attempt that may be a client's own retry
/// ([`crate::versions::messages::coordinate::PutMessage::is_harmful_twice`]).
pub const REPEATED: &str = "x-atoll-repeated";

/// Marks an attempt that a client sends while another one is open. Only metrics use it.
pub const HEDGE: &str = "x-atoll-hedge";
/// Makes a write without a context lose against every delete in a bucket with `delete_wins`.
pub const UNLESS_DELETED: &str = "x-atoll-unless-deleted";
/// Makes a read for a backup or restore fail unless all replicas respond.
pub const ALL_REPLICAS: &str = "x-atoll-all-replicas";
/// Set on all requests by a proxy that retries writes, and returns only the last response.
pub const PROXY_RETRIES: &str = "x-atoll-proxy-retries";
/// Between processes: the time at which the sender got the request, as milliseconds of its wall
/// clock. A put that was long on its way may have been repeated elsewhere.
pub const SENT: &str = "x-atoll-sent";
/// Between processes: the sender of the message, as [`SenderLine`](super::sender::SenderLine)
/// writes it.
pub const SENDER: &str = "x-atoll-sender";
/// Between processes: the highest cluster version that the sender supports. Absent if that is the
/// protocol in [`SENDER`].
pub const SUPPORTS: &str = "x-atoll-supports";
/// Between processes: the node that the message is for. Its address can have passed to another one.
pub const RECEIVER: &str = "x-atoll-receiver";
/// Between processes: remaining milliseconds of the request's deadline.
pub const DEADLINE_MS: &str = "x-atoll-deadline-ms";
/// Between processes: number and hash of the ring that the sender used.
pub const RING_VERSION: &str = "x-atoll-ring";
/// Between storage nodes: the time of the latest change of a bucket that the sender knows.
pub const BUCKETS_CHANGED: &str = "x-atoll-buckets";
/// To a replica: asks for the owners of each key in its ring, which strict requests need.
pub const REPORT_OWNERS: &str = "x-atoll-report-owners";
/// From a worker to a replica: the node to which the worker will give the records that it reads.
pub const READ_FOR: &str = "x-atoll-read-for";
/// The time that the cluster goes by, in milliseconds. An agent sends it with the ring to the
/// processes of its host. If it has read enough clocks, it also sends it with its gossip.
pub const TIME: &str = "x-atoll-time";
/// The time on the clock of a host, in milliseconds. Agents send it to each other with their
/// gossip.
pub const HOST_CLOCK: &str = "x-atoll-clock";
/// The [status](crate::membership::host_status) of a host. An agent sends it with the ring and with
/// its gossip, and a coordinator when it declines. A poll of the ring has the last one received.
pub const HOST_STATUS: &str = "x-atoll-host-status";

/// In gossip that is part of a bucket's change, its [claim step](crate::membership::buckets::claims::ClaimStep).
/// The response has it, with the value `busy`, only if the agent does not hold the claim.
pub const BUCKET_CLAIM: &str = "x-atoll-bucket-claim";
/// 1 if the clock of some peer is near that of the host, else 0. An agent sends it with the ring, and a
/// poll of the ring has the last one received.
pub const CLOCK_SECONDED: &str = "x-atoll-clock-seconded";
/// To a coordinator: decline unless the host is current.
pub const IF_CURRENT: &str = "x-atoll-if-current";
/// Between processes: the kind of background work that a request is part of
/// ([`crate::repair::admission::Kind`]). Its handler first waits for a permit.
pub const BACKGROUND: &str = "x-atoll-background";

/// The number that a header states: plain digits, no sign, no space.
pub fn number(text: &str) -> Option<u64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}
