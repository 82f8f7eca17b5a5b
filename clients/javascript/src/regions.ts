// Which endpoints a client asks: those of its first region, or while that is gone those of its fallback.
//
// The first region is gone if all its endpoints have failed, over `GONE_AFTER_MS` and with no answer in between. Any
// answer brings it back. A silent request may just be slow, so only the silence of a ping counts as a failure.

import { Endpoints } from './endpoints.js';
import { invalid } from './error.js';
import { type Attempt, isUnanswered } from './exchange.js';
import {
  GONE_AFTER_MS,
  PING_INTERVAL_MS,
  PING_PATIENCE_MS,
  PING_TIMEOUT_MS,
  SILENT_PING_INTERVAL_MS,
} from './limits.js';
import { firstWithin } from './pause.js';

type Ping = (endpoint: string, signal: AbortSignal) => Promise<Attempt>;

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
    if (this.mayLeave(url)) this.#noteAlive();
  }

  /** `since` is the beginning of a silence. */
  noteFailure(url: string, since = performance.now()): void {
    this.#regionOf(url).markFailed(url);
    if (this.#fallback === undefined || this.isOnFallback || !this.mayLeave(url)) return;
    if (!this.#failedAt.has(url)) this.#failedAt.set(url, Math.max(since, this.#answeredAt));
    const spanMs = performance.now() - Math.min(...this.#failedAt.values());
    if (this.#failedAt.size < this.#first.urls.length || spanMs < GONE_AFTER_MS) return;
    this.#inUse = this.#fallback;
    this.#nextPingAt = performance.now() + PING_INTERVAL_MS;
    this.#lookLater();
    for (const listener of this.onGone) listener();
  }

  /** Avoids the endpoint, and finds out in the background whether its region is there. */
  noteSilence(url: string): void {
    this.#regionOf(url).markFailed(url);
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
    const timeout = AbortSignal.timeout(PING_TIMEOUT_MS);
    const flight = this.#sendPing(url, timeout);
    if ((await firstWithin([flight], PING_PATIENCE_MS)) === undefined) {
      this.#quietUntil = sentAt + SILENT_PING_INTERVAL_MS;
      this.noteFailure(url, sentAt);
    }
    const attempt = await flight;
    this.#pinged.delete(url);
    if (!timeout.aborted) this.#quietUntil = 0;
    if (isUnanswered(attempt)) this.noteFailure(url);
    else if (this.isOnFallback) this.noteAnswer(url);
    // An endpoint that answers pings and is slow with calls stays avoided.
    else this.#noteAlive();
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
