// One request to one endpoint. Not here: retries and deadlines.

import { type Bytes, parseObject, textOf } from './encoding.js';
import { type Failure, type Problem, refusal } from './error.js';

export interface Answer {
  status: number;
  headers: Headers;
  body: Bytes;
}

/** `unanswered` is true if the failure does not come from a router. */
export type Attempt = { answer: Answer } | { failure: Failure; unanswered: boolean };

export function isUnanswered(attempt: Attempt): boolean {
  return 'failure' in attempt && attempt.unanswered;
}

/** Sends a request and reads its whole answer. It never throws. */
export async function exchange(send: typeof fetch, url: string, init: RequestInit): Promise<Attempt> {
  let answer: Answer;
  try {
    const response = await send(url, { ...init, cache: 'no-store', redirect: 'manual' });
    answer = { status: response.status, headers: response.headers, body: new Uint8Array(await response.arrayBuffer()) };
  } catch (error) {
    return { failure: unreachable(url, error), unanswered: true };
  }
  const { status, headers } = answer;
  if ((status >= 200 && status <= 300) || status === 304) return { answer };
  const isProblem = headers.get('content-type') === 'application/problem+json';
  const problem = (isProblem && parseObject<Problem>(textOf(answer.body))) || {};
  // A missing object is a result of a read or a touch. Any other 404 is about the route.
  if (problem.code === 'not_found' && (init.method === 'GET' || init.method === 'PATCH')) return { answer };
  const failure = refusal(status, { ...problem, retry_after_s: Number(headers.get('retry-after')) });
  return { failure, unanswered: problem.code === undefined && status >= 502 && status <= 504 };
}

function unreachable(url: string, error: unknown): Failure {
  const reason = error instanceof Error && error.cause instanceof Error ? error.cause : error;
  return {
    code: 'unreachable',
    detail: `${new URL(url).origin} did not answer: ${reason instanceof AggregateError ? reason.errors[0] : reason}`,
    outcome: neverConnected(reason) ? 'not_applied' : 'unknown',
    retryable: true,
    cause: error,
  };
}

/** True if the request certainly did not leave. Only Node.js tells: in a browser all failures look alike. */
function neverConnected(reason: unknown): boolean {
  if (reason instanceof AggregateError) return reason.errors.every(neverConnected);
  const { code, syscall } = Object(reason);
  return ['connect', 'getaddrinfo'].includes(syscall) || /CERT|UNABLE_TO_VERIFY|CONNECT_TIMEOUT/.test(code);
}
