// The real clock and timers. An application's tests may fake the global ones, but a cluster runs in real time: under
// a frozen clock, a call would wait forever for its next attempt or for a connection slot.

/** Jest, Vitest and Sinon may have faked a global before this module loads. They keep the original in their `clock`. */
function real<Name extends keyof typeof globalThis>(name: Name): (typeof globalThis)[Name] {
  const current = globalThis[name];
  return Object(current).clock?.[`_${name}`] ?? current;
}

const time = real('performance');
// Sinon also puts a fake `now` on the original object.
const timeMethods: typeof time = 'now' in Object(Object.getPrototypeOf(time)) ? Object.getPrototypeOf(time) : time;
const schedule = real('setTimeout');
const cancel = real('clearTimeout');
const soon: (callback: () => void) => void = real('setImmediate') ?? real('queueMicrotask');

export type Timer = ReturnType<typeof setTimeout>;

export function monotonicMs(): number {
  return timeMethods.now.call(time);
}

export function startTimer(callback: () => void, ms: number): Timer {
  return schedule(callback, ms);
}

/** A timer that does not keep the process alive. */
export function startBackgroundTimer(callback: () => void, ms: number): Timer {
  const timer = schedule(callback, ms);
  Object(timer).unref?.();
  return timer;
}

export function stopTimer(timer: Timer | undefined): void {
  cancel(timer);
}

/** Runs `callback` in the next turn of the event loop, or as a microtask in a browser. */
export function inNextTurn(callback: () => void): void {
  soon(callback);
}
