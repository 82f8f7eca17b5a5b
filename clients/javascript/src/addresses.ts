// Chooses among the addresses of an endpoint's name.
//
// A frozen router still accepts connections, so in the resolver's order every hedge would return to it. `fetch` does
// not tell which address it has used. So after a silence all addresses are pinged, and the first to respond is used.

import { originOf } from './connections.js';
import { type Attempt, exchange, isUnanswered } from './exchange.js';
import { ADDRESS_CHOICE_MS, ADDRESS_SEARCH_MS } from './limits.js';

export class Addresses {
  readonly #ca: string | undefined;
  readonly #headers: Record<string, string>;
  readonly #searches = new Map<string, Promise<unknown>>();
  readonly #choices = new Map<string, { send: typeof fetch; until: number }>();

  constructor(ca: string | undefined, headers: Record<string, string>) {
    this.#headers = headers;
    this.#ca = ca;
  }

  noteSilence(endpoint: string): void {
    const origin = originOf(endpoint);
    const isNumeric = /^([\d.]+|\[.*])$/.test(new URL(endpoint).hostname);
    if (isNumeric || this.#searches.has(origin) || !Object(globalThis).process?.versions?.node) return;
    const search = this.#search(endpoint, origin)
      .catch(() => this.#choices.delete(origin))
      .finally(() => this.#searches.delete(origin));
    this.#searches.set(origin, search);
  }

  /** Sends a request to the chosen address, or with `usual` if there is none. It can wait for a running search. */
  async exchange(usual: typeof fetch, url: string, init: RequestInit, waits: boolean): Promise<Attempt> {
    const origin = originOf(url);
    if (waits && this.#searches.has(origin)) await this.#searches.get(origin);
    const choice = this.#choices.get(origin);
    if (!choice || performance.now() >= choice.until) return exchange(usual, url, init);
    const attempt = await exchange(choice.send, url, init);
    if (isUnanswered(attempt) && !init.signal?.aborted) choice.until = 0;
    return attempt;
  }

  async #search(endpoint: string, origin: string): Promise<void> {
    const { fetchesByAddress } = await import('#ca');
    const candidates = await fetchesByAddress(endpoint, this.#ca);
    if (candidates.length < 2) {
      this.#choices.delete(origin);
      return;
    }
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(), ADDRESS_SEARCH_MS);
    const ping = async (send: typeof fetch) => {
      const attempt = await exchange(send, `${endpoint}/v1/ping`, {
        method: 'GET',
        headers: this.#headers,
        signal: controller.signal,
      });
      return 'answer' in attempt ? send : Promise.reject(attempt.failure);
    };
    try {
      const send = await Promise.any(candidates.map(ping));
      this.#choices.set(origin, { send, until: performance.now() + ADDRESS_CHOICE_MS });
    } finally {
      clearTimeout(timer);
      controller.abort();
    }
  }
}
