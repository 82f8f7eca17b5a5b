// The client's own connections, with HTTP/1.1. Those of `fetch` take no CA, may lead to a proxy, and cannot be closed.

import dns from 'node:dns/promises';
import http from 'node:http';
import https from 'node:https';
import type { Socket } from 'node:net';
import { monotonicMs, startTimer, stopTimer } from './clock.js';
import { originOf } from './connections.js';
import type { Bytes } from './encoding.js';
import { CONNECT_TIMEOUT_MS, IDLE_CONNECTION_MS } from './limits.js';
import type { Answer, AnswerHeaders, HttpRequest, Network, Send } from './network.js';

interface Connections {
  agent: http.Agent;
  protocol: string;
  /** The name and the port, as in the header. */
  host: string;
  hostname: string;
  port: number;
  closedAt: number;
}

export class HttpPool implements Network {
  readonly #ca: string | undefined;
  readonly #byOrigin = new Map<string, Connections>();

  /** With `ca`, no other CA is trusted. */
  constructor(ca: string | undefined) {
    this.#ca = ca;
  }

  readonly send: Send = (url, request) => this.#send(url, request, undefined);

  async byAddress(origin: string): Promise<Send[]> {
    const addresses = await dns.lookup(new URL(origin).hostname, { all: true });
    return addresses.map(({ address }) => {
      return (url, request) => this.#send(url, request, address);
    });
  }

  closeIdle(origin: string, sentAt: number): void {
    const connections = this.#byOrigin.get(origin);
    if (!connections || sentAt < connections.closedAt) return;
    connections.closedAt = monotonicMs();
    for (const socket of Object.values(connections.agent.freeSockets).flat()) socket?.destroy();
  }

  #connectionsTo(origin: string): Connections {
    const known = this.#byOrigin.get(origin);
    if (known) return known;
    const { protocol, host, hostname, port } = new URL(origin);
    const isSecure = protocol === 'https:';
    // Without `proxyEnv`, Deno would give the agent the proxy of `NODE_USE_ENV_PROXY`.
    const reuse = { keepAlive: true, timeout: IDLE_CONNECTION_MS, proxyEnv: {} };
    // `ca` may be an intermediate CA without its root, as the hosts allow.
    const trust = this.#ca === undefined ? {} : { ca: this.#ca, allowPartialTrustChain: true };
    const connections = {
      agent: isSecure ? new https.Agent({ ...reuse, ...trust }) : new http.Agent(reuse),
      protocol,
      host,
      hostname: hostname.replace(/^\[|]$/g, ''),
      port: Number(port || (isSecure ? 443 : 80)),
      closedAt: -Infinity,
    };
    this.#byOrigin.set(origin, connections);
    return connections;
  }

  /** The client makes only URLs that are in their normal form, so the path is sent as it is. */
  #send(url: string, { method, headers, body, cancellation }: HttpRequest, address: string | undefined) {
    return new Promise<Answer>((resolve, reject) => {
      const origin = originOf(url);
      const { agent, protocol, host, hostname, port } = this.#connectionsTo(origin);
      // The same form as an error of `fetch`.
      const fail = (cause: unknown) => reject(new TypeError('the request failed', { cause }));
      // Libraries such as global-agent replace `http.request`, to send every request to a proxy.
      const request = new http.ClientRequest({
        agent,
        protocol,
        hostname: address ?? hostname,
        port,
        method,
        path: url.slice(origin.length),
        // The agent takes the name for TLS from `host`.
        headers: Object.assign({}, headers, { host, 'user-agent': 'atoll-client-javascript' }),
      });
      let isComplete = false;
      request.on('error', fail);
      // After an earlier write, a failed handshake would be reported as a failed write, whose outcome is unknown.
      request.on('socket', (socket) => whenConnected(socket, protocol, () => request.end(body ?? undefined)));
      request.on('response', (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk) => chunks.push(chunk));
        response.on('error', fail);
        response.on('close', () => isComplete || fail(new Error('the connection closed during the response')));
        response.on('end', () => {
          isComplete = true;
          resolve({ status: response.statusCode ?? 0, headers: headersOf(response), body: joined(chunks) });
        });
      });
      cancellation.whenCancelled(() => {
        // The connection may already serve another request.
        if (isComplete) return;
        const error = new Error('the request was cancelled');
        request.destroy(error);
        fail(error);
      });
    });
  }
}

function whenConnected(socket: Socket, protocol: string, write: () => void): void {
  if (!socket.connecting) {
    write();
    return;
  }
  const timer = startTimer(() => {
    const error = new Error(`no connection within ${CONNECT_TIMEOUT_MS} ms`);
    socket.destroy(Object.assign(error, { code: 'CONNECT_TIMEOUT' }));
  }, CONNECT_TIMEOUT_MS);
  socket.once('close', () => stopTimer(timer));
  socket.once(protocol === 'https:' ? 'secureConnect' : 'connect', () => {
    stopTimer(timer);
    write();
  });
}

function headersOf({ headers }: http.IncomingMessage): AnswerHeaders {
  const all = new Map<string, string>();
  for (const name in headers) all.set(name, String(headers[name]));
  return all;
}

/** A small result of `Buffer.concat` would share its memory with others. */
function joined(chunks: Buffer[]): Bytes {
  const bytes = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, offset);
    offset += chunk.length;
  }
  return bytes;
}
