// The `fetch` of Node.js takes no CA. Undici, from which it is made, does.

import { Agent, fetch } from 'undici';

/** Clients with the same CAs share their connections, as all clients without a CA do. */
const agents = new Map<string, Agent>();

/** A `fetch` that trusts `ca` and no other CA. */
export function fetchTrusting(ca: string): typeof globalThis.fetch {
  // `ca` may be an intermediate CA without its root, as the hosts allow.
  const connect = { ca, allowPartialTrustChain: true };
  const dispatcher = agents.get(String(ca)) ?? new Agent({ connect });
  agents.set(String(ca), dispatcher);
  const trusting = (url: string, init: object) => fetch(url, { ...init, dispatcher });
  return trusting as unknown as typeof globalThis.fetch;
}
