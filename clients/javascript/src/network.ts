// How requests leave the process. This file runs everywhere; network-node.ts adds what only Node.js can do.

import { invalid } from './error.js';

export interface HttpRequest {
  method: string;
  headers: Record<string, string>;
  body?: Uint8Array<ArrayBuffer> | null;
  signal: AbortSignal;
}

/** The part of `fetch` that the client uses. It follows no redirect, and uses no cache. */
export type Send = (url: string, request: HttpRequest) => Promise<Pick<Response, 'status' | 'headers' | 'arrayBuffer'>>;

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
  bypassProxy: boolean;
}

/** Sends with the global `fetch` of the moment, so the application's stubs, wrappers and dispatcher apply. */
export const sendWithFetch: Send = (url, request) => {
  // Next.js replaces `fetch` with one that caches responses, and that throws at `no-store` in a static page. It exposes
  // the former `fetch`. If a wrapper hides that, `internal` makes Next.js pass the request on.
  const send: typeof fetch = Object(fetch)._nextOriginalFetch ?? fetch;
  const init = { ...request, cache: 'no-store', redirect: 'manual', next: { internal: true } } as const;
  return send(url, init);
};

/** A browser chooses the address and the connection itself. */
export const FETCH_ONLY: Network = { send: sendWithFetch, byAddress: async () => [], closeIdle() {} };

/** The modules for Node.js are loaded only here, so that a page needs no bundler. */
export async function openNetwork(options: NetworkOptions): Promise<Network> {
  const needsNode = options.ca !== undefined || options.bypassProxy;
  if (!needsNode && !Object(globalThis).process?.versions?.node) return FETCH_ONLY;
  try {
    const { networkFor } = await import('#network');
    return networkFor(options);
  } catch (error) {
    if (needsNode) throw invalid(`the options ca and bypassProxy need Node.js: ${error}`);
    return FETCH_ONLY;
  }
}
