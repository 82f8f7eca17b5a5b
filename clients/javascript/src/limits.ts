// All limits of the client, with their reasons.

/** Default time for a call. After the hedge delay, the next router needs time to get around the same frozen host. */
export const TIMEOUT_MS_DEFAULT = 5_000;

/** The longest deadline that the server accepts. */
export const TIMEOUT_MS_MAX = 60_000;

/** Wait beyond the deadline, so that the server's own refusal arrives with its outcome. */
export const GRACE_MS = 250;

/** The same for batches and watches, whose responses often come at the deadline. */
export const SLOW_GRACE_MS = 2_000;

/** Attempts of one call, unless there are more endpoints. More only add load to a cluster in trouble. */
export const ATTEMPTS = 3;

/** The budget for retries and hedges. In the long run they add a fifth to the load of an overloaded cluster. */
export const BUDGET = { burst: 50, callsPerAttempt: 5, perSecond: 1 };

/** A success within this time shows that the cluster is not overloaded. */
export const PROMPT_MS = 500;

/** It counts for calls that begin up to this much later. */
export const PROMPT_MEMORY_MS = 1_000;

/** A hedge that the budget has denied is considered again after this time. */
export const HEDGE_RECHECK_MS = 250;

/** The shortest hedge delay, unless the timeout is under twice as much. Earlier hedges would load a busy cluster. */
export const HEDGE_MS_MIN = 1_000;

/**
 * Requests in flight from this process to one router, which limits the connections per address. There are `initial`
 * slots, and one more every `growthMs`, up to `max`. A refused connection leaves at least `min`.
 *
 * Without watches that makes at most 128, and eight processes that start calls together all get connections. Hedges
 * have their own slots, because frozen attempts may hold all others. Watches are limited only after a refusal, because
 * a watch without a connection reports changes late.
 */
export const SLOTS = {
  call: { initial: 32, min: 8, max: 88, growthMs: 20 },
  hedge: { initial: 8, min: 2, max: 16, growthMs: 20 },
  batch: { initial: 8, min: 2, max: 24, growthMs: 20 },
  watch: { initial: Infinity, min: 16, max: Infinity, growthMs: 1_000 },
};

/** After a refused connection, each kind keeps half of the slots in use, and at most a quarter of the router's 256. */
export const SLOTS_AFTER_REFUSAL_MAX = 64;

/** The slots then do not change for this time. Node.js closes idle connections after 4 s, which lets others in. */
export const SLOTS_FROZEN_MS = 5_000;

/** The client's own connections are closed after this time without a request, as those of `fetch` are. */
export const IDLE_CONNECTION_MS = 4_000;

/** They must be established within this time, as with `fetch`. A later failure would not be known as `not_applied`. */
export const CONNECT_TIMEOUT_MS = 10_000;

/** The slot of a refused connection stays unused for this time, which is the router's Retry-After. */
export const REFUSED_SLOT_MS = 1_000;

/** Requests of one kind that wait for one router; more fail with `overloaded`. Sending as many takes about 10 s. */
export const WAITING_MAX = 32_768;

/** A waiting call gives up a tenth of its timeout early, at most this much. Sent later, it would end as `unknown`. */
export const SEND_MARGIN_MS_MAX = 200;

/** Time for which a failed endpoint is asked last. If it is still frozen then, calls pay the hedge delay. */
export const AVOID_MS = 30_000;

/** A region is left only if it fails for this long. The restart of a host behind a balancer causes no failover. */
export const GONE_AFTER_MS = 500;

/** The pause between attempts at a region that does not respond. A call notices soon that it is back, or gone. */
export const UNANSWERED_PAUSE_MS = 100;

/** A router notices an outage within about 2 s. With a fallback, a call that lacks a quorum is retried this long. */
export const OUTAGE_NOTICE_MS = 3_000;

/** The pause between these retries, and between the pings of a silent call. Less adds load to a cluster in trouble. */
export const OUTAGE_PAUSE_MS = 500;

/** A ping is silent after this time, a little more than `GONE_AFTER_MS`. A call still has time for the fallback. */
export const PING_PATIENCE_MS = 600;

/** A late response counts until this time, which is enough for a TLS handshake with another continent. */
export const PING_TIMEOUT_MS = 2_000;

/** The same for a ping that asks for the health. A router reports that only after a second or two if a node hangs. */
export const HEALTH_TIMEOUT_MS = 5_000;

/** A region that is gone gets a ping this often. So the client is back within seconds, at almost no cost. */
export const PING_INTERVAL_MS = 2_000;

/**
 * The same after a silent ping, if the client makes no calls. The dispatcher of an application tries to connect for ten
 * seconds, even for an aborted request. Without a gap between such tries the process would never end.
 */
export const SILENT_PING_INTERVAL_MS = 12_000;

/** The pause before a retry is random, up to this time doubled for each failure. */
export const BACKOFF_MS_BASE = 10;
export const BACKOFF_MS_MAX = 1_000;

/** Rounds of a page of keys, and of the refused lines of a batch. Each round has its own attempts. */
export const ROUNDS = 4;

/** Merges of an update, as in the other clients. In an `lww` bucket, the concurrent updates of a key take turns. */
export const UPDATE_ROUNDS = 50;

/** Writes that one update repeats without a new merge, because only the ETag has changed, as it does in a touch. */
export const UPDATE_RESENDS = 20;

/** Time for a batch, in multiples of that for a call. A router works on 32 lines at once. */
export const BATCH_TIMEOUT_FACTOR = 10;

/** The pause after a poll of a feed that has caught up or failed. Each poll asks all hosts. */
export const FEED_PAUSE_MS = 1_000;

/** A stuck feed or watch repeats its warning this often, so that an outage does not flood the log. */
export const WARNING_INTERVAL_MS = 30_000;

/** Time that a watch waits at one router. A router that hangs is noticed after it. */
export const WATCH_POLL_MS = 20_000;

/** The same with a fallback. A watch follows the client back to the first region after it. */
export const WATCH_POLL_WITH_FALLBACK_MS = 5_000;

/** The same while watches take turns on too few connections. A shorter turn means more requests. */
export const WATCH_TURN_MS = 500;

/** How long the addresses of a name have to answer a ping. If none does, the resolver's order applies. */
export const ADDRESS_SEARCH_MS = 5_000;

/** How long the address that answered first is used. The resolver's order then applies, so DNS changes take effect. */
export const ADDRESS_CHOICE_MS = 30_000;

/** Names of options whose spelling is remembered. An application's objects may have any number of names. */
export const STEMS_MAX = 256;
