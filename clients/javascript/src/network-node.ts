// The two ways in which Node.js reaches a router. Only built-in modules are used, so any bundler can include them.

import { fetchNetwork } from './fetch-pool.js';
import { HttpPool } from './http-pool.js';
import type { Network, NetworkOptions } from './network.js';

/** Clients with the same CAs share their connections, as all clients of `fetch` do. */
const pools = new Map<string | undefined, HttpPool>();

export function networkFor({ ca, bypassProxy }: NetworkOptions): Network {
  if (ca === undefined && !bypassProxy) return fetchNetwork;
  // A program without types may pass the bytes of the file.
  const text = ca === undefined ? undefined : String(ca);
  const pool = pools.get(text) ?? new HttpPool(text);
  pools.set(text, pool);
  return pool;
}
