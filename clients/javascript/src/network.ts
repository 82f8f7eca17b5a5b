// How requests leave the process. This file runs everywhere; network-node.ts adds the client's own connections.

import { monotonicMs } from './clock.js';
import { originOf } from './connections.js';
import type { Bytes } from './encoding.js';
import { invalid } from './error.js';
import { IS_NODE, IS_WORKER } from './runtime.js';
import type { Cancellation } from './signals.js';

export interface HttpRequest {
  method: string;
  headers: Record<string, string>;
  body?: Bytes | null;
  cancellation: Cancellation;
  /** Makes Bun use a new connection, because it cannot close its idle ones. Elsewhere it is the default of `fetch`. */
  keepalive?: false;
}

/** The part of `Headers` that the client uses. Names are in lower case. */
export interface AnswerHeaders extends Iterable<[string, string]> {
  get(name: string): string | null | undefined;
}

export interface Answer {
  status: number;
  headers: AnswerHeaders;
  /** It shares its memory with nothing else. */
  body: Bytes;
}

/** Sends a request, and reads the whole response. It follows no redirect, and uses no cache. */
export type Send = (url: string, request: HttpRequest) => Promise<Answer>;

export interface Network {
  send: Send;
  /** A `Send` for each address of the origin's name. Each still sends the name, and checks the certificate for it. */
  byAddress(origin: string): Promise<Send[]>;
  /**
   * Closes the idle connections to an origin, after the failure of a request that was sent at `sentAt`. Of the requests
   * that were in flight together, only the first to fail has this effect, so a burst of failures closes them once.
   */
  closeIdle(origin: string, sentAt: number): void;
}

export interface NetworkOptions {
  ca: string | undefined;
  bypassProxy: boolean | undefined;
}

/** Sends with the global `fetch` of the moment, so the application's stubs and wrappers apply. */
export async function sendWithFetch(url: string, request: HttpRequest, runtimeOptions: object): Promise<Answer> {
  const { cancellation, ...message } = request;
  const stop = new AbortController();
  cancellation.whenCancelled(() => stop.abort());
  // Next.js replaces `fetch` with one that caches responses, and that throws at `no-store` in a static page. It exposes
  // the former `fetch`. If a wrapper hides that, `internal` makes Next.js pass the request on.
  const send: typeof fetch = Object(fetch)._nextOriginalFetch ?? fetch;
  const init = {
    ...message,
    ...runtimeOptions,
    signal: stop.signal,
    redirect: 'manual',
    next: { internal: true },
  } as const;
  const response = await send(url, acceptsNoStore(url) ? { ...init, cache: 'no-store' } : init);
  return { status: response.status, headers: response.headers, body: new Uint8Array(await response.arrayBuffer()) };
}

/** A Worker with an old compatibility date refuses the option. Its cache still observes the routers' `Cache-Control`. */
function acceptsNoStore(url: string): boolean {
  try {
    return !IS_WORKER || Boolean(new Request(url, { cache: 'no-store' }));
  } catch {
    return false;
  }
}

/** The application's dispatcher without HTTP/2, whose connection it would never give up. */
function withoutHttp2(): object | undefined {
  const dispatcher = Object(globalThis)[Symbol.for('undici.globalDispatcher.2')];
  if (!dispatcher) return undefined;
  return {
    isMockActive: dispatcher.isMockActive,
    dispatch: (options: object, handler: object) => dispatcher.dispatch({ ...options, allowH2: false }, handler),
  };
}

/** The pools that have replaced Deno's default one, by origin. */
const denoPools = new Map<string, { client: { close(): void }; createdAt: number }>();

/** The connections of the runtime or the application, which also choose the address. */
const RUNTIME_NETWORK: Network = {
  send(url, request) {
    const options = IS_NODE ? { dispatcher: withoutHttp2() } : { client: denoPools.get(originOf(url))?.client };
    return sendWithFetch(url, request, options);
  },
  byAddress: async () => [],
  closeIdle(origin, sentAt) {
    const former = denoPools.get(origin);
    if (former && sentAt < former.createdAt) return;
    // Requests in flight keep their connections.
    former?.client.close();
    const client = Object(globalThis).Deno?.createHttpClient?.({});
    if (client) denoPools.set(origin, { client, createdAt: monotonicMs() });
  },
};

/** The modules for Node.js are loaded only here, so that a page needs no bundler. */
export async function openNetwork({ ca, bypassProxy }: NetworkOptions): Promise<Network> {
  const isAskedFor = ca !== undefined || bypassProxy === true;
  if (!isAskedFor && !(bypassProxy ?? IS_NODE)) return RUNTIME_NETWORK;
  try {
    const { ownNetwork } = await import('#network');
    return ownNetwork(ca);
  } catch (error) {
    if (isAskedFor) throw invalid(`the options ca and bypassProxy need Node.js, Bun or Deno: ${error}`);
    return RUNTIME_NETWORK;
  }
}
