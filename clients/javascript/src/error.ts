import type { BatchResult } from './batch.js';

/** `not_applied`: nothing was changed, and nothing will be. `unknown`: the write may be there, now or later. */
export type Outcome = 'not_applied' | 'unknown';

/** An error before it is known which call it ends. */
export interface Failure {
  code: string;
  detail: string;
  outcome: Outcome;
  retryable: boolean;
  httpStatus?: number | undefined;
  requestId?: string | undefined;
  retryAfterMs?: number | undefined;
  cause?: unknown;
  idempotencyKey?: string | undefined;
}

/** The properties of an error, as `{ ...error }` or its JSON has them. */
type ErrorCopy = Omit<Failure, 'detail'> & { message?: string };

/** Marks an `AtollError` of any copy of this module. Bundlers and frameworks may load several. */
const BRAND = Symbol.for('atoll-client.AtollError');

/** The failure of a call. */
export class AtollError extends Error {
  override readonly name = 'AtollError';
  /** A code of the server, or one of the client: the README lists those. */
  readonly code: string;
  /** Whether the write may have happened, in any attempt of the call. */
  readonly outcome: Outcome;
  /** Whether the same call may succeed later. */
  readonly retryable: boolean;
  /** The status of the error response. Web frameworks would send a property `status` to the application's visitor. */
  readonly httpStatus: number | undefined;
  /** The request ID in the cluster's logs. */
  readonly requestId: string | undefined;
  /** The retry delay requested by the server. */
  readonly retryAfterMs: number | undefined;
  /** The idempotency key of the failed write. Retry with it, and the write is applied only once. */
  readonly idempotencyKey: string | undefined;
  /** With the code `batch_failed`, the result or the error of each operation. */
  declare readonly results?: readonly BatchResult[];

  /** Also rebuilds an error from a copy of its properties. With only its message, the outcome is `unknown`. */
  constructor(source: Failure | ErrorCopy | string = '', idempotencyKey?: string) {
    const failure = typeof source === 'string' ? fromMessage(source) : source;
    super(messageOf(failure), failure.cause === undefined ? {} : { cause: failure.cause });
    this.code = failure.code;
    this.outcome = failure.outcome;
    this.retryable = failure.retryable;
    this.httpStatus = failure.httpStatus;
    this.requestId = failure.requestId;
    this.retryAfterMs = failure.retryAfterMs;
    this.idempotencyKey = idempotencyKey ?? failure.idempotencyKey;
  }
}

Object.defineProperty(AtollError.prototype, BRAND, { value: true });
Object.defineProperty(AtollError, Symbol.hasInstance, {
  value(this: unknown, candidate: unknown): boolean {
    // An application's subclass inherits this function, and must not match every `AtollError`.
    if (this !== AtollError) return Function.prototype[Symbol.hasInstance].call(this, candidate);
    return BRAND in Object(candidate);
  },
});

function messageOf(failure: Failure | ErrorCopy): string {
  return 'detail' in failure ? `${failure.code}: ${failure.detail}` : (failure.message ?? failure.code);
}

/** Libraries that copy errors call the constructor with the message, or with nothing. */
function fromMessage(message: string): ErrorCopy {
  const [code = ''] = message.split(':');
  return { code, message, outcome: 'unknown', retryable: false };
}

/** An invalid argument. Nothing was sent. */
export function invalid(detail: string, code = 'invalid_argument'): AtollError {
  return new AtollError({ code, detail, outcome: 'not_applied', retryable: false });
}

/** An invalid response. With an idempotency key, it is the response to that write. */
export function badAnswer(what: string, idempotencyKey?: string): AtollError {
  const detail = `${what}; is the endpoint an Atoll router?`;
  const outcome = idempotencyKey === undefined ? 'not_applied' : 'unknown';
  return new AtollError({ code: 'bad_answer', detail, outcome, retryable: false }, idempotencyKey);
}

/** The fields of a refusal, in a problem document or in a line of a batch. */
export interface Problem {
  code?: string;
  detail?: string;
  outcome?: string;
  retryable?: boolean;
  request_id?: string;
  retry_after_s?: number;
}

/** Reads a refusal. One without a code comes from something else than Atoll, such as a proxy. */
export function refusal(status: number, problem: Problem): Failure {
  // A 429 is `unknown` if a proxy may have made an earlier attempt.
  const isUnknown = status === 429 ? problem.outcome === 'unknown' : status >= 500 && problem.outcome !== 'not_applied';
  return {
    code: problem.code ?? `http_${status}`,
    detail: problem.detail ?? 'the response has no problem document; is the endpoint an Atoll router?',
    outcome: isUnknown ? 'unknown' : 'not_applied',
    retryable: problem.retryable ?? [429, 502, 503, 504].includes(status),
    httpStatus: status,
    requestId: problem.request_id,
    retryAfterMs: problem.retry_after_s ? problem.retry_after_s * 1000 : undefined,
  };
}
