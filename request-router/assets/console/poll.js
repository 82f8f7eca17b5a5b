// Polled data sources, each with an interval, a timeout and backoff. Polling pauses while the page is hidden, and the
// last response is kept with its age.

import { Failure, ask, askJson, jsonOf } from './api.js';

// Longest pause after failures.
const PAUSE_MAX_MS = 30_000;

// Polling interval of an idle source.
const IDLE_MS = 60_000;

export const changes = new EventTarget();

export class Source {
  // `wanted()`: the current page needs the source. `tagged`: uses ETags to skip unchanged responses. `idle()`: the
  // source has no data, so it is polled rarely and never reported as missing. `absent`: the value to use if the router
  // lacks or forbids the route.
  constructor(name, path, { every, wanted = () => true, tagged = false, idle = () => false, absent = null }) {
    Object.assign(this, { name, path, every, wanted, tagged, idle, absent });
    Object.assign(this, { data: null, at: null, error: null, failures: 0, etag: null, asking: false, timer: null, due: 0, turn: 0 });
  }

  // Applies the result of an action, refreshes immediately, and ignores any response already in flight.
  anew(change) {
    this.turn += 1;
    if (this.data) change?.(this.data);
    this.now();
  }

  // Polls immediately.
  now() {
    clearTimeout(this.timer);
    this.timer = null;
    if (document.hidden || !this.wanted()) return;
    if (this.asking) {
      this.again = true;
      return;
    }
    this.asking = true;
    this.#ask().finally(() => {
      this.asking = false;
      if (this.again) {
        this.again = false;
        this.now();
      } else {
        this.#plan();
      }
      changes.dispatchEvent(new CustomEvent('change', { detail: this.name }));
    });
  }

  // Asks when it is due; after the page was hidden or another one shown.
  wake() {
    if (this.timer === null && !this.asking) this.#plan(Math.max(0, this.due - Date.now()));
  }

  // Resumes normal polling of a source that is no longer idle.
  hurry() {
    if (!this.idle() && !this.error && !this.asking && this.retryIn > this.every) this.now();
  }

  // Whether the page in view lacks something without it.
  get needed() {
    return this.wanted() && !this.idle();
  }

  // Whether what is shown is older than it should be.
  get stale() {
    return this.at !== null && this.needed && Date.now() - this.at > 3 * this.every + 3000;
  }

  get retryIn() {
    return Math.max(0, this.due - Date.now());
  }

  async #ask() {
    const { turn } = this;
    try {
      const data = this.tagged ? await this.#askTagged() : await this.#askPlain();
      if (turn !== this.turn) return;
      Object.assign(this, { data, at: Date.now(), error: null, failures: 0 });
    } catch (error) {
      if (turn !== this.turn) return;
      // Anything but a Failure is a bug in this page, and must be shown too.
      if (!(error instanceof Failure)) console.error(error);
      this.error = error;
      this.failures += 1;
    }
  }

  async #askPlain() {
    try {
      return await askJson(this.path, { quiet: this.absent !== null });
    } catch (error) {
      if (this.absent !== null && [403, 404].includes(error.status)) return this.absent;
      throw error;
    }
  }

  async #askTagged() {
    const response = await ask(this.path, { headers: this.etag ? { 'If-None-Match': this.etag } : {} });
    if (response.status === 304) return this.data;
    const data = await jsonOf(response);
    this.etag = response.headers.get('ETag');
    return data;
  }

  #plan(pause = this.#pause()) {
    this.due = Date.now() + pause;
    if (document.hidden || !this.wanted()) return;
    this.timer = setTimeout(() => this.now(), pause);
  }

  #pause() {
    if (this.failures === 0) return this.idle() ? IDLE_MS : this.every;
    const grown = this.every * 2 ** Math.min(this.failures, 10);
    // Jitter, so that browsers do not all reconnect at once after a router restart.
    return Math.min(grown, PAUSE_MAX_MS) * (0.8 + 0.4 * Math.random());
  }

  sleep() {
    clearTimeout(this.timer);
    this.timer = null;
  }
}

// Waits until the page is visible.
export const seen = () => new Promise((resolve) => {
  if (document.hidden) document.addEventListener('visibilitychange', () => resolve(seen()), { once: true });
  else resolve();
});

// Stops and starts all sources with the visibility of the page.
export function followVisibility(sources) {
  document.addEventListener('visibilitychange', () => {
    for (const source of sources) {
      if (document.hidden) source.sleep();
      else source.wake();
    }
    changes.dispatchEvent(new CustomEvent('change', { detail: 'visibility' }));
  });
}
