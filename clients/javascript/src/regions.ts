// Which endpoints a client asks: those of its first region, or while that is gone those of its fallback.
//
// The first region is gone if all its endpoints have failed, over `GONE_AFTER_MS` and with no answer in between. A
// silent request may just be slow, so only the silence of a ping counts as a failure.
//
// Its routers may be up before its storage nodes. So on the fallback a ping asks for its health, and the client returns
// when all partitions have a quorum. If the fallback does not answer either, any answer brings the client back.

import { parseObject, textOf } from './encoding.js';
import { Endpoints } from './endpoints.js';
import { invalid } from './error.js';
import { type Attempt, isUnanswered } from './exchange.js';
import {
  GONE_AFTER_MS,
  HEALTH_TIMEOUT_MS,
  PING_INTERVAL_MS,
  PING_PATIENCE_MS,
  PING_TIMEOUT_MS,
  SILENT_PING_INTERVAL_MS,
} from './limits.js';
import { firstWithin } from './pause.js';

type Ping = (url: string, signal: AbortSignal) => Promise<Attempt>;

export class Regions {
  /** Called when the first region goes. */
  readonly onGone = new Set<() => void>();
  readonly #first: Endpoints;
  readonly #fallback: Endpoints | undefined;
  readonly #sendPing: Ping;
  /** The first failure of each endpoint since the last answer of the first region. */
  readonly #failedAt = new Map<string, number>();
  readonly #pinged = new Set<string>();
  #inUse: Endpoints;
  #fallbackAnswers = true;
  #answeredAt = 0;
  #nextPingAt = 0;
  /** Until then only calls send pings, as a silent one may still be connecting. */
  #quietUntil = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(endpoints: readonly string[], fallbackEndpoints: readonly string[], sendPing: Ping) {
    this.#first = new Endpoints(endpoints, 'endpoints');
    if (!Array.isArray(fallbackEndpoints)) throw invalid('fallbackEndpoints must be an array of URLs');
    this.#fallback = fallbackEndpoints.length > 0 ? new Endpoints(fallbackEndpoints, 'fallbackEndpoints') : undefined;
    const shared = this.#fallback?.urls.find((url) => this.#first.urls.includes(url));
    if (shared) throw invalid(`${shared} is in both endpoints and fallbackEndpoints`);
    this.#inUse = this.#first;
    this.#sendPing = sendPing;
  }

  get inUse(): Endpoints {
    return this.#inUse;
  }

  get hasFallback(): boolean {
    return this.#fallback !== undefined;
  }

  get isOnFallback(): boolean {
    return this.#inUse === this.#fallback;
  }

  /** True for an endpoint of a first region that has a fallback. */
  mayLeave(url: string): boolean {
    return this.hasFallback && this.#first.urls.includes(url);
  }

  noteAnswer(url: string): void {
    this.#regionOf(url).markAnswered(url);
    if (!this.mayLeave(url)) this.#fallbackAnswers = true;
    else if (!this.isOnFallback || !this.#fallbackAnswers) this.#noteAlive();
  }

  /** `since` is the beginning of a silence. */
  noteFailure(url: string, since = performance.now()): void {
    this.#regionOf(url).markFailed(url);
    if (!this.mayLeave(url)) this.#fallbackAnswers = false;
    if (this.#fallback === undefined || this.isOnFallback || !this.mayLeave(url)) return;
    if (!this.#failedAt.has(url)) this.#failedAt.set(url, Math.max(since, this.#answeredAt));
    const spanMs = performance.now() - Math.min(...this.#failedAt.values());
    if (this.#failedAt.size < this.#first.urls.length || spanMs < GONE_AFTER_MS) return;
    this.#inUse = this.#fallback;
    this.#fallbackAnswers = true;
    this.#nextPingAt = performance.now() + PING_INTERVAL_MS;
    this.#lookLater();
    for (const listener of this.onGone) listener();
  }

  /** Avoids the endpoint, and finds out in the background whether its region is there. `isOver` if the call gives up. */
  noteSilence(url: string, isOver = false): void {
    this.#regionOf(url).markFailed(url);
    if (isOver && !this.mayLeave(url)) this.#fallbackAnswers = false;
    if (this.mayLeave(url) && !this.isOnFallback) for (const each of this.#first.urls) void this.#ping(each);
  }

  /** While the first region is gone, pings one of its endpoints in the background, if that is due. */
  lookForFirst(): void {
    if (!this.isOnFallback || performance.now() < this.#nextPingAt) return;
    this.#nextPingAt = performance.now() + PING_INTERVAL_MS;
    for (const url of this.#first.nextOrder().slice(0, 1)) void this.#ping(url);
  }

  async #ping(url: string): Promise<void> {
    if (this.#pinged.has(url)) return;
    this.#pinged.add(url);
    const sentAt = performance.now();
    const asksHealth = this.isOnFallback;
    const timeout = AbortSignal.timeout(asksHealth ? HEALTH_TIMEOUT_MS : PING_TIMEOUT_MS);
    const flight = this.#sendPing(url + (asksHealth ? '/v1/cluster/health' : '/v1/ping'), timeout);
    if ((await firstWithin([flight], PING_PATIENCE_MS)) === undefined) {
      this.#quietUntil = sentAt + SILENT_PING_INTERVAL_MS;
      if (!asksHealth) this.noteFailure(url, sentAt);
    }
    const attempt = await flight;
    this.#pinged.delete(url);
    if (!timeout.aborted) this.#quietUntil = 0;
    if (isUnanswered(attempt)) this.noteFailure(url);
    // An endpoint that answers pings and is slow with calls stays avoided.
    else if (!this.isOnFallback) this.#noteAlive();
    else if (!this.#fallbackAnswers || (asksHealth && isReady(attempt))) {
      this.#first.markAnswered(url);
      this.#noteAlive();
    }
    // Another router may reach more nodes, so the next ping asks that.
    else this.#first.markFailed(url);
  }

  #noteAlive(): void {
    this.#failedAt.clear();
    this.#answeredAt = performance.now();
    this.#inUse = this.#first;
    clearTimeout(this.#timer);
  }

  /** Pings for a client that makes no calls. The timer keeps neither the process alive, nor the client. */
  #lookLater(): void {
    const reference = new WeakRef(this);
    this.#timer = setTimeout(() => {
      const regions = reference.deref();
      if (regions === undefined) return;
      if (performance.now() >= regions.#quietUntil) regions.lookForFirst();
      regions.#lookLater();
    }, PING_INTERVAL_MS / 4);
    Object(this.#timer).unref?.();
  }

  #regionOf(url: string): Endpoints {
    return this.#fallback?.urls.includes(url) ? this.#fallback : this.#first;
  }
}

/** True if all partitions have a quorum. A router that will not tell must not keep the client away for ever. */
function isReady(attempt: Attempt): boolean {
  if ('failure' in attempt) return (attempt.failure.status ?? 500) < 500;
  const { status, body } = attempt.answer;
  const health = parseObject<{ partitions?: number; partitions_quorum_ok?: number }>(textOf(body));
  return status >= 300 || (health?.partitions !== undefined && health.partitions === health.partitions_quorum_ok);
}
