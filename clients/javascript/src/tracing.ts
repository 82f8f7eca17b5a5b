// A span for each call, if the application uses OpenTelemetry.
//
// All copies of `@opentelemetry/api` 1.x share one global object, in which an SDK registers itself. The client reads
// that object, so it needs no dependency and no set-up, and it works in a bundle.
//
// A span has no key, value, URL or error message.

import { AtollError } from './error.js';
import type { Attempt } from './exchange.js';

const API = Symbol.for('opentelemetry.js.api.1');
const SUPPRESS_TRACING = Symbol.for('OpenTelemetry SDK Context Key SUPPRESS_TRACING');
const KIND_CLIENT = 2;
const STATUS_ERROR = 2;

type Attributes = Record<string, string | number>;

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } };
  setAttributes(attributes: Attributes): unknown;
  setStatus(status: { code: number }): unknown;
  end(): void;
}

interface Api {
  trace?: { getTracer(scope: string): { startSpan(name: string, options: object): Span } };
  context?: {
    active(): { setValue(key: symbol, value: unknown): unknown };
    with<Result>(context: unknown, run: () => Result): Result;
  };
}

export interface Operation {
  name: 'get' | 'put' | 'delete' | 'change' | 'touch' | 'batch' | 'list' | 'watch' | 'feed';
  /** A batch for several buckets has none. */
  bucket: string | undefined;
  batchSize?: number;
}

function registeredApi(): Api | undefined {
  return Object(globalThis)[API];
}

/** Runs one call, with all its attempts. It gets no span if the application has no SDK. */
export function traced<Result>(operation: Operation, call: (span?: CallSpan) => Promise<Result>): Promise<Result> {
  const provider = registeredApi()?.trace;
  if (!provider) return call();
  const { name, bucket, batchSize } = operation;
  const attributes: Attributes = { 'db.system.name': 'atoll', 'db.operation.name': name };
  if (bucket !== undefined) attributes['db.collection.name'] = bucket;
  if (batchSize !== undefined) attributes['db.operation.batch.size'] = batchSize;
  const title = bucket === undefined ? name : `${name} ${bucket}`;
  const span = provider.getTracer('atoll-client').startSpan(title, { kind: KIND_CLIENT, attributes });
  return new CallSpan(span, name).cover(call);
}

/** Hides a request from the instrumentation of HTTP, which would record its URL and add a second `traceparent`. */
export function untraced<Result>(send: () => Result): Result {
  const context = registeredApi()?.context;
  if (!context) return send();
  return context.with(context.active().setValue(SUPPRESS_TRACING, true), send);
}

export class CallSpan {
  /** For each attempt. */
  readonly headers: Record<string, string> = {};
  readonly #span: Span;
  readonly #isEndless: boolean;
  #endpoint: string | undefined;
  #status: number | undefined;

  constructor(span: Span, operation: Operation['name']) {
    this.#span = span;
    this.#isEndless = operation === 'watch' || operation === 'feed';
    const { traceId, spanId, traceFlags, traceState } = span.spanContext();
    // A provider that does nothing returns IDs of zeros.
    if (!/[1-9a-f]/i.test(traceId) || !/[1-9a-f]/i.test(spanId)) return;
    this.headers.traceparent = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, '0')}`;
    const state = traceState?.serialize();
    if (state && /^[ -~]+$/.test(state)) this.headers.tracestate = state;
  }

  /** Notes the endpoint of an attempt, and the status of its response. */
  async observe(endpoint: string, result: Promise<Attempt>): Promise<Attempt> {
    this.#endpoint = endpoint;
    const attempt = await result;
    this.#status = 'answer' in attempt ? attempt.answer.status : (attempt.failure.httpStatus ?? this.#status);
    return attempt;
  }

  async cover<Result>(call: (span: CallSpan) => Promise<Result>): Promise<Result> {
    try {
      return await call(this);
    } catch (error) {
      // Anything else is the reason of a signal, which is the normal end of a watch or feed.
      if (error instanceof AtollError) this.#fail(error.code);
      else if (!this.#isEndless) this.#fail('cancelled');
      throw error;
    } finally {
      this.#end();
    }
  }

  #fail(code: string): void {
    this.#span.setAttributes({ 'error.type': code });
    this.#span.setStatus({ code: STATUS_ERROR });
  }

  #end(): void {
    if (this.#endpoint !== undefined) {
      const { hostname, port, protocol } = new URL(this.#endpoint);
      this.#span.setAttributes({
        'server.address': hostname.replace(/^\[|]$/g, ''),
        'server.port': Number(port || (protocol === 'https:' ? 443 : 80)),
      });
    }
    if (this.#status !== undefined) this.#span.setAttributes({ 'db.response.status_code': String(this.#status) });
    this.#span.end();
  }
}
