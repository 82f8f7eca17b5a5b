import { monotonicMs } from './clock.js';
import { BUDGET, PROMPT_MEMORY_MS, PROMPT_MS } from './limits.js';

/** The budget for retries and hedges, as clients/README.md defines it. */
export class RetryBudget {
  #left = BUDGET.burst;
  #refilledAt = monotonicMs();
  /** The end of the last prompt success. */
  readonly #promptAt = { read: -Infinity, write: -Infinity };

  noteCall(): void {
    this.#left = Math.min(this.#left + 1 / BUDGET.callsPerAttempt, BUDGET.burst);
  }

  noteSuccess(access: Access, sentAt: number): void {
    const now = monotonicMs();
    if (now - sentAt < PROMPT_MS) this.#promptAt[access] = now;
  }

  /** Takes one attempt. False if there is none. */
  spend(): boolean {
    const now = monotonicMs();
    const left = Math.min(this.#left + ((now - this.#refilledAt) / 1000) * BUDGET.perSecond, BUDGET.burst);
    this.#left = left >= 1 ? left - 1 : left;
    this.#refilledAt = now;
    return left >= 1;
  }

  /** The attempt is free if similar calls succeed promptly, because then only a part of the cluster is in trouble. */
  spendUnlessServed(access: Access, beganAt: number): boolean {
    return this.#promptAt[access] >= beganAt - PROMPT_MEMORY_MS || this.spend();
  }
}

export type Access = 'read' | 'write';
