import './clock.js';
import assert from 'node:assert/strict';
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { Client } from 'atoll-client';

test('a hedge avoids the frozen address of a name, and so do later calls', async (t) => {
  async function listen(address, port, handler) {
    const server = createServer(handler).listen(port, address);
    t.after(() => server.close().closeAllConnections());
    await once(server, 'listening');
    return server.address().port;
  }
  const addresses = ['127.0.0.1', '127.0.0.2'].map((address) => ({ address, family: 4 }));
  const hosts = new Set();
  let unanswered = 0;
  const port = await listen(addresses[0].address, 0, () => unanswered++);
  await listen(addresses[1].address, port, (request, response) => {
    hosts.add(request.headers.host);
    response.writeHead(200, { 'x-atoll-context': 'c1' }).end('v');
  });
  t.mock.method(dns, 'lookup', (_name, _options, done) => setImmediate(done, null, addresses));
  t.mock.method(dns.promises, 'lookup', async () => addresses);

  const bucket = new Client({ endpoints: [`http://routers.test:${port}`], timeoutMs: 10_000 }).bucket('b');
  for (let call = 0; call < 10; call++) await bucket.get('k');
  assert.ok(unanswered < 8);
  assert.deepEqual([...hosts], [`routers.test:${port}`]);
});
