// Polled data sources, each with an interval and a timeout. Polling pauses while the page is hidden, and the
// last response is kept with its age.

import { Failure, LIMITED_MAX, ask, clusterNow, delay, jsonOf, limit } from './api.js';

// Longest pause after a failure, so that a recovery shows within seconds.
const RETRY_MS = 2000;

// For this long after a rate limit has refused a request, the sources take turns, with this pause between them.
const SLOWED_MS = 60_000;
const TURN_MS = 1000;

// Polling interval of an idle source.
const IDLE_MS = 60_000;

export const changes = new EventTarget();

export const isSlowed = () => Date.now() - limit.refusedAt < SLOWED_MS;

let queue = Promise.resolve();

// Waits until the rate limit allows a poll. An urgent one does not wait for the other sources.
async function waitForTurn(isUrgent) {
  if (!isUrgent) {
    const before = queue;
    queue = before.then(() => waitForTurn(true)).then(() => isSlowed() && delay(TURN_MS));
    await before;
  }
  while (Date.now() < limit.until) await delay(limit.until - Date.now());
}

export class Source {
  // `wanted()`: the current page needs the source. `tagged`: uses ETags to skip unchanged responses. `idle()`: the
  // source has no data, so it is polled rarely and never reported as missing.
  constructor(name, path, { every, wanted = () => true, tagged = false, idle = () => false }) {
    Object.assign(this, { name, path, every, wanted, tagged, idle, asking: false, timer: null, turn: 0 });
    this.forget();
  }

  // Drops all responses, including one in flight.
  forget() {
    this.sleep();
    Object.assign(this, { data: null, at: null, error: null, failures: 0, due: 0, turn: this.turn + 1 });
  }

  // Polls immediately. A response that is in flight may be from before an action, so it is ignored.
  now() {
    this.sleep();
    this.turn += 1;
    if (this.asking || document.hidden || !this.wanted()) return;
    this.asking = true;
    const { turn } = this;
    this.#ask(turn).finally(() => {
      this.asking = false;
      if (turn === this.turn) this.#plan();
      else this.now();
      changes.dispatchEvent(new CustomEvent('change', { detail: this.name }));
    });
  }

  // Asks when it is due; after the page was hidden or another one shown.
  wake() {
    if (this.timer === null && !this.asking) this.#plan(Math.max(0, this.due - Date.now()));
  }

  // Resumes normal polling of a source that is no longer idle.
  hurry() {
    if (!this.idle() && !this.error && !this.asking && this.due - Date.now() > this.every) this.now();
  }

  // Whether the page in view lacks something without it.
  get needed() {
    return this.wanted() && !this.idle();
  }

  // Whether what is shown is older than it should be.
  get stale() {
    return this.at !== null && this.needed && clusterNow() - this.at > 3 * this.every + 3000;
  }

  async #ask(turn) {
    try {
      await waitForTurn(this.name === 'health');
      if (turn !== this.turn) return;
      const response = await ask(this.path, { isPoll: true, headers: this.data?.etag ? { 'If-None-Match': this.data.etag } : {} });
      const data = response.status === 304 ? this.data : await jsonOf(response);
      if (this.tagged) data.etag ??= response.headers.get('ETag');
      if (turn !== this.turn) return;
      Object.assign(this, { data, at: clusterNow(), error: null, failures: 0 });
    } catch (error) {
      if (turn !== this.turn) return;
      // Anything but a Failure is a bug in this page, and must be shown too.
      if (!(error instanceof Failure)) console.error(error);
      this.failures += 1;
      if (error.status !== 429 || this.failures >= LIMITED_MAX) this.error = error;
    }
  }

  #plan(pause = this.#pause()) {
    this.due = Date.now() + pause;
    if (document.hidden || !this.wanted()) return;
    this.timer = setTimeout(() => this.now(), pause);
  }

  #pause() {
    if (this.failures === 0) return this.idle() ? IDLE_MS : this.every;
    // Jitter, so that browsers do not all reconnect at once after a router restart.
    return RETRY_MS * (0.5 + 0.5 * Math.random());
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
