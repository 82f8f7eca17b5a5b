// Reports the errors that feeds and watches retry indefinitely, because their iterators never throw them.

import { monotonicMs } from './clock.js';
import { type AtollError, invalid } from './error.js';
import { WARNING_INTERVAL_MS } from './limits.js';

export type WarningHandler = (message: string, error: AtollError) => void;

/** Reports each combination of operation, bucket and error code once per interval, however many watches share it. */
export class RetryWarnings {
  readonly #handler: WarningHandler;
  readonly #quietUntil = new Map<string, number>();

  constructor(handler: WarningHandler = (message) => console.warn(message)) {
    if (typeof handler !== 'function') throw invalid('onWarning must be a function');
    this.#handler = handler;
  }

  report(operation: 'feed' | 'watch', bucket: string, error: AtollError): void {
    const now = monotonicMs();
    const cause = `${operation} ${bucket} ${error.code}`;
    if (now < (this.#quietUntil.get(cause) ?? now)) return;
    for (const [other, until] of this.#quietUntil) if (until <= now) this.#quietUntil.delete(other);
    this.#quietUntil.set(cause, now + WARNING_INTERVAL_MS);
    this.#handler(`an Atoll ${operation} of bucket ${bucket} is retrying: ${error.message}`, error);
  }
}
