// Endpoints that follow the scripts of retry-cases.json. That file describes their steps.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { sleep } from './clock.js';

export const { steps, cases } = JSON.parse(readFileSync(new URL('retry-cases.json', import.meta.url), 'utf8'));

const FORGOTTEN = 8;

/** The servers of one test. They end with the test `t`. */
export class Servers {
  /** The requests of all servers, in the order of their arrival. */
  requests = [];
  isLater = false;
  #waiting = [];
  /** The connections that a load balancer has forgotten, with the fault of each. */
  #forgotten = new Map();
  /** Takes the requests that open those connections. */
  #hold;
  #t;

  constructor(t) {
    this.#t = t;
  }

  /** Starts an endpoint. `script` may also be a function from a request to its step. */
  async start(script) {
    if (script === 'refuse') return { url: `http://127.0.0.1:${await this.#closedPort()}`, requests: [] };
    if (script === 'not_tls') {
      const server = createTcpServer((socket) => socket.resume().end('HTTP/1.1 400 Bad Request\r\n\r\n'));
      return { url: `https://127.0.0.1:${await this.#listen(server)}`, requests: [] };
    }
    const requests = [];
    const server = createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
      const fault = this.#forgotten.get(request.socket);
      if (fault === 'reset') request.socket.resetAndDestroy();
      else if (fault === 'hang') request.resume();
      else if (this.#hold) this.#hold(response);
      else this.#serve(request, script, requests).catch(() => {});
    });
    return { url: `http://127.0.0.1:${await this.#listen(server)}`, requests };
  }

  /** Leaves the client of `get` with idle connections, on which a further request meets `fault`. */
  async forgetConnections(get, fault) {
    const held = [];
    this.#hold = (response) => {
      if (held.push(response) < FORGOTTEN) return;
      this.#hold = undefined;
      for (const one of held) {
        this.#forgotten.set(one.socket, fault);
        one.writeHead(steps.value.status, steps.value.headers).end(steps.value.body);
      }
    };
    await Promise.all(Array.from({ length: FORGOTTEN }, get));
  }

  /** Resolves when the servers have received `count` requests. */
  received(count) {
    return this.requests.length >= count ? undefined : new Promise((wake) => this.#waiting.push({ count, wake }));
  }

  async #listen(server) {
    const sockets = [];
    server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    this.#t.after(() => {
      for (const socket of sockets) socket.destroy();
      server.close();
    });
    return server.address().port;
  }

  /** Node.js binds a port without listening only for an outgoing connection. */
  async #closedPort() {
    const socket = connect({
      host: '127.0.0.1',
      port: await this.#listen(createTcpServer()),
      localAddress: '127.0.0.1',
    });
    await once(socket, 'connect');
    return socket.on('error', () => {}).localPort;
  }

  async #serve(incoming, script, requests) {
    const request = { url: incoming.url, headers: incoming.headers, at: performance.now() };
    const isProbe = ['/v1/ping', '/v1/cluster/health'].includes(request.url);
    // After a 421, `fetch` itself sends the request once more, as its standard requires. Both are one attempt.
    const last = requests.at(-1);
    if (!isProbe && last?.misdirected) {
      incoming.resume().socket.end(responseOf(last.misdirected));
      last.misdirected = undefined;
      return;
    }
    const index = isProbe ? -1 : Math.min(requests.length, script.length - 1);
    const chosen = typeof script === 'function' ? script(request) : script.at(index);
    let step = steps[chosen] ?? chosen;
    if (this.isLater && step.later) step = steps[step.later];
    if (step.refuses?.includes(request.headers['x-atoll-require-serving'])) step = { ...steps.not_serving, down: true };
    if (step.status === 421 && 'sec-fetch-mode' in request.headers) request.misdirected = step;
    if (!isProbe) {
      requests.push(request);
      this.requests.push(request);
      for (const { count, wake } of this.#waiting) if (count === this.requests.length) wake();
    } else if (!step.down) step = { status: 200, body: JSON.stringify(step.health) };
    const { socket } = incoming;
    if (step.early) incoming.resume();
    else request.body = String(await buffer(incoming));
    await this.received(step.after_requests ?? 0);
    if (step.delay_ms) await sleep(step.delay_ms);
    if (step.fault === 'reset') socket.destroy();
    else if (step.fault !== 'hang') socket.end(responseOf(step));
  }
}

function responseOf({ status, headers, body = '', lines, problem, fault }) {
  const text = problem ? JSON.stringify(problem) : (lines?.map((line) => `${JSON.stringify(line)}\n`).join('') ?? body);
  const fields = {
    ...headers,
    ...(problem && { 'content-type': 'application/problem+json' }),
    'content-length': Buffer.byteLength(text) + (fault === 'truncate' ? 10 : 0),
    connection: 'close',
  };
  const head = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} Scripted\r\n${head.join('')}\r\n${text}`;
}
