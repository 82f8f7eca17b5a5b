// The connections of the global `fetch` in Node.js.
//
// They belong to the global dispatcher, which the application may have replaced, and which cannot be told to close its
// idle connections. But undici, from which `fetch` is made, publishes each socket and request on diagnostics channels.

import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import dns from 'node:dns/promises';
import type { Socket } from 'node:net';
import { monotonicMs, startBackgroundTimer } from './clock.js';
import { originOf } from './connections.js';
import { IDLE_CONNECTION_MS } from './limits.js';
import { type HttpRequest, type Network, type Send, sendWithFetch } from './network.js';

interface Dispatcher {
  dispatch(options: { origin: string; headers: object }, handler: unknown): boolean;
}

/** The fields of undici's messages that are used here. Each channel has only some. */
interface Message {
  request: { origin: unknown };
  socket: Socket;
  connectParams: { protocol: string; host: string };
}

/** The origins that have requests of the client, or sockets. */
const pools = new Map<string, Pool>();
const socketOf = new WeakMap<object, Socket>();

const LISTENERS = Object.entries({
  // After an aborted request, undici opens a connection that has no request.
  'undici:client:connected': ({ connectParams, socket }: Message) => {
    pools.get(`${connectParams.protocol}//${connectParams.host}`)?.count(socket, 0);
  },
  'undici:client:sendHeaders': ({ request, socket }: Message) => {
    const pool = pools.get(String(request.origin));
    if (!pool) return;
    socketOf.set(request, socket);
    pool.count(socket, 1);
  },
  'undici:request:trailers': noteEnd,
  'undici:request:error': noteEnd,
}) as [string, (message: unknown) => void][];

function noteEnd({ request }: Message): void {
  const socket = socketOf.get(request);
  socketOf.delete(request);
  if (socket) pools.get(String(request.origin))?.count(socket, -1);
}

/** The sockets to one origin. */
class Pool {
  /** The origins of the endpoints that lead here. They differ from this one if it is an address of their name. */
  readonly endpoints = new Set<string>();
  readonly #origin: string;
  /** The requests in flight on each socket, including those of the application. */
  readonly #requests = new Map<Socket, number>();
  #senders = 0;
  #closedAt = -Infinity;

  static of(origin: string): Pool {
    if (pools.size === 0) for (const [channel, listener] of LISTENERS) subscribe(channel, listener);
    const pool = pools.get(origin) ?? new Pool(origin);
    pools.set(origin, pool);
    return pool;
  }

  constructor(origin: string) {
    this.#origin = origin;
    this.#forgetWhenUnused();
  }

  async send(url: string, request: HttpRequest): ReturnType<Send> {
    this.endpoints.add(originOf(url));
    this.#senders++;
    try {
      return await sendWithFetch(url, request);
    } finally {
      this.#senders--;
    }
  }

  count(socket: Socket, change: number): void {
    // Undici does not publish every request of HTTP/2, and throws an uncaught error if such a socket is destroyed.
    if (socket.destroyed || Object(socket).alpnProtocol === 'h2') return;
    const before = this.#requests.get(socket);
    this.#requests.set(socket, (before ?? 0) + change);
    if (before === undefined) socket.once('close', () => this.#requests.delete(socket));
  }

  closeIdle(sentAt: number): void {
    if (sentAt < this.#closedAt) return;
    this.#closedAt = monotonicMs();
    for (const [socket, requests] of this.#requests) if (requests === 0) socket.destroy();
  }

  /** A subscription would keep this module in memory. Jest and development servers load it again and again. */
  #forgetWhenUnused(): void {
    startBackgroundTimer(() => {
      if (this.#senders > 0 || this.#requests.size > 0) {
        this.#forgetWhenUnused();
        return;
      }
      pools.delete(this.#origin);
      if (pools.size === 0) for (const [channel, listener] of LISTENERS) unsubscribe(channel, listener);
    }, IDLE_CONNECTION_MS);
  }
}

/** Undici keeps it under this name, so that all its copies share it. A sandbox such as Jest's hides it. */
function globalDispatcher(): Dispatcher | undefined {
  return Object(globalThis)[Symbol.for('undici.globalDispatcher.1')];
}

async function byAddress(origin: string): Promise<Send[]> {
  const first = globalDispatcher();
  if (!first) return [];
  const { host, hostname } = new URL(origin);
  const addresses = await dns.lookup(hostname, { all: true });
  return addresses.map(({ address, family }) => {
    const target = new URL(origin);
    target.hostname = family === 6 ? `[${address}]` : address;
    const dispatch: Dispatcher['dispatch'] = (options, handler) => {
      const headers = { ...options.headers, host };
      return (globalDispatcher() ?? first).dispatch({ ...options, origin: target.origin, headers }, handler);
    };
    return (url, request) => {
      const directed = { ...request, dispatcher: { dispatch } };
      return Pool.of(target.origin).send(url, directed);
    };
  });
}

export const fetchNetwork: Network = {
  send: (url, request) => Pool.of(originOf(url)).send(url, request),
  byAddress,
  closeIdle(origin, sentAt) {
    for (const pool of pools.values()) if (pool.endpoints.has(origin)) pool.closeIdle(sentAt);
  },
};
