// Limits the connections that all clients of this process have to a router.
//
// `fetch` opens a connection for each concurrent request, and a router limits the connections of one address. So a
// request needs a slot. Each kind of request has its own slots and queue, so that slow kinds cannot block fast ones.
//
// Other processes may use the same address. The number of slots therefore starts low, grows with time, and shrinks when
// the router refuses a connection.

import { inNextTurn, monotonicMs, startBackgroundTimer, type Timer } from './clock.js';
import {
  REFUSED_SLOT_MS,
  SLOTS,
  SLOTS_AFTER_REFUSAL_MAX,
  SLOTS_FROZEN_MS,
  WAITING_MAX,
  WATCH_TURN_MS,
} from './limits.js';
import { IS_WORKER } from './runtime.js';

export type RequestKind = keyof typeof SLOTS;

/** The routers that have tickets, by origin. */
const routers = new Map<string, Router>();

/** Asks for a slot. `onChange` runs when the ticket is granted or revoked. Returns `undefined` if the queue is full. */
export function takeTicket(endpoint: string, kind: RequestKind, onChange: () => void): Ticket | undefined {
  const origin = originOf(endpoint);
  const router = routers.get(origin) ?? new Router(origin);
  // A request of a Worker may never release its slot, and the runtime limits its connections itself.
  if (!IS_WORKER) routers.set(origin, router);
  const lane = router.lanes[kind];
  return lane.isFull ? undefined : new Ticket(router, lane, onChange);
}

export function hasFreeSlot(endpoint: string, kind: RequestKind): boolean {
  return routers.get(originOf(endpoint))?.lanes[kind].hasFreeSlot ?? true;
}

export function originOf(endpoint: string): string {
  const end = endpoint.indexOf('/', endpoint.indexOf('//') + 2);
  return end < 0 ? endpoint : endpoint.slice(0, end);
}

/** A place in a queue, and then a slot. Its owner must call `release`. */
export class Ticket {
  state: 'waiting' | 'granted' | 'revoked' | 'released' = 'waiting';
  readonly #router: Router;
  readonly #lane: Lane;
  readonly #onChange: () => void;

  constructor(router: Router, lane: Lane, onChange: () => void) {
    this.#router = router;
    this.#lane = lane;
    this.#onChange = onChange;
    router.isShared ||= router.users > 0;
    router.users++;
    lane.add(this);
  }

  /** True if the process has had concurrent requests for this router, whose connections this one can wait for. */
  get isShared(): boolean {
    return this.#router.isShared;
  }

  /** The longest time that the request may keep its slot. Watches take turns while slots are scarce. */
  get turnMs(): number {
    return this.#lane === this.#router.lanes.watch && this.#lane.isScarce ? WATCH_TURN_MS : Infinity;
  }

  change(state: 'granted' | 'revoked'): void {
    if (this.state === 'released') return;
    this.state = state;
    this.#onChange();
  }

  /** `connection` tells what the request did with the slot. Only the first call counts. */
  release(connection: 'unused' | 'used' | 'refused'): void {
    if (this.state === 'released') return;
    this.state = 'released';
    this.#router.users--;
    const remove = () => {
      this.#lane.remove(this);
      this.#router.forgetIfIdle();
    };
    if (connection === 'unused') remove();
    // Node.js can reuse a connection only in the next turn of the event loop. An earlier request would open another.
    else if (connection === 'used') inNextTurn(remove);
    else {
      this.#router.shrink();
      startBackgroundTimer(remove, REFUSED_SLOT_MS);
    }
  }
}

class Router {
  readonly lanes = {
    call: new Lane('call'),
    hedge: new Lane('hedge'),
    batch: new Lane('batch'),
    watch: new Lane('watch'),
  };
  /** Tickets that are not released. */
  users = 0;
  isShared = false;
  readonly #origin: string;
  #frozenUntil = 0;

  constructor(origin: string) {
    this.#origin = origin;
  }

  /** Refusals come in bursts, so only the first in a while counts. */
  shrink(): void {
    if (monotonicMs() < this.#frozenUntil) return;
    this.#frozenUntil = monotonicMs() + SLOTS_FROZEN_MS;
    for (const lane of Object.values(this.lanes)) lane.shrink(this.#frozenUntil);
    // A poll would keep its connection for many seconds. It can start again without missing a change.
    this.lanes.watch.revokeAll();
  }

  forgetIfIdle(): void {
    if (this.users === 0 && Object.values(this.lanes).every((lane) => lane.isEmpty)) routers.delete(this.#origin);
  }
}

/** The slots and the queue of one kind of request at one router. */
class Lane {
  readonly #rules: (typeof SLOTS)[RequestKind];
  readonly #holders = new Set<Ticket>();
  readonly #queue = new Set<Ticket>();
  /** The number of slots until `#growsFrom`. */
  #base: number;
  #growsFrom = monotonicMs();
  #timer: Timer | undefined;

  constructor(kind: RequestKind) {
    this.#rules = SLOTS[kind];
    this.#base = this.#rules.initial;
  }

  get isEmpty(): boolean {
    return this.#holders.size + this.#queue.size === 0;
  }

  get isFull(): boolean {
    return this.#queue.size >= WAITING_MAX;
  }

  get isScarce(): boolean {
    return this.#holders.size + this.#queue.size > this.#slots / 2;
  }

  get hasFreeSlot(): boolean {
    return this.#holders.size + this.#queue.size < this.#slots;
  }

  get #slots(): number {
    const added = Math.floor(Math.max(0, monotonicMs() - this.#growsFrom) / this.#rules.growthMs);
    return Math.min(this.#base + added, this.#rules.max);
  }

  add(ticket: Ticket): void {
    this.#queue.add(ticket);
    this.#grant();
  }

  remove(ticket: Ticket): void {
    this.#queue.delete(ticket);
    this.#holders.delete(ticket);
    this.#grant();
  }

  shrink(until: number): void {
    this.#base = Math.max(this.#rules.min, Math.min(Math.floor(this.#holders.size / 2), SLOTS_AFTER_REFUSAL_MAX));
    this.#growsFrom = until;
  }

  revokeAll(): void {
    for (const ticket of this.#holders) ticket.change('revoked');
  }

  #grant(): void {
    const slots = this.#slots;
    for (const ticket of this.#holders.size < slots ? this.#queue : []) {
      this.#queue.delete(ticket);
      this.#holders.add(ticket);
      ticket.change('granted');
      if (this.#holders.size >= slots) break;
    }
    if (this.#queue.size === 0 || slots === this.#rules.max || this.#timer !== undefined) return;
    this.#timer = startBackgroundTimer(() => {
      this.#timer = undefined;
      this.#grant();
    }, this.#rules.growthMs);
  }
}
