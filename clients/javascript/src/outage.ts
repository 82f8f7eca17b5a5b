import { monotonicMs } from './clock.js';
import { GONE_AFTER_MS } from './limits.js';

/** Failures of a region in a row. An outage is confirmed when all endpoints have failed, over `GONE_AFTER_MS`. */
export class Outage {
  isConfirmed = false;
  firstRefusalAt = 0;
  lastSuccessAt = 0;
  readonly refusing = new Set<string>();
  readonly #failedAt = new Map<string, number>();
  readonly #endpoints: number;

  constructor(endpoints: number) {
    this.#endpoints = endpoints;
  }

  get haveAllFailed(): boolean {
    return this.#failedAt.size === this.#endpoints;
  }

  /** `since` is the beginning of a silence. */
  noteFailure(url: string, since = monotonicMs()): void {
    if (!this.#failedAt.has(url)) this.#failedAt.set(url, Math.max(since, this.lastSuccessAt));
    const spanMs = monotonicMs() - Math.min(...this.#failedAt.values());
    this.isConfirmed ||= this.haveAllFailed && spanMs >= GONE_AFTER_MS;
  }

  noteSuccess(): void {
    this.#failedAt.clear();
    this.refusing.clear();
    this.isConfirmed = false;
    this.firstRefusalAt = 0;
    this.lastSuccessAt = monotonicMs();
  }
}
