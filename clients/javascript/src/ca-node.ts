// The `fetch` of Node.js takes no CA and no address. Undici, from which it is made, does.

import dns from 'node:dns/promises';
import { Agent, type Dispatcher, fetch, getGlobalDispatcher } from 'undici';

/** Clients with the same CAs share their connections, as all clients without a CA do. */
const agents = new Map<string, Agent>();

/** A `fetch` that trusts `ca` and no other CA. */
export function fetchTrusting(ca: string): typeof globalThis.fetch {
  return fetchWith(agentTrusting(ca));
}

/** A `fetch` for each address of the endpoint's name. Each still sends the name, and checks the certificate for it. */
export async function fetchesByAddress(endpoint: string, ca: string | undefined): Promise<(typeof globalThis.fetch)[]> {
  const { host, hostname } = new URL(endpoint);
  const addresses = await dns.lookup(hostname, { all: true });
  return addresses.map(({ address, family }) => {
    const target = new URL(endpoint);
    target.hostname = family === 6 ? `[${address}]` : address;
    const dispatch: Dispatcher['dispatch'] = (options, handler) => {
      const base = ca === undefined ? getGlobalDispatcher() : agentTrusting(ca);
      const headers = { ...(options.headers as Record<string, string>), host };
      return base.dispatch({ ...options, origin: target.origin, headers }, handler);
    };
    return fetchWith({ dispatch } as Dispatcher);
  });
}

function agentTrusting(ca: string): Agent {
  // `ca` may be an intermediate CA without its root, as the hosts allow.
  const connect = { ca, allowPartialTrustChain: true };
  const dispatcher = agents.get(String(ca)) ?? new Agent({ connect });
  agents.set(String(ca), dispatcher);
  return dispatcher;
}

function fetchWith(dispatcher: Dispatcher): typeof globalThis.fetch {
  const send = (url: string, init: object) => fetch(url, { ...init, dispatcher });
  return send as unknown as typeof globalThis.fetch;
}
