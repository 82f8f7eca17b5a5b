// A TCP proxy in front of a router. It passes requests on, and keeps their answers back.

import { once } from 'node:events';
import { connect, createServer } from 'node:net';

/**
 * `onAnswer` gets the client's socket when the router begins to answer. The default cuts the connection.
 * Its second argument is a function that lets the connection pass instead.
 * `sent` has all that clients sent, and `cut` ends all connections. The proxy ends with the test `t`.
 */
export async function losingProxy(t, endpoint, onAnswer = (socket) => socket.destroy()) {
  const proxy = { lost: 0, sent: '' };
  const sockets = [];
  const server = createServer((client) => {
    const router = connect(Number(new URL(endpoint).port), '127.0.0.1');
    for (const socket of [client, router]) sockets.push(socket.on('error', () => {}));
    client.on('data', (chunk) => {
      proxy.sent += chunk;
    });
    client.pipe(router).once('data', (chunk) => {
      proxy.lost++;
      onAnswer(client, () => {
        client.write(chunk);
        router.pipe(client);
      });
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  proxy.cut = () => {
    for (const socket of sockets) socket.destroy();
  };
  t.after(() => {
    proxy.cut();
    server.close();
  });
  proxy.url = `http://127.0.0.1:${server.address().port}`;
  return proxy;
}
