// One call: attempts at several endpoints, until one succeeds or the time is over. clients/README.md has the rules.
//
// An attempt begins when it has a connection slot. Until then nothing is sent, and the endpoint cannot fail.

import type { Access, RetryBudget } from './budget.js';
import { monotonicMs, startTimer, stopTimer } from './clock.js';
import { hasFreeSlot, type RequestKind, type Ticket, takeTicket } from './connections.js';
import { AtollError, type Failure } from './error.js';
import { type Attempt, type FailedAttempt, isNotServing, isUnanswered, mayBeOutage } from './exchange.js';
import {
  ATTEMPTS,
  HEDGE_RECHECK_MS,
  OUTAGE_NOTICE_MS,
  OUTAGE_PAUSE_MS,
  PING_PATIENCE_MS,
  SEND_MARGIN_MS_MAX,
  UNANSWERED_PAUSE_MS,
  WAITING_MAX,
} from './limits.js';
import type { Answer } from './network.js';
import { backoffMs, firstWithin } from './pause.js';
import type { Regions, Target } from './regions.js';
import { IS_WORKER } from './runtime.js';
import { Cancellation, onAbort } from './signals.js';

export interface CallPlan {
  kind: RequestKind;
  /** A read has none. */
  idempotencyKey: string | undefined;
  timeoutMs: number;
  /** Time after which a silent endpoint counts as failed, and the next attempt starts. */
  hedgeMs: number;
  /** An attempt that was sent at `sentAt` has exceeded the hedge delay or the timeout. */
  onSilence(endpoint: string, sentAt: number): void;
  graceMs: number;
  signal: AbortSignal | undefined;
  /** Ends the message of an error that a blocked route may have caused. */
  hint: string;
  attempt(
    endpoint: string,
    options: { remainingMs: number; isRepeated: boolean; isHedge: boolean; requiresServing: boolean },
    cancellation: Cancellation,
  ): Promise<Attempt>;
}

export interface CallAnswer extends Answer {
  /** True if another attempt may have been applied, too. */
  inDoubt: boolean;
}

interface Place {
  endpoint: string;
  ticket: Ticket;
}

/** An attempt that has been sent. */
interface Flight extends Place {
  requiresServing: boolean;
  sentAt: number;
  silentAt: number;
  cancellation: Cancellation;
  result?: Attempt;
}

export class Call {
  readonly #plan: CallPlan;
  readonly #regions: Regions;
  readonly #budget: RetryBudget;
  readonly #beganAt = monotonicMs();
  readonly #deadline: number;
  /** The call waits for a slot until this time. */
  readonly #sendBy: number;
  readonly #flights = new Set<Flight>();
  /** The next attempt, while it waits for a slot. */
  #waiting: Place | undefined;
  #target: Target | undefined;
  #order: string[] = [];
  /** Attempts at `#target`. */
  #attempts = 0;
  /** Without a fallback: whether attempts require serving, and how many refusals have not counted as attempts. */
  #prefersServing = false;
  #refusals = 0;
  #failures = 0;
  #wasShed = false;
  /** True if the next attempt follows silence, not a failure. */
  #isHedgeNext = false;
  /** True while the target can be left, and fails this call. */
  #keepsTrying = false;
  /** Until then the routers may still notice an outage. Attempts continue until one starts later. */
  #noticedBy = 0;
  #lastAttemptAt = 0;
  #nextAttemptAt = 0;
  #maybeApplied = false;
  /** A failure that is not retried. */
  #final: Failure | undefined;
  /** The most informative of the other failures. */
  #retried: FailedAttempt | undefined;
  /** The probe for a recovery, if this call has started one. */
  #probe: Promise<void> | undefined;
  #resume = () => {};

  constructor(plan: CallPlan, regions: Regions, budget: RetryBudget) {
    this.#plan = plan;
    this.#budget = budget;
    this.#regions = regions;
    this.#deadline = this.#beganAt + plan.timeoutMs;
    this.#sendBy = this.#deadline - Math.min(plan.timeoutMs / 10, SEND_MARGIN_MS_MAX);
  }

  async run(): Promise<CallAnswer> {
    const { signal } = this.#plan;
    signal?.throwIfAborted();
    const onFailover = () => {
      this.#nextAttemptAt = 0;
      this.#resume();
    };
    // In a Worker, the call may be dropped before it removes its listener. It notices a failover at its next event.
    if (!IS_WORKER) this.#regions.onFailover.add(onFailover);
    const stopListening = onAbort(signal, () => this.#resume());
    this.#budget.noteCall();
    try {
      this.#prepare();
      for (;;) {
        if (this.#waiting?.ticket.state === 'granted') this.#send(this.#waiting);
        const wakeAt = this.#nextEventAt();
        if (wakeAt === undefined) throw this.#giveUp();
        const event = new Promise<void>((resolve) => {
          this.#resume = resolve;
        });
        const timer = startTimer(this.#resume, Math.max(0, Math.ceil(wakeAt - monotonicMs())));
        if (!signal?.aborted) await event;
        stopTimer(timer);
        signal?.throwIfAborted();
        // One reading serves both checks. A hedge that starts before the silence is noted returns to the same address.
        const now = monotonicMs();
        const answer = this.#checkFlights(now);
        if (answer) {
          const inDoubt = this.#inDoubt();
          if (IS_WORKER && this.#probe) await this.#waitForProbe(this.#probe);
          return { status: answer.status, headers: answer.headers, body: answer.body, inDoubt };
        }
        if (this.#waiting) this.#checkWait(this.#waiting);
        if (!this.#waiting && this.#mayRepeat() && now >= this.#nextAttemptAt) this.#repeat();
      }
    } finally {
      this.#regions.onFailover.delete(onFailover);
      stopListening();
      this.#stopWaiting();
      for (const flight of this.#flights) this.#cancel(flight);
    }
  }

  /** A Worker drops a probe with its request. A probe takes longer than a call, so the client would never fail back. */
  async #waitForProbe(probe: Promise<void>): Promise<void> {
    await firstWithin([probe], Math.min(PING_PATIENCE_MS, this.#deadline - monotonicMs()));
  }

  /** When to look at the call again if nothing happens, or `undefined` if it has failed. */
  #nextEventAt(): number | undefined {
    const now = monotonicMs();
    const end = this.#deadline + this.#plan.graceMs;
    const times = now < end ? [...this.#flights].map((flight) => Math.min(flight.silentAt, end)) : [];
    if (this.#waiting) times.push(Math.min(now + this.#plan.hedgeMs, this.#sendBy));
    else if (this.#mayRepeat()) times.push(this.#nextAttemptAt);
    return times.length > 0 ? Math.min(...times) : undefined;
  }

  #repeat(): void {
    const isHedge = this.#isHedgeNext && this.#target === this.#regions.target && this.#candidates().length > 0;
    if (!isHedge || this.#budget.spendUnlessServed(this.#access, this.#beganAt)) this.#prepare();
    else this.#nextAttemptAt = monotonicMs() + HEDGE_RECHECK_MS;
  }

  get #access(): Access {
    return this.#plan.idempotencyKey === undefined ? 'read' : 'write';
  }

  /** Chooses the endpoint of the next attempt, and asks for a slot there. */
  #prepare(): void {
    this.#probe = this.#regions.lookForRecovery() ?? this.#probe;
    if (this.#target !== this.#regions.target) {
      this.#target = this.#regions.target;
      this.#order = this.#regions.nextOrder();
      this.#noticedBy = 0;
      this.#attempts = 0;
    }
    if (this.#prefersServing !== this.#regions.prefersServing) {
      this.#prefersServing = !this.#prefersServing;
      if (this.#lastAttemptAt > 0) this.#order = this.#regions.nextOrder();
    }
    const [endpoint] = this.#candidates();
    if (endpoint === undefined) this.#nextAttemptAt = monotonicMs() + this.#plan.hedgeMs;
    else this.#waitAt(hasFreeSlot(endpoint, this.#kind) ? endpoint : (this.#otherEndpoint(endpoint) ?? endpoint));
  }

  /** The endpoints that may get another attempt. A single endpoint may be a load balancer, so it gets two. */
  #candidates(): string[] {
    if (this.#flights.size === 0) return this.#order;
    const openMax = this.#order.length === 1 ? 2 : 1;
    return this.#order.filter((url) => [...this.#flights].filter(({ endpoint }) => endpoint === url).length < openMax);
  }

  get #kind(): RequestKind {
    return this.#plan.kind === 'call' && this.#flights.size > 0 ? 'hedge' : this.#plan.kind;
  }

  /** An endpoint that is a better choice than the queue of `endpoint`. */
  #otherEndpoint(endpoint: string): string | undefined {
    const hasFailed = this.#regions.isAvoided(endpoint);
    return this.#candidates().find(
      (url) => url !== endpoint && !this.#regions.isAvoided(url) && (hasFailed || hasFreeSlot(url, this.#kind)),
    );
  }

  #waitAt(endpoint: string): void {
    this.#stopWaiting();
    const ticket = takeTicket(endpoint, this.#kind, () => this.#resume());
    if (ticket) this.#waiting = { endpoint, ticket };
    else {
      const detail = `${WAITING_MAX} calls of this process already wait for ${endpoint}; start fewer calls at once`;
      this.#final = { code: 'overloaded', detail, outcome: 'not_applied', retryable: true };
    }
  }

  /** Leaves the queue if it is too late, or if the endpoint is no longer the best choice. */
  #checkWait({ endpoint, ticket }: Place): void {
    if (monotonicMs() >= this.#sendBy) {
      this.#stopWaiting();
      this.#nextAttemptAt = Infinity;
    } else if (this.#target !== this.#regions.target || ticket.state === 'revoked') this.#stopWaiting();
    else if (ticket.state === 'waiting' || this.#regions.isAvoided(endpoint)) {
      const other = this.#otherEndpoint(endpoint);
      if (other !== undefined) this.#waitAt(other);
    }
  }

  #stopWaiting(): void {
    this.#waiting?.ticket.release('unused');
    this.#waiting = undefined;
  }

  #send({ endpoint, ticket }: Place): void {
    const sentAt = monotonicMs();
    const silentAt = sentAt + this.#plan.hedgeMs;
    const requiresServing = this.#prefersServing || this.#target?.requiresServing === true;
    const flight: Flight = { endpoint, ticket, requiresServing, sentAt, silentAt, cancellation: new Cancellation() };
    const remainingMs = Math.max(1, Math.floor(Math.min(this.#deadline - sentAt, ticket.turnMs)));
    const options = { remainingMs, isRepeated: this.#inDoubt(), isHedge: this.#flights.size > 0, requiresServing };
    void this.#plan.attempt(endpoint, options, flight.cancellation).then((result) => {
      flight.result = result;
      ticket.release('failure' in result && result.isConnectionLimit ? 'refused' : 'used');
      this.#resume();
    });
    this.#flights.add(flight);
    this.#waiting = undefined;
    this.#order.push(...this.#order.splice(this.#order.indexOf(endpoint), 1));
    this.#attempts++;
    this.#lastAttemptAt = flight.sentAt;
    this.#isHedgeNext = true;
    this.#keepsTrying = this.#target?.region !== undefined;
    this.#nextAttemptAt = silentAt;
  }

  #cancel(flight: Flight): void {
    this.#flights.delete(flight);
    flight.ticket.release('used');
    flight.cancellation.cancel();
  }

  /** Handles the attempts that have ended, lost their slot or become silent. Returns the first success. */
  #checkFlights(now: number): Answer | undefined {
    for (const flight of this.#flights) {
      const { endpoint, ticket, result } = flight;
      if (result) {
        this.#flights.delete(flight);
        this.#noteEnd(flight, result);
        if ('answer' in result) {
          this.#budget.noteSuccess(this.#access, flight.sentAt);
          return result.answer;
        }
        this.#noteFailure(result, flight);
      } else if (ticket.state === 'revoked') {
        this.#cancel(flight);
        this.#attempts--;
        this.#nextAttemptAt = 0;
        this.#isHedgeNext = false;
      } else if (now >= flight.silentAt) {
        // A router may notice an outage only after the first pings.
        flight.silentAt = now + (this.#target?.requiresServing ? OUTAGE_PAUSE_MS : this.#plan.hedgeMs);
        this.#plan.onSilence(endpoint, flight.sentAt);
        this.#regions.noteSilence(endpoint);
      }
    }
    return undefined;
  }

  #noteEnd({ endpoint, sentAt, requiresServing }: Flight, attempt: Attempt): void {
    const hasFailed = isUnanswered(attempt) || isNotServing(attempt);
    if (this.#order.includes(endpoint)) this.#keepsTrying = hasFailed && this.#target?.region !== undefined;
    this.#regions.noteAttempt(endpoint, attempt, sentAt, requiresServing);
    // The next poll of a watch would show only at its end that the region is there.
    if (this.#keepsTrying && this.#plan.kind === 'watch') this.#regions.noteSilence(endpoint);
  }

  #noteFailure(attempt: FailedAttempt, { endpoint, ticket }: Place): void {
    const { failure } = attempt;
    const isRead = this.#plan.idempotencyKey === undefined;
    this.#maybeApplied ||= failure.outcome === 'unknown';
    this.#stopWaiting();
    if (!isRetried(attempt, isRead)) {
      this.#final ??= failure;
      // Another attempt of a write may still succeed, so only a read ends at once.
      if (isRead) for (const flight of this.#flights) this.#cancel(flight);
      return;
    }
    if (!this.#retried || rank(attempt) >= rank(this.#retried)) this.#retried = attempt;
    // A late failure in a region that was left is no reason for another attempt in the new one.
    if (!this.#order.includes(endpoint)) return;
    this.#isHedgeNext = false;
    if (isNotServing(attempt) && !this.#regions.hasFallback && this.#refusals++ < this.#order.length) {
      this.#attempts--;
      this.#nextAttemptAt = 0;
      return;
    }
    // The call goes back to waiting for a connection of this process. The refused slot observes Retry-After.
    const isQueuedAgain = attempt.isConnectionLimit && ticket.isShared;
    // The first router that sheds load may be the only busy one.
    const triesOther = isShed(failure) && !this.#wasShed && this.#order.length > 1;
    this.#wasShed ||= isShed(failure);
    if (isQueuedAgain || triesOther) this.#attempts--;
    const hasUntried = this.#attempts < this.#order.length;
    const askedMs =
      !isQueuedAgain && !triesOther && (failure.httpStatus === 429 || !hasUntried) ? failure.retryAfterMs : 0;
    const shortMs = hasUntried ? 0 : UNANSWERED_PAUSE_MS;
    const now = monotonicMs();
    if (this.#target?.requiresServing && mayBeOutage(failure.code)) this.#noticedBy ||= now + OUTAGE_NOTICE_MS;
    if (this.#keepsTrying) this.#nextAttemptAt = now + shortMs;
    else if (this.#noticedBy && this.#hasUsedAttempts) {
      this.#nextAttemptAt = now + backoffMs(1, Math.max(askedMs || 0, OUTAGE_PAUSE_MS));
    } else this.#nextAttemptAt = now + backoffMs(++this.#failures, askedMs);
    if (this.#mayRepeat() && !this.#payForRetry(attempt)) this.#nextAttemptAt = Infinity;
  }

  #payForRetry(attempt: FailedAttempt): boolean {
    const { failure, source, isConnectionLimit } = attempt;
    if (isShed(failure)) return this.#budget.spend();
    // These add no load to the cluster, or lead to a failover.
    const isFree = source !== 'router' || isConnectionLimit || isNotServing(attempt) || failure.httpStatus === 429;
    return isFree || this.#noticedBy > 0 || this.#budget.spendUnlessServed(this.#access, this.#beganAt);
  }

  get #hasUsedAttempts(): boolean {
    return this.#attempts >= Math.max(ATTEMPTS, this.#order.length);
  }

  #mayRepeat(): boolean {
    const hasMoved = this.#target !== this.#regions.target;
    const hasAttempts =
      hasMoved || this.#keepsTrying || !this.#hasUsedAttempts || this.#lastAttemptAt < this.#noticedBy;
    return !this.#final && hasAttempts && Math.max(this.#nextAttemptAt, monotonicMs()) < this.#deadline;
  }

  #inDoubt(): boolean {
    return this.#plan.idempotencyKey !== undefined && (this.#maybeApplied || this.#flights.size > 0);
  }

  #giveUp(): AtollError {
    const { timeoutMs, idempotencyKey, hint } = this.#plan;
    for (const { endpoint, sentAt } of this.#flights) {
      // An attempt that was sent late had too little time to show that its endpoint is silent.
      if (this.#deadline - sentAt < timeoutMs / 4) continue;
      this.#plan.onSilence(endpoint, sentAt);
      this.#regions.noteSilence(endpoint);
    }
    const isOpen = this.#flights.size > 0;
    const earlier = this.#retried?.isUntrusted ? `; before that, ${this.#retried.failure.detail}` : '';
    const detail = isOpen
      ? `no response within ${timeoutMs} ms${earlier || (this.#regions.hasResponded ? '' : hint)}`
      : `no connection became free within ${timeoutMs} ms; start fewer calls at once, or raise timeoutMs`;
    const failure = this.#final ?? (isOpen ? undefined : this.#retried?.failure);
    if (failure?.code === 'unreachable') failure.detail += hint;
    const outcome = this.#inDoubt() ? 'unknown' : 'not_applied';
    return new AtollError({ ...(failure ?? { code: 'timeout', detail, retryable: true }), outcome }, idempotencyKey);
  }
}

function isRetried({ failure, source }: FailedAttempt, isRead: boolean): boolean {
  if (source !== 'router' || !failure.retryable) return failure.retryable;
  if (failure.httpStatus === 429) return true;
  return [421, 503].includes(failure.httpStatus ?? 0) && (isRead || failure.outcome === 'not_applied');
}

function isShed({ httpStatus, code }: Failure): boolean {
  return httpStatus === 429 && code === 'overloaded';
}

function rank({ source, isUntrusted }: FailedAttempt): number {
  return ['network', 'certificate', 'proxy', 'router'].indexOf(isUntrusted ? 'certificate' : source);
}
