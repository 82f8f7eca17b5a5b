import './clock.js';
import assert from 'node:assert/strict';
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { Client } from 'atoll-client';

/** Gives a name two addresses. The first one passes its requests to `onFrozen`, and the second one responds. */
async function twoRouters(t, onFrozen) {
  async function listen(address, port, handler) {
    const server = createServer(handler).listen(port, address);
    t.after(() => server.close().closeAllConnections());
    await once(server, 'listening');
    return server.address().port;
  }
  const addresses = ['127.0.0.1', '127.0.0.2'].map((address) => ({ address, family: 4 }));
  const hosts = new Set();
  const port = await listen(addresses[0].address, 0, onFrozen);
  await listen(addresses[1].address, port, (request, response) => {
    hosts.add(request.headers.host);
    response.writeHead(200, { 'x-atoll-context': 'c1' }).end('v');
  });
  t.mock.method(dns, 'lookup', (_name, _options, done) => setImmediate(done, null, addresses));
  t.mock.method(dns.promises, 'lookup', async () => addresses);
  return { host: `routers.test:${port}`, hosts };
}

test('a hedge avoids the frozen address of a name, and so do later calls', async (t) => {
  let unanswered = 0;
  const { host, hosts } = await twoRouters(t, () => unanswered++);

  const bucket = new Client({ endpoints: [`http://${host}`], timeoutMs: 10_000 }).bucket('b');
  for (let call = 0; call < 10; call++) await bucket.get('k');
  assert.ok(unanswered < 8);
  assert.deepEqual([...hosts], [host]);
});

for (const readings of [0, 1, 2, 3, 4]) {
  test(`a hedge avoids it if its delay ends after ${readings} readings of the clock`, async (t) => {
    const timeoutMs = 200;
    let readingsLeft = Infinity;
    const { host } = await twoRouters(t, (request, response) => {
      // This ends the call with an error. It would never time out, because the clock stops again.
      if (request.headers['x-atoll-hedge']) response.writeHead(400).end();
      readingsLeft = Math.min(readingsLeft, readings);
    });
    const start = Math.ceil(performance.now());
    t.mock.method(Performance.prototype, 'now', () => (readingsLeft-- > 0 ? start : start + timeoutMs / 2));

    await assert.doesNotReject(new Client({ endpoints: [`http://${host}`], timeoutMs }).bucket('b').get('k'));
  });
}
