// Chooses how a request reaches an endpoint: at which address of its name, and not on a connection that may be dead.
//
// A frozen router still accepts connections, so in the resolver's order every hedge would return to it. `fetch` does
// not tell which address it has used. So after a silence all addresses are pinged, and the first to respond is used.
//
// A load balancer that fails over forgets all its connections. So a failure or a silence closes the idle ones.

import { monotonicMs, startTimer, stopTimer } from './clock.js';
import { originOf } from './connections.js';
import { type Attempt, exchange, isUnanswered } from './exchange.js';
import { ADDRESS_CHOICE_MS, ADDRESS_SEARCH_MS } from './limits.js';
import type { HttpRequest, Network, Send } from './network.js';
import { Cancellation } from './signals.js';

export class Addresses {
  readonly #network: Network;
  readonly #headers: Record<string, string>;
  readonly #searches = new Map<string, Promise<unknown>>();
  readonly #choices = new Map<string, { send: Send; until: number }>();

  constructor(network: Network, headers: Record<string, string>) {
    this.#network = network;
    this.#headers = headers;
  }

  noteSilence(endpoint: string, sentAt: number): void {
    const origin = originOf(endpoint);
    this.#network.closeIdle(origin, sentAt);
    const isNumeric = /^([\d.]+|\[.*])$/.test(new URL(endpoint).hostname);
    if (isNumeric || this.#searches.has(origin)) return;
    const search = this.#search(endpoint, origin)
      .catch(() => this.#choices.delete(origin))
      .finally(() => this.#searches.delete(origin));
    this.#searches.set(origin, search);
  }

  /** Sends a request, to the chosen address if there is one. It can wait for a running search. */
  async exchange(url: string, request: HttpRequest, waits: boolean): Promise<Attempt> {
    const origin = originOf(url);
    if (waits && this.#searches.has(origin)) await this.#searches.get(origin);
    const sentAt = monotonicMs();
    const choice = this.#choices.get(origin);
    const isChosen = choice !== undefined && sentAt < choice.until;
    const attempt = await exchange(isChosen ? choice.send : this.#network.send, url, request);
    if ('answer' in attempt || request.cancellation.isCancelled) return attempt;
    if (isChosen && isUnanswered(attempt)) choice.until = 0;
    // A router that has too many connections still serves those that it has accepted.
    if (attempt.source === 'network' && !attempt.isConnectionLimit) this.#network.closeIdle(origin, sentAt);
    return attempt;
  }

  async #search(endpoint: string, origin: string): Promise<void> {
    const candidates = await this.#network.byAddress(origin);
    if (candidates.length < 2) {
      this.#choices.delete(origin);
      return;
    }
    const cancellation = new Cancellation();
    const timer = startTimer(() => cancellation.cancel(), ADDRESS_SEARCH_MS);
    const ping = async (send: Send) => {
      const attempt = await exchange(send, `${endpoint}/v1/ping`, {
        method: 'GET',
        headers: this.#headers,
        cancellation,
      });
      return 'answer' in attempt ? send : Promise.reject(attempt.failure);
    };
    try {
      const send = await Promise.any(candidates.map(ping));
      this.#choices.set(origin, { send, until: monotonicMs() + ADDRESS_CHOICE_MS });
    } finally {
      stopTimer(timer);
      cancellation.cancel();
    }
  }
}
