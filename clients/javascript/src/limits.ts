// All limits of the client, with their reasons.

/** Default time for a call, retries included. It is the server's own default. */
export const TIMEOUT_MS_DEFAULT = 2_000;

/** The longest deadline that the server accepts. */
export const TIMEOUT_MS_MAX = 60_000;

/** Wait beyond the deadline, so that the server's own refusal arrives with its outcome. */
export const GRACE_MS = 200;

/** The same for batches and watches, whose answers often come at the deadline. */
export const SLOW_GRACE_MS = 2_000;

/** Attempts of one call, unless there are more endpoints. More only add load to a cluster in trouble. */
export const ATTEMPTS = 3;

/** Longest wait for a silent endpoint before another is asked too. A frozen host accepts connections. */
export const PATIENCE_MS_MAX = 1_000;

/** Time for which a failed endpoint is asked last. If it is still frozen then, calls are slow for a second. */
export const AVOID_MS = 10_000;

/** The first region is gone only if it fails for this long. The restart of a host behind a balancer moves nobody. */
export const GONE_AFTER_MS = 500;

/** The pause between attempts at a first region that does not answer. A call notices soon that it is back, or gone. */
export const UNANSWERED_PAUSE_MS = 100;

/** A ping is silent after this time, a little more than `GONE_AFTER_MS`. A call still has time for the fallback. */
export const PING_PATIENCE_MS = 600;

/** A later answer counts until this time, which is enough for a TLS handshake with another continent. */
export const PING_TIMEOUT_MS = 2_000;

/** The same for a ping that asks for the health. A router tells that only after a second or two if a node hangs. */
export const HEALTH_TIMEOUT_MS = 5_000;

/** A region that is gone gets a ping this often. So the client is back within seconds, at almost no cost. */
export const PING_INTERVAL_MS = 2_000;

/**
 * The same after a silent ping, if the client makes no calls. Node.js tries to connect for ten seconds, even for an
 * aborted request. Without a gap between such tries the process would never end.
 */
export const SILENT_PING_INTERVAL_MS = 12_000;

/** The pause before a retry is random, up to this time doubled for each failure. */
export const BACKOFF_MS_BASE = 10;
export const BACKOFF_MS_MAX = 1_000;

/** Rounds of an update, of a page of keys, and of the refused lines of a batch. Each round has its own attempts. */
export const ROUNDS = 4;

/** Time for a batch, in multiples of that for a call. A router works on 32 lines at once. */
export const BATCH_TIMEOUT_FACTOR = 10;

/** Time that a watch waits at one router. A router that hangs is noticed after it. */
export const WATCH_POLL_MS = 20_000;

/** The same with a fallback. A watch follows the client back to the first region after it. */
export const WATCH_POLL_WITH_FALLBACK_MS = 5_000;
