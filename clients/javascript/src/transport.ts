// What all calls of a client share: endpoints, credentials and times.

import { Addresses } from './addresses.js';
import { RetryBudget } from './budget.js';
import { Call, type CallAnswer, type CallPlan } from './call.js';
import { type Bytes, encodeHeaders, type Query, withQuery } from './encoding.js';
import { invalid } from './error.js';
import { GRACE_MS, HEDGE_MS_MIN, SLOW_GRACE_MS, TIMEOUT_MS_DEFAULT, TIMEOUT_MS_MAX } from './limits.js';
import { type HttpRequest, type NetworkOptions, openNetwork } from './network.js';
import type { CallOptions } from './options.js';
import { Regions } from './regions.js';
import { IS_NODE } from './runtime.js';
import { Cancellation } from './signals.js';
import type { CallSpan } from './tracing.js';
import { RetryWarnings, type WarningHandler } from './warnings.js';

const REQUIRE_SERVING = 'x-atoll-require-serving';
const PROXY_HINT = "; if the routers can be reached only through the application's proxy, set bypassProxy: false";

export interface ClientOptions {
  /** URLs of routers. With several, calls fail over when a host is down. */
  endpoints: readonly string[];
  /** URLs of routers of a second region. Calls go there when `endpoints` cannot serve, until they have caught up. */
  fallbackEndpoints?: readonly string[] | undefined;
  apiKey?: string | undefined;
  /** The CAs of `https://` endpoints, as PEM text. No other CA is trusted then. For Node.js, Bun and Deno. */
  ca?: string | undefined;
  /**
   * Connects straight to the routers, and not through the application's proxy. A client with `ca` always does.
   * The default is `true` in Node.js, and `false` in Bun and Deno.
   */
  bypassProxy?: boolean | undefined;
  /** Timeout for a call, retries included: 1 to 60,000. The default is 5,000. */
  timeoutMs?: number | undefined;
  /**
   * Is told why a feed or watch is retrying: at once, and then every 30 seconds. The default is `console.warn`.
   * If it throws, that feed or watch ends with its error.
   */
  onWarning?: WarningHandler | undefined;
}

export interface ApiRequest {
  method: string;
  path: string;
  query: Query;
  headers?: Record<string, string | undefined>;
  body?: Bytes | undefined;
  /** The idempotency key of a write. A read has none. */
  idempotencyKey?: string | undefined;
  /** True if an earlier call may have sent the same write. */
  isRepeated?: boolean;
  /** Set for requests whose responses normally take long. */
  kind?: 'batch' | 'watch';
}

export class Transport {
  readonly timeoutMs: number;
  readonly regions: Regions;
  readonly warnings: RetryWarnings;
  readonly #budget = new RetryBudget();
  readonly #authorization: Record<string, string>;
  readonly #networkOptions: NetworkOptions;
  readonly #hint: string;
  #addresses: Promise<Addresses> | undefined;

  constructor(options: ClientOptions) {
    const { endpoints, fallbackEndpoints = [], apiKey, ca, bypassProxy, timeoutMs = TIMEOUT_MS_DEFAULT } = options;
    this.warnings = new RetryWarnings(options.onWarning);
    this.timeoutMs = checkedTimeout(timeoutMs);
    this.regions = new Regions(endpoints, fallbackEndpoints, async (url, required, signal) => {
      const headers = { ...this.#authorization, [REQUIRE_SERVING]: required };
      return (await this.#open()).exchange(
        url,
        { method: 'GET', headers, cancellation: Cancellation.at(signal) },
        true,
      );
    });
    this.#authorization = encodeHeaders({ authorization: apiKey ? `Bearer ${String(apiKey).trim()}` : undefined });
    if (ca !== undefined) {
      if (!String(ca).includes('-----BEGIN CERTIFICATE-----')) throw invalid('ca must be the text of a PEM file');
      const urls = [...endpoints, ...fallbackEndpoints];
      if (!urls.every((url) => /^https:/i.test(url))) throw invalid('with ca, all endpoints must be https://');
    }
    if (![true, false, undefined].includes(bypassProxy)) throw invalid('bypassProxy must be true or false');
    this.#networkOptions = { ca, bypassProxy };
    this.#hint = ca === undefined && (bypassProxy ?? IS_NODE) ? PROXY_HINT : '';
  }

  /** Returns the response to `request`. Throws on an error response. */
  async send(request: ApiRequest, options: CallOptions, span: CallSpan | undefined): Promise<CallAnswer> {
    const { method, idempotencyKey, kind = 'call', body = null } = request;
    const timeoutMs = checkedTimeout(options.timeoutMs ?? this.timeoutMs);
    const target = withQuery(request.path, request.query);
    const common = encodeHeaders({ ...request.headers, ...this.#authorization, 'idempotency-key': idempotencyKey });
    const addresses = await this.#open();
    let attempts = 0;
    const attempt: CallPlan['attempt'] = (
      endpoint,
      { remainingMs, isRepeated, isHedge, requiresServing },
      cancellation,
    ) => {
      const headers: Record<string, string> = {
        ...common,
        ...span?.headers,
        'x-atoll-timeout-ms': String(remainingMs),
      };
      if (requiresServing) headers[REQUIRE_SERVING] = 'region';
      if (isHedge) headers['x-atoll-hedge'] = 'true';
      // The coordinator then asks the other replicas if they have the write.
      if (idempotencyKey !== undefined && (isRepeated || request.isRepeated)) headers['x-atoll-repeated'] = 'true';
      const httpRequest: HttpRequest = { method, headers, body, cancellation };
      if (++attempts > 1) httpRequest.keepalive = false;
      const result = addresses.exchange(endpoint + target, httpRequest, isHedge);
      return span ? span.observe(endpoint, result) : result;
    };
    const hedgeMs = {
      call: Math.min(Math.max(timeoutMs / 10, HEDGE_MS_MIN), timeoutMs / 2),
      batch: timeoutMs / 2,
      watch: Infinity,
    }[kind];
    const graceMs = kind === 'call' ? GRACE_MS : SLOW_GRACE_MS;
    const { signal } = options;
    const onSilence = (endpoint: string, sentAt: number) => addresses.noteSilence(endpoint, sentAt);
    const hint = this.#hint;
    const plan: CallPlan = { kind, idempotencyKey, timeoutMs, hedgeMs, graceMs, signal, hint, attempt, onSilence };
    return new Call(plan, this.regions, this.#budget).run();
  }

  #open(): Promise<Addresses> {
    this.#addresses ??= openNetwork(this.#networkOptions).then(
      (network) => new Addresses(network, this.#authorization),
    );
    return this.#addresses;
  }
}

export function checkedTimeout(ms: number): number {
  if (typeof ms === 'number' && ms >= 1 && ms <= TIMEOUT_MS_MAX) return ms;
  throw invalid(`timeoutMs must be 1 to ${TIMEOUT_MS_MAX}`);
}
