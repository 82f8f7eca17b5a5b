// A load balancer in front of a router.

import { once } from 'node:events';
import http from 'node:http';
import http2 from 'node:http2';
import net from 'node:net';

const HOP_BY_HOP = /^(:|connection|keep-alive|transfer-encoding)/;
const endToEnd = (headers) => Object.fromEntries(Object.entries(headers).filter(([name]) => !HOP_BY_HOP.test(name)));

/** Listens until the test `t` ends, and returns the port. */
export async function listen(t, server) {
  const sockets = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return server.address().port;
}

/**
 * With the `key` and `cert` of `identity`, it offers HTTP/2. Its `fault` may be `502` or `'hang'`.
 * A request to `forgetUrl` makes it ignore its open connections, as after a failover.
 */
export async function startBalancer(t, endpoint, identity) {
  const balancer = { fault: undefined, ignored: 0 };
  function forward(request, response) {
    if (balancer.fault === 'hang') return balancer.ignored++;
    if (balancer.fault) return response.writeHead(balancer.fault).end();
    const upstream = http.request(endpoint + request.url, {
      method: request.method,
      headers: endToEnd(request.headers),
    });
    upstream.on('response', (answer) => answer.pipe(response.writeHead(answer.statusCode, endToEnd(answer.headers))));
    return request.pipe(upstream.on('error', () => response.destroy()));
  }
  const server = identity
    ? http2.createSecureServer({ ...identity, allowHTTP1: true }, forward)
    : http.createServer(forward);
  const port = await listen(t, server);
  const sockets = [];
  const front = net.createServer((near) => {
    const far = net.connect(port, '127.0.0.1').on('error', () => {});
    sockets.push(near, far);
    near.pipe(far).pipe(near);
  });
  const control = http.createServer((_, response) => {
    for (const socket of sockets.splice(0)) socket.unpipe().resume();
    response.end();
  });
  balancer.url = `${identity ? 'https' : 'http'}://127.0.0.1:${await listen(t, front)}`;
  balancer.forgetUrl = `http://127.0.0.1:${await listen(t, control)}`;
  return balancer;
}
