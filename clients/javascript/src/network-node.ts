// The client's own connections, in Node.js, Bun and Deno. Only built-in modules are used, so any bundler can include them.

import { dispatcherOf } from './dispatcher.js';
import { HttpPool } from './http-pool.js';
import { type Network, type Send, sendWithFetch } from './network.js';
import { IS_NODE } from './runtime.js';

/** Clients with the same CAs share their connections. */
const pools = new Map<string | undefined, HttpPool>();

export function ownNetwork(ca: string | undefined): Network {
  // A program without types may pass the bytes of the file.
  const text = ca === undefined ? undefined : String(ca);
  const pool = pools.get(text) ?? new HttpPool(text);
  pools.set(text, pool);
  // No other `fetch` takes a dispatcher.
  if (!IS_NODE) return pool;
  return {
    send: throughFetch(pool.send),
    byAddress: async (origin) => (await pool.byAddress(origin)).map(throughFetch),
    closeIdle: (origin, sentAt) => pool.closeIdle(origin, sentAt),
  };
}

function throughFetch(send: Send): Send {
  const dispatcher = dispatcherOf(send);
  return (url, request) => sendWithFetch(url, request, { dispatcher });
}
