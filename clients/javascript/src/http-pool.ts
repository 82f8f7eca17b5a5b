// The client's own connections, with HTTP/1.1. Those of `fetch` take no CA, may lead to a proxy, and cannot be closed.

import dns from 'node:dns/promises';
import http from 'node:http';
import https from 'node:https';
import type { Socket } from 'node:net';
import { urlToHttpOptions } from 'node:url';
import { monotonicMs, startTimer, stopTimer } from './clock.js';
import { CONNECT_TIMEOUT_MS, IDLE_CONNECTION_MS } from './limits.js';
import type { HttpRequest, Network, Send } from './network.js';

interface Connections {
  agent: http.Agent;
  closedAt: number;
}

export class HttpPool implements Network {
  readonly #ca: string | undefined;
  readonly #byOrigin = new Map<string, Connections>();

  /** With `ca`, no other CA is trusted. */
  constructor(ca: string | undefined) {
    this.#ca = ca;
  }

  readonly send: Send = (url, request) => this.#send(new URL(url), request, {});

  async byAddress(origin: string): Promise<Send[]> {
    const addresses = await dns.lookup(new URL(origin).hostname, { all: true });
    return addresses.map(({ address }) => {
      return (url, request) => this.#send(new URL(url), request, { hostname: address });
    });
  }

  closeIdle(origin: string, sentAt: number): void {
    const connections = this.#byOrigin.get(origin);
    if (!connections || sentAt < connections.closedAt) return;
    connections.closedAt = monotonicMs();
    for (const socket of Object.values(connections.agent.freeSockets).flat()) socket?.destroy();
  }

  #agentFor({ origin, protocol }: URL): http.Agent {
    const known = this.#byOrigin.get(origin);
    if (known) return known.agent;
    // Without `proxyEnv`, Deno would give the agent the proxy of `NODE_USE_ENV_PROXY`.
    const reuse = { keepAlive: true, timeout: IDLE_CONNECTION_MS, proxyEnv: {} };
    // `ca` may be an intermediate CA without its root, as the hosts allow.
    const trust = this.#ca === undefined ? {} : { ca: this.#ca, allowPartialTrustChain: true };
    const agent = protocol === 'https:' ? new https.Agent({ ...reuse, ...trust }) : new http.Agent(reuse);
    this.#byOrigin.set(origin, { agent, closedAt: -Infinity });
    return agent;
  }

  #send(url: URL, { method, headers, body, signal }: HttpRequest, address: { hostname?: string }): ReturnType<Send> {
    return new Promise((resolve, reject) => {
      // The same form as an error of `fetch`.
      const fail = (cause: unknown) => reject(new TypeError('the request failed', { cause }));
      // Libraries such as global-agent replace `http.request`, to send every request to a proxy.
      const request = new http.ClientRequest({
        ...urlToHttpOptions(url),
        ...address,
        agent: this.#agentFor(url),
        port: url.port || (url.protocol === 'https:' ? 443 : 80),
        method,
        // The agent takes the name for TLS from `host`.
        headers: { ...headers, host: url.host, 'user-agent': 'atoll-client-javascript' },
        signal,
      });
      request.on('error', fail);
      // After an earlier write, a failed handshake would be reported as a failed write, whose outcome is unknown.
      request.once('socket', (socket) => whenConnected(socket, url, () => request.end(body ?? undefined)));
      request.once('response', (response) => read(response).then(resolve, fail));
    });
  }
}

function whenConnected(socket: Socket, url: URL, write: () => void): void {
  if (!socket.connecting) {
    write();
    return;
  }
  const timer = startTimer(() => {
    const error = new Error(`no connection within ${CONNECT_TIMEOUT_MS} ms`);
    socket.destroy(Object.assign(error, { code: 'CONNECT_TIMEOUT' }));
  }, CONNECT_TIMEOUT_MS);
  socket.once('close', () => stopTimer(timer));
  socket.once(url.protocol === 'https:' ? 'secureConnect' : 'connect', () => {
    stopTimer(timer);
    write();
  });
}

async function read(response: http.IncomingMessage): ReturnType<Send> {
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk);
  const headers = new Headers();
  for (const [name, value] of Object.entries(response.headers)) headers.set(name, String(value));
  // A small `Buffer` shares its memory with others.
  const { buffer } = new Uint8Array(Buffer.concat(chunks));
  return { status: response.statusCode ?? 0, headers, arrayBuffer: async () => buffer };
}
