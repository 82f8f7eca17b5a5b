import { startTimer, stopTimer } from './clock.js';
import { BACKOFF_MS_BASE, BACKOFF_MS_MAX } from './limits.js';
import { onAbort } from './signals.js';

/** The backoff after consecutive failures, added to the server's retry delay. */
export function backoffMs(failures: number, retryAfterMs = 0): number {
  return retryAfterMs + Math.random() * Math.min(BACKOFF_MS_BASE * 2 ** failures, BACKOFF_MS_MAX);
}

/** The first of `promises` to settle, or `undefined` after `ms`. It leaves no timer or listener behind. */
export async function firstWithin<T>(promises: Iterable<Promise<T>>, ms: number, signal?: AbortSignal) {
  signal?.throwIfAborted();
  let wake = () => {};
  const woken = new Promise<undefined>((resolve) => {
    wake = () => resolve(undefined);
  });
  const timer = startTimer(wake, Math.max(0, Math.ceil(ms)));
  const stopListening = onAbort(signal, wake);
  try {
    const first = await Promise.race([...promises, woken]);
    signal?.throwIfAborted();
    return first;
  } finally {
    stopTimer(timer);
    stopListening();
  }
}

export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
  await firstWithin([], ms, signal);
}
