// One request to one endpoint. Not here: retries and deadlines.

import { parseObject, textOf } from './encoding.js';
import { type Failure, type Problem, refusal } from './error.js';
import type { Answer, HttpRequest, Send } from './network.js';
import { apiKeyOf, mayReveal, withoutApiKey } from './secrets.js';
import { untraced } from './tracing.js';

export interface FailedAttempt {
  failure: Failure;
  /** A router sends a problem document. Any other error response counts as a proxy's. */
  source: 'network' | 'proxy' | 'router';
  /** True if the router had too many connections to accept this one. */
  isConnectionLimit: boolean;
  isNotServing?: boolean;
  /** True if the client has rejected the certificate. Unlike other failures to connect, this will not pass. */
  isUntrusted?: boolean;
}

export type Attempt = { answer: Answer } | FailedAttempt;

/** True if no router seems to be behind the endpoint. */
export function isUnanswered(attempt: Attempt): boolean {
  if ('answer' in attempt || attempt.source === 'router') return false;
  return attempt.source === 'network' || [502, 503, 504].includes(attempt.failure.httpStatus ?? 0);
}

/** True if the router refused the request because of `X-Atoll-Require-Serving`. */
export function isNotServing(attempt: Attempt): boolean {
  return 'failure' in attempt && attempt.isNotServing === true;
}

/** True for the error codes of a router that has not yet noticed an outage of its region. */
export function mayBeOutage(code = ''): boolean {
  return ['quorum_unavailable', 'absence_unconfirmed', 'store_unavailable', 'not_ready'].includes(code);
}

/** Sends a request and reads its whole response. It never throws. */
export async function exchange(send: Send, url: string, init: HttpRequest): Promise<Attempt> {
  let answer: Answer;
  try {
    answer = await untraced(() => send(url, init));
  } catch (error) {
    return unreachable(new URL(url), apiKeyOf(init), error);
  }
  const { status, headers, body } = answer;
  if ((status >= 200 && status <= 300) || status === 304) return { answer };
  const isProblem = headers.get('content-type')?.startsWith('application/problem+json');
  const parsed = isProblem ? parseObject<Problem>(textOf(body)) : undefined;
  const problem = typeof parsed?.code === 'string' ? parsed : undefined;
  // A missing object is a result of a read or a touch. Any other 404 is about the route.
  if (problem?.code === 'not_found' && (init.method === 'GET' || init.method === 'PATCH')) return { answer };
  const failure = refusal(status, { ...problem, retry_after_s: Math.max(0, Number(headers.get('retry-after') ?? 0)) });
  failure.detail = withoutApiKey(String(failure.detail), apiKeyOf(init));
  if (problem) {
    const isConnectionLimit = failure.code === 'overloaded' && /connections/.test(failure.detail);
    const isNotServing = status === 503 && headers.get('x-atoll-not-serving') != null;
    return { failure, source: 'router', isConnectionLimit, isNotServing };
  }
  return { failure, source: 'proxy', isConnectionLimit: false };
}

// Errors are recognized by their properties. In a sandbox such as Jest's, those of Node.js are no `instanceof Error`.
function unreachable(url: URL, apiKey: string | undefined, error: unknown): FailedAttempt {
  const reason = typeof Object(error).cause?.message === 'string' ? Object(error).cause : error;
  const text = withoutApiKey(String(errorsOf(reason)?.[0] ?? reason), apiKey);
  const withoutPath = text.replaceAll(url.pathname + url.search, '');
  const failure: Failure = {
    code: 'unreachable',
    detail: `${url.origin} did not respond: ${withoutPath}`,
    outcome: neverConnected(reason) ? 'not_applied' : 'unknown',
    retryable: true,
    cause: mayReveal(error, [url.pathname, apiKey]) ? undefined : error,
  };
  // The runtimes have no error code in common.
  const isUntrusted = /\bcertificate/.test(withoutPath.replaceAll(url.hostname, ''));
  // A router that has no capacity for a TLS handshake closes the connection.
  return { failure, source: 'network', isConnectionLimit: isClosedInHandshake(reason), isUntrusted };
}

/** The errors of an `AggregateError`, which has one for each address of a name. */
function errorsOf(reason: unknown): unknown[] | undefined {
  const { name, errors } = Object(reason);
  return name === 'AggregateError' && Array.isArray(errors) ? errors : undefined;
}

/** True if the request certainly did not leave. Browsers and Workers do not report this. */
function neverConnected(reason: unknown): boolean {
  const errors = errorsOf(reason);
  if (errors) return errors.every(neverConnected);
  const { code, syscall, message } = Object(reason);
  // Deno's `fetch` has no error codes.
  if (String(message).includes('client error (Connect)')) return true;
  const handshake = /CERT|UNABLE_TO_VERIFY|CONNECT_TIMEOUT|SSL.*(WRONG_VERSION|PROTOCOL|HANDSHAKE|PACKET_LENGTH)/;
  return ['connect', 'getaddrinfo'].includes(syscall) || handshake.test(code) || isClosedInHandshake(reason);
}

function isClosedInHandshake(reason: unknown): boolean {
  return String(Object(reason).message).includes('before secure TLS connection was established');
}
