// One call: attempts at several endpoints, until one answers or the time is over.
//
// These are repeated:
// - a refusal with 429, or with 503 unless the write may have been applied;
// - a failed connection, a lost answer or a silent endpoint. Every write has a name, so it is applied once.
//
// A single write that missed its quorum half way is reported, and not repeated. A batch repeats such a line.
//
// An attempt at a silent endpoint stays in flight, and the first success counts. It may still apply a write that
// another endpoint has refused. So a refusal is held back until all attempts have ended.
//
// With a fallback, a call that gets no answer from the first region goes on until that answers or is gone. It then
// begins anew in the region in use.

import type { Endpoints } from './endpoints.js';
import { AtollError, type Failure } from './error.js';
import { type Answer, type Attempt, isUnanswered } from './exchange.js';
import { ATTEMPTS, UNANSWERED_PAUSE_MS } from './limits.js';
import { backoffMs, firstWithin } from './pause.js';
import type { Regions } from './regions.js';

export interface CallPlan {
  /** The name of a write. A read has none. */
  idempotencyKey: string | undefined;
  timeoutMs: number;
  /** Time after which a silent endpoint counts as failed, and the next is asked too. */
  patienceMs: number;
  graceMs: number;
  signal: AbortSignal | undefined;
  attempt(endpoint: string, remainingMs: number, isRepeated: boolean, signal: AbortSignal): Promise<Attempt>;
}

export interface CallAnswer extends Answer {
  /** True if another attempt may have been applied, too. */
  inDoubt: boolean;
}

type Flight = Attempt & { endpoint: string };

export class Call {
  readonly #plan: CallPlan;
  readonly #regions: Regions;
  readonly #deadline: number;
  readonly #flights = new Map<string, Promise<Flight>>();
  readonly #ended = new AbortController();
  #endpoints: Endpoints | undefined;
  #order: string[] = [];
  /** Attempts at `#endpoints`. */
  #attempts = 0;
  #isRepeated = false;
  /** True while the first region has a fallback, and gives this call no answer. */
  #keepsTrying = false;
  #nextAttemptAt = 0;
  #isRefused = false;
  #maybeApplied = false;
  #failure: Failure | undefined;

  constructor(plan: CallPlan, regions: Regions) {
    this.#plan = plan;
    this.#regions = regions;
    this.#deadline = performance.now() + plan.timeoutMs;
  }

  async run(): Promise<CallAnswer> {
    const { signal, graceMs, timeoutMs } = this.#plan;
    signal?.throwIfAborted();
    let onGone = () => {};
    let gone = [
      new Promise<'gone'>((resolve) => {
        onGone = () => resolve('gone');
      }),
    ];
    this.#regions.onGone.add(onGone);
    try {
      this.#launch();
      while (this.#flights.size > 0 || this.#mayRepeat()) {
        const mayRepeat = this.#mayRepeat();
        const until = mayRepeat ? this.#nextAttemptAt : this.#deadline + graceMs;
        const events = [...this.#flights.values(), ...gone];
        const attempt = await firstWithin<Flight | 'gone'>(events, until - performance.now(), signal);
        if (attempt === 'gone') {
          gone = [];
          this.#nextAttemptAt = 0;
          continue;
        }
        if (attempt === undefined) {
          for (const silent of this.#flights.keys()) this.#regions.noteSilence(silent, !mayRepeat);
          if (!mayRepeat) break;
          this.#launch();
          continue;
        }
        this.#flights.delete(attempt.endpoint);
        this.#noteEnd(attempt);
        if ('answer' in attempt) return { ...attempt.answer, inDoubt: this.#inDoubt() };
        this.#noteFailure(attempt.failure, attempt.unanswered);
      }
      const isSettled = this.#isRefused || this.#flights.size === 0;
      const timeout = { code: 'timeout', detail: `no answer within ${timeoutMs} ms`, retryable: true };
      const outcome = this.#inDoubt() ? 'unknown' : 'not_applied';
      throw new AtollError({ ...((isSettled && this.#failure) || timeout), outcome }, this.#plan.idempotencyKey);
    } finally {
      this.#regions.onGone.delete(onGone);
      this.#ended.abort();
    }
  }

  /** Starts an attempt at the next endpoint that has none in flight. */
  #launch(): void {
    this.#regions.lookForFirst();
    if (this.#endpoints !== this.#regions.inUse) {
      this.#endpoints = this.#regions.inUse;
      this.#order = this.#endpoints.nextOrder();
      this.#attempts = 0;
    }
    const now = performance.now();
    this.#nextAttemptAt = now + this.#plan.patienceMs;
    const endpoint = this.#order.find((url) => !this.#flights.has(url));
    if (endpoint === undefined) return;
    this.#order.push(...this.#order.splice(this.#order.indexOf(endpoint), 1));
    const remainingMs = Math.max(1, Math.floor(this.#deadline - now));
    const attempt = this.#plan.attempt(endpoint, remainingMs, this.#isRepeated, this.#ended.signal);
    this.#attempts++;
    this.#isRepeated = true;
    this.#keepsTrying = this.#regions.mayLeave(endpoint);
    this.#flights.set(
      endpoint,
      attempt.then((ended) => ({ ...ended, endpoint })),
    );
  }

  #noteEnd(attempt: Flight): void {
    const { endpoint } = attempt;
    this.#keepsTrying = isUnanswered(attempt) && this.#regions.mayLeave(endpoint) && !this.#regions.isOnFallback;
    if (isUnanswered(attempt)) this.#regions.noteFailure(endpoint);
    else this.#regions.noteAnswer(endpoint);
    // The next poll of a watch would show only at its end that the region is there.
    if (this.#keepsTrying && this.#plan.patienceMs === Infinity) this.#regions.noteSilence(endpoint);
  }

  #noteFailure(failure: Failure, unanswered: boolean): void {
    const isRead = this.#plan.idempotencyKey === undefined;
    this.#maybeApplied ||= failure.outcome === 'unknown';
    if (this.#isRefused) return;
    // A refusal says more than a host that is away.
    if (!unanswered || this.#failure?.status === undefined) this.#failure = failure;
    const isBusy = failure.status === 429 || (failure.status === 503 && (isRead || failure.outcome === 'not_applied'));
    this.#isRefused = !unanswered && !isBusy;
    // The other attempts of a read can change nothing.
    if (this.#isRefused && isRead) this.#flights.clear();
    const askedMs = failure.status === 429 ? failure.retryAfterMs : 0;
    const shortMs = this.#attempts < this.#order.length ? 0 : UNANSWERED_PAUSE_MS;
    this.#nextAttemptAt = performance.now() + (this.#keepsTrying ? shortMs : backoffMs(this.#attempts, askedMs));
  }

  #mayRepeat(): boolean {
    const hasMoved = this.#endpoints !== this.#regions.inUse;
    const hasAttempts = hasMoved || this.#keepsTrying || this.#attempts < Math.max(ATTEMPTS, this.#order.length);
    return !this.#isRefused && hasAttempts && Math.max(this.#nextAttemptAt, performance.now()) < this.#deadline;
  }

  #inDoubt(): boolean {
    return this.#plan.idempotencyKey !== undefined && (this.#maybeApplied || this.#flights.size > 0);
  }
}
