// An application may pass one signal to all its calls. The client adds a single listener to that signal, because
// Node.js warns at eleven.

const callbacksOf = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal): void {
  for (const callback of callbacksOf.get(this) ?? []) callback();
}

/** Runs `callback` when `signal` aborts, or at once if it has aborted. Call the result to stop listening. */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (!signal) return () => {};
  if (signal.aborted) callback();
  const callbacks = callbacksOf.get(signal) ?? new Set();
  if (callbacks.size === 0) signal.addEventListener('abort', notify);
  callbacksOf.set(signal, callbacks.add(callback));
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener('abort', notify);
  };
}

/** Ends requests early. Every attempt has one, and in Node.js an `AbortSignal` would add a fifth to its cost. */
export class Cancellation {
  isCancelled = false;
  readonly #callbacks: (() => void)[] = [];

  /** One that follows a signal of the client's own. It never stops listening. */
  static at(signal: AbortSignal): Cancellation {
    const cancellation = new Cancellation();
    onAbort(signal, () => cancellation.cancel());
    return cancellation;
  }

  cancel(): void {
    this.isCancelled = true;
    for (const callback of this.#callbacks.splice(0)) callback();
  }

  /** Runs `callback` at the cancellation, or at once after it. */
  whenCancelled(callback: () => void): void {
    if (this.isCancelled) callback();
    else this.#callbacks.push(callback);
  }
}
