// Makes the clock and the timers advance only while this process waits, so that a slow or stalled machine ends no timeout.
// Import it before the client, which keeps the timers that it finds when it loads.

const TICK_MS = 10;
/** A longer wait between two readings is a stall. */
const GAP_MAX_MS = 40;
/** Each reading is later than the one before. */
const STEP_MS = 0.001;

const real = { setTimeout, clearTimeout };
let now = performance.now();
let idleMs = performance.nodeTiming.idleTime;

function read() {
  const before = idleMs;
  idleMs = performance.nodeTiming.idleTime;
  now += Math.min(idleMs - before, GAP_MAX_MS) + STEP_MS;
  return now;
}
Performance.prototype.now = read;
setInterval(read, TICK_MS).unref();

/** For a timer that has ended too early for this clock: the one that waits for the rest of its time. */
const extensions = new WeakMap();

globalThis.setTimeout = (callback, ms = 0, ...args) => {
  const dueAt = read() + ms;
  const timer = real.setTimeout(function fire() {
    const leftMs = dueAt - read();
    if (leftMs < 1) return callback(...args);
    extensions.set(timer, real.setTimeout(fire, leftMs));
    if (!timer.hasRef()) extensions.get(timer).unref();
  }, ms);
  return timer;
};

globalThis.clearTimeout = (timer) => {
  real.clearTimeout(extensions.get(timer));
  real.clearTimeout(timer);
};

AbortSignal.timeout = (ms) => {
  const timeout = new AbortController();
  setTimeout(() => timeout.abort(new DOMException('The operation timed out', 'TimeoutError')), ms).unref();
  return timeout.signal;
};

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
