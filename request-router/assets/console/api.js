// Requests to the router that served this page, and only to it.

import { encode } from './names.js';

const KEY = 'atoll.key';
const ROOT = new URL('../', import.meta.url);

// Longest wait for an answer; the router's own deadlines are shorter.
export const TIMEOUT_MS = 8000;

// The key that the person typed in: for this tab, until it is closed.
export const key = {
  get: () => sessionStorage.getItem(KEY),
  set(text) {
    if (text) sessionStorage.setItem(KEY, text);
    else sessionStorage.removeItem(KEY);
  },
};

// Why there is no answer, in words that can be shown.
export class Failure extends Error {
  constructor(message, { status = 0, code = null, problem = null } = {}) {
    super(message);
    Object.assign(this, { status, code, problem });
  }

  get wantsKey() {
    return this.status === 401 || this.status === 403;
  }
}

export const keyWanted = new EventTarget();

// The answer, whatever 2xx, 3xx or accepted status it has. Everything else throws a Failure. With
// `quiet` no API key is asked for after a 403: the page says what is missing.
export async function ask(path, { method = 'GET', headers = {}, json, body, accept = [], timeout = TIMEOUT_MS, quiet = false } = {}) {
  const head = new Headers(headers);
  // Tells the router that this page is its own, also behind a proxy that changes the host.
  head.set('X-Atoll-Console', 'true');
  const secret = key.get();
  if (secret) head.set('Authorization', `Bearer ${secret}`);
  if (json !== undefined) head.set('Content-Type', 'application/json');
  let response;
  try {
    response = await fetch(new URL(path, ROOT), {
      method,
      headers: head,
      body: json === undefined ? body : JSON.stringify(json),
      cache: 'no-store',
      credentials: 'omit',
      redirect: 'error',
      signal: AbortSignal.timeout(timeout),
    });
  } catch (error) {
    if (error.name === 'TimeoutError') throw new Failure(`no answer within ${timeout / 1000} s`);
    throw new Failure('the router does not answer');
  }
  if (response.ok || response.status === 304 || response.status === 300 || accept.includes(response.status)) return response;
  throw await failure(response, quiet);
}

async function failure(response, quiet) {
  const { status } = response;
  let problem = null;
  try {
    problem = await response.json();
  } catch {
    // Not a problem document: a proxy in between. The status has to do.
  }
  const said = problem?.detail ?? problem?.title ?? response.statusText;
  const result = new Failure(said ? `${said} (${status}${problem?.code ? ` ${problem.code}` : ''})` : `status ${status}`, { status, code: problem?.code, problem });
  if (result.wantsKey && !(quiet && status === 403)) keyWanted.dispatchEvent(new CustomEvent('wanted', { detail: result }));
  return result;
}

export async function jsonOf(response) {
  try {
    return await response.json();
  } catch {
    throw new Failure('the response was interrupted or is not JSON', { status: response.status });
  }
}

export const askJson = async (path, options) => jsonOf(await ask(path, options));

// The path of an object.
export const objectPath = (bucket, name) => `v1/kv/${encodeURIComponent(bucket)}/${encode(name)}`;
