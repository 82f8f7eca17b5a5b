// Which endpoints a client asks. Calls go to a region that serves, or else to one that responds, or else to both.
//
// A silent request may just be slow, so only the silence of a ping counts as a failure.
// A Worker may drop a probe at any point, so the note that one is running has an end.

import { monotonicMs, startBackgroundTimer } from './clock.js';
import { parseObject, textOf } from './encoding.js';
import { Endpoints } from './endpoints.js';
import { invalid } from './error.js';
import { type Attempt, isNotServing, isUnanswered } from './exchange.js';
import {
  HEALTH_TIMEOUT_MS,
  OUTAGE_PAUSE_MS,
  PING_INTERVAL_MS,
  PING_PATIENCE_MS,
  PING_TIMEOUT_MS,
  SILENT_PING_INTERVAL_MS,
} from './limits.js';
import { firstWithin } from './pause.js';
import { IS_WORKER } from './runtime.js';

type Ping = (url: string, required: 'region' | 'caught-up', signal: AbortSignal) => Promise<Attempt>;

/** Where calls go. */
export interface Target {
  /** `undefined` stands for all regions of the client. There is then nothing to fail over to. */
  region: Endpoints | undefined;
  requiresServing: boolean;
}

interface Health {
  status?: string;
  regions?: unknown[];
}

export class Regions {
  /** Called when the target changes, unless the former one still serves. */
  readonly onFailover = new Set<() => void>();
  readonly #first: Endpoints;
  readonly #fallback: Endpoints | undefined;
  readonly #all: Endpoints[];
  readonly #sendPing: Ping;
  readonly #pingedUntil = new Map<string, number>();
  #target: Target = { region: undefined, requiresServing: false };
  /** True from a call in the fallback until the first region has caught up. */
  #isFirstBehind = false;
  #caughtUpAt = 0;
  #lookingUntil = 0;
  #nextPingAt = 0;
  /** Until then only calls send pings, as a silent one may still be connecting. */
  #quietUntil = 0;
  /** True while a region does not serve or is behind. */
  #needsProbes = false;
  #hasTimer = false;

  constructor(endpoints: readonly string[], fallbackEndpoints: readonly string[], sendPing: Ping) {
    this.#first = new Endpoints(endpoints, 'endpoints');
    if (!Array.isArray(fallbackEndpoints)) throw invalid('fallbackEndpoints must be an array of URLs');
    this.#fallback = fallbackEndpoints.length > 0 ? new Endpoints(fallbackEndpoints, 'fallbackEndpoints') : undefined;
    const shared = this.#fallback?.urls.find((url) => this.#first.urls.includes(url));
    if (shared) throw invalid(`${shared} is in both endpoints and fallbackEndpoints`);
    this.#all = this.#fallback ? [this.#first, this.#fallback] : [this.#first];
    this.#sendPing = sendPing;
    this.#choose();
  }

  /** The same object until the target changes. */
  get target(): Target {
    return this.#target;
  }

  get hasFallback(): boolean {
    return this.#fallback !== undefined;
  }

  /** True if a client without a fallback requires serving. A single endpoint may be a proxy, which chooses for it. */
  get prefersServing(): boolean {
    return !this.hasFallback && this.#first.urls.length > 1 && !this.#first.isLastResort;
  }

  get hasResponded(): boolean {
    return this.#all.some((region) => region.notResponding.lastSuccessAt > 0);
  }

  get isOnFallback(): boolean {
    return this.hasFallback && this.#target.region === this.#fallback;
  }

  /** The endpoints of the target, in the order in which the next call asks them. */
  nextOrder(): string[] {
    return this.#target.region?.nextOrder() ?? this.#all.flatMap((region) => region.nextOrder());
  }

  isAvoided(url: string): boolean {
    return this.#regionOf(url).isAvoided(url);
  }

  /** Records the result of an attempt of a call. */
  noteAttempt(url: string, attempt: Attempt, sentAt: number, requiresServing: boolean): void {
    if (this.#note(url, attempt, sentAt, requiresServing)) {
      this.#regionOf(url).markAnswered(url);
      this.#isFirstBehind ||= this.#regionOf(url) === this.#fallback && sentAt > this.#caughtUpAt;
    }
    this.#choose();
    if (isNotServing(attempt)) this.#pingTarget(url);
  }

  /** Avoids the endpoint, and finds out in the background whether its region serves. */
  noteSilence(url: string): void {
    if (this.hasFallback) this.#regionOf(url).markFailed(url);
    else this.#first.noteFailure(url);
    const { notServing } = this.#regionOf(url);
    if (monotonicMs() >= notServing.lastSuccessAt + OUTAGE_PAUSE_MS / 2) this.#pingTarget(url);
  }

  /** Probes the regions that do not serve or are behind, in the background, if that is due. Returns the new probe. */
  lookForRecovery(): Promise<void> | undefined {
    const isNeeded = this.#needsProbes || this.#isGone(this.#first);
    if (!isNeeded || monotonicMs() < Math.max(this.#lookingUntil, this.#nextPingAt)) return undefined;
    this.#nextPingAt = monotonicMs() + PING_INTERVAL_MS;
    return this.#look();
  }

  /** True if only a probe can show that the region serves again. */
  #isGone(region: Endpoints): boolean {
    return this.hasFallback ? region.notServing.isConfirmed : region.isLastResort;
  }

  async #look(): Promise<void> {
    this.#lookingUntil = monotonicMs() + PING_TIMEOUT_MS + 2 * HEALTH_TIMEOUT_MS;
    const down = this.#all.filter((region) => this.#isGone(region));
    await Promise.all(down.map((region) => this.#ping(region.nextToProbe())));
    if (this.#isFirstBehind && !this.#first.notServing.isConfirmed && (await this.#hasCaughtUp())) {
      this.#isFirstBehind = false;
      this.#caughtUpAt = monotonicMs();
      this.#choose();
    }
    this.#lookingUntil = 0;
  }

  async #hasCaughtUp(): Promise<boolean> {
    const first = await this.#health(this.#first, 'caught-up');
    if (first === undefined || first.status === 'unavailable') return false;
    // The list is missing if a proxy hides the document.
    if (first.regions?.length !== 0) return true;
    // A rebuilt cluster has no link yet, so it does not know what it lacks.
    const fallback = this.#fallback && (await this.#health(this.#fallback, 'region'));
    return fallback !== undefined && !fallback.regions?.length;
  }

  /** The document is empty if a proxy hides the route, which must not prevent failback. */
  async #health(region: Endpoints, required: 'region' | 'caught-up'): Promise<Health | undefined> {
    const [sentAt, timeout] = [monotonicMs(), AbortSignal.timeout(HEALTH_TIMEOUT_MS)];
    const attempt = await this.#sendPing(`${region.nextOrder()[0]}/v1/cluster/health`, required, timeout);
    if (timeout.aborted) this.#quietUntil = sentAt + SILENT_PING_INTERVAL_MS;
    if ('answer' in attempt) return parseObject<Health>(textOf(attempt.answer.body));
    return [403, 404].includes(attempt.failure.httpStatus ?? 0) ? {} : undefined;
  }

  /** Pings all endpoints of the target, if `url` is one of them. */
  #pingTarget(url: string): void {
    const urls = this.#target.region?.urls ?? this.#all.flatMap((region) => region.urls);
    if (this.hasFallback && urls.includes(url)) for (const each of urls) void this.#ping(each);
  }

  async #ping(url: string): Promise<void> {
    if (monotonicMs() < (this.#pingedUntil.get(url) ?? 0)) return;
    this.#pingedUntil.set(url, monotonicMs() + PING_TIMEOUT_MS);
    const [region, sentAt, timeout] = [this.#regionOf(url), monotonicMs(), AbortSignal.timeout(PING_TIMEOUT_MS)];
    const flight = this.#sendPing(`${url}/v1/ping`, 'region', timeout);
    // The fallback may be far away.
    if ((await firstWithin([flight], PING_PATIENCE_MS * (region === this.#first ? 1 : 2))) === undefined) {
      region.noteFailure(url, sentAt);
      this.#choose();
    }
    const attempt = await flight;
    this.#pingedUntil.delete(url);
    if (timeout.aborted) this.#quietUntil = sentAt + SILENT_PING_INTERVAL_MS;
    // In a region that serves, an endpoint that answers pings and is slow with calls stays avoided.
    const wasDown = this.#isGone(region);
    if (this.#note(url, attempt, sentAt, true) && wasDown) region.markAnswered(url);
    this.#choose();
  }

  /** Returns whether a router accepted the request. */
  #note(url: string, attempt: Attempt, sentAt: number, requiresServing: boolean): boolean {
    const region = this.#regionOf(url);
    if (isUnanswered(attempt)) region.noteFailure(url);
    else if (isNotServing(attempt)) region.noteRefusal(url);
    else {
      region.noteResponse(sentAt, requiresServing);
      return true;
    }
    return false;
  }

  #choose(): void {
    if (!this.hasFallback) return;
    const serving = this.#all.filter((region) => !region.notServing.isConfirmed);
    if (!this.#needsProbes) this.#nextPingAt = monotonicMs() + PING_INTERVAL_MS;
    this.#needsProbes = this.#isFirstBehind || serving.length < this.#all.length;
    if (!this.#hasTimer && !IS_WORKER) this.#lookLater();
    const region = serving.at(this.#isFirstBehind ? -1 : 0) ?? this.#all.find((one) => !one.notResponding.isConfirmed);
    const [former, requiresServing] = [this.#target, serving.length > 0];
    if (region === former.region && requiresServing === former.requiresServing) return;
    this.#target = { region, requiresServing };
    if (!serving.some((one) => one === former.region)) for (const listener of this.onFailover) listener();
  }

  /** Probes for a client that makes no calls. The timer keeps neither the process alive, nor the client. */
  #lookLater(): void {
    this.#hasTimer = this.#needsProbes;
    if (!this.#needsProbes) return;
    const reference = new WeakRef(this);
    startBackgroundTimer(() => {
      const regions = reference.deref();
      if (regions === undefined) return;
      if (monotonicMs() >= regions.#quietUntil) void regions.lookForRecovery();
      regions.#lookLater();
    }, PING_INTERVAL_MS / 4);
  }

  #regionOf(url: string): Endpoints {
    return this.#fallback?.urls.includes(url) ? this.#fallback : this.#first;
  }
}
