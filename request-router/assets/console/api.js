// Requests to the router that served this page, and only to it.

import { encode } from './names.js';

const KEY = 'atoll.key';
const ROOT = new URL('../', import.meta.url);

// Request timeout; the router's own deadlines are shorter.
const TIMEOUT_MS = 8000;

// The API key that the user entered, kept until the tab is closed.
export const key = {
  get: () => sessionStorage.getItem(KEY),
  set(text) {
    if (text) sessionStorage.setItem(KEY, text);
    else sessionStorage.removeItem(KEY);
  },
};

// A failed request, with a message for the user.
export class Failure extends Error {
  constructor(message, { status = 0, code = null, problem = null } = {}) {
    super(message);
    Object.assign(this, { status, code, problem });
  }

  get wantsKey() {
    return this.status === 401 || this.status === 403;
  }
}

// A `Date` header is rounded down to a second, and can be cached for another.
const DATE_BEHIND_MS_MAX = 2000;

let routerAheadMs = 0;

// The time by the router's clock. The browser's clock is corrected as far as the responses contradict it.
export const clusterNow = () => Date.now() + routerAheadMs;

// Tells that the router has refused the API key in use, or wants one.
export const refusals = new EventTarget();

// A rate limit refuses some requests. That is reported only if this many refusals come in a row.
export const LIMITED_MAX = 5;

// When a rate limit last refused a request, and until when polling leaves it to the user's requests.
export const limit = { refusedAt: 0, until: 0 };

export const delay = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// The response, whatever 2xx, 3xx or accepted status it has. Everything else throws a Failure.
export async function ask(path, options = {}) {
  const { method = 'GET', headers = {}, json, body, accept = [], isPoll = false, attempt = 1 } = options;
  const head = new Headers(headers);
  // Marks the request as same-origin, even behind a proxy that rewrites the host.
  head.set('X-Atoll-Console', 'true');
  const secret = key.get();
  if (secret) head.set('Authorization', `Bearer ${secret}`);
  if (json !== undefined) head.set('Content-Type', 'application/json');
  const sentAt = Date.now();
  let response;
  try {
    response = await fetch(new URL(path, ROOT), {
      method,
      headers: head,
      body: json === undefined ? body : JSON.stringify(json),
      cache: 'no-store',
      credentials: 'omit',
      redirect: 'error',
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
  } catch (error) {
    if (error.name === 'TimeoutError') throw new Failure(`no response within ${TIMEOUT_MS / 1000} s`);
    throw new Failure('the router does not respond');
  }
  const date = Date.parse(response.headers.get('Date'));
  if (date) routerAheadMs = Math.max(date - Date.now(), Math.min(routerAheadMs, date + DATE_BEHIND_MS_MAX - sentAt));
  if (response.ok || response.status === 304 || response.status === 300 || accept.includes(response.status)) return response;
  if (response.status === 401 && secret === key.get()) refusals.dispatchEvent(new Event('refused'));
  const error = await failure(response);
  if (error.code !== 'too_many_requests') throw error;
  const waitMs = 1000 * Number(response.headers.get('Retry-After') ?? 1);
  limit.refusedAt = Date.now();
  limit.until = Math.max(limit.until, Date.now() + (isPoll ? waitMs : 2 * waitMs));
  if (isPoll || attempt === LIMITED_MAX) throw error;
  await delay(waitMs);
  return ask(path, { ...options, attempt: attempt + 1 });
}

async function failure(response) {
  const { status } = response;
  // A response without a problem document is probably from a proxy. Then the status is all that is known.
  const problem = await response.json().catch(() => null);
  const said = problem?.detail ?? problem?.title ?? response.statusText;
  return new Failure(said ? `${said} (${status}${problem?.code ? ` ${problem.code}` : ''})` : `status ${status}`, { status, code: problem?.code, problem });
}

export const jsonOf = (response) => response.json().catch(() => {
  throw new Failure('the response was interrupted or is not JSON', { status: response.status });
});

export const askJson = async (path, options) => jsonOf(await ask(path, options));

// The path of an object.
export const objectPath = (bucket, name) => `v1/kv/${encodeURIComponent(bucket)}/${encode(name)}`;
