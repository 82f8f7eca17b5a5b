import { monotonicMs } from './clock.js';
import { invalid } from './error.js';
import { AVOID_MS } from './limits.js';
import { Outage } from './outage.js';

/** The routers of a region, used round-robin. Failed routers are tried last. */
export class Endpoints {
  readonly urls: readonly string[];
  /** A refusal to serve counts as a failure here, and as a success for `notResponding`. */
  readonly notServing: Outage;
  readonly notResponding: Outage;
  readonly #avoidedUntil = new Map<string, number>();
  /** Clients start at different endpoints. */
  #turn = Math.floor(Math.random() * 2 ** 16);
  #probes = 0;

  constructor(urls: readonly string[], option: string) {
    if (!Array.isArray(urls) || urls.length === 0) throw invalid(`${option} must be an array with at least one URL`);
    this.urls = [...new Set(urls.map((url, index) => baseUrl(url, `${option}[${index}]`)))];
    this.notServing = new Outage(this.urls.length);
    this.notResponding = new Outage(this.urls.length);
  }

  /** All endpoints, in the order in which the next call asks them. */
  nextOrder(): string[] {
    const now = monotonicMs();
    const until = (url: string) => this.#avoidedUntil.get(url) ?? 0;
    const good = this.urls.filter((url) => until(url) <= now);
    const responds = (url: string) => Number(this.notServing.refusing.has(url));
    const avoided = this.urls.filter((url) => until(url) > now);
    avoided.sort((a, b) => responds(b) - responds(a) || until(a) - until(b));
    const first = this.#turn++ % Math.max(good.length, 1);
    return [...good.slice(first), ...good.slice(0, first), ...avoided];
  }

  /** True if no router serves, but some respond. */
  get isLastResort(): boolean {
    return this.notServing.haveAllFailed && this.notServing.firstRefusalAt > 0;
  }

  /** Avoided endpoints have their turn too, since any router may be the first to serve again. */
  nextToProbe(): string {
    return String(this.urls[this.#probes++ % this.urls.length]);
  }

  isAvoided(url: string): boolean {
    return (this.#avoidedUntil.get(url) ?? 0) > monotonicMs();
  }

  markFailed(url: string): void {
    this.#avoidedUntil.set(url, monotonicMs() + AVOID_MS);
  }

  markAnswered(url: string): void {
    this.#avoidedUntil.delete(url);
  }

  noteResponse(sentAt: number, requiresServing: boolean): void {
    this.notResponding.noteSuccess();
    // A router still finishes the requests that it accepted before it noticed an outage.
    if (requiresServing && sentAt >= this.notServing.firstRefusalAt) this.notServing.noteSuccess();
  }

  noteRefusal(url: string): void {
    this.notResponding.noteSuccess();
    this.notServing.firstRefusalAt ||= monotonicMs();
    this.notServing.refusing.add(url);
    this.notServing.noteFailure(url);
    // If no router serves, one that responds is the best there is.
    if (this.notServing.isConfirmed) this.markAnswered(url);
    else this.markFailed(url);
  }

  noteFailure(url: string, since?: number): void {
    this.markFailed(url);
    this.notServing.refusing.delete(url);
    this.notResponding.noteFailure(url, since);
    this.notServing.noteFailure(url, since);
  }
}

function baseUrl(text: string, name: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) {
    throw invalid(`${name} must be a URL like http://127.0.0.1:7700, without credentials or a query`);
  }
  return url.origin + url.pathname.replace(/\/+$/, '');
}
