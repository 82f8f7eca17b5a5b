import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createSecureServer } from 'node:http2';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { inspect } from 'node:util';
import { Client } from 'atoll-client';
import { Agent, getGlobalDispatcher, setGlobalDispatcher } from 'undici';
import { Cluster, eventually } from './cluster.js';
import { losingProxy } from './proxy.js';
import { runExamples } from './readme.js';

const cluster = await Cluster.start({ secure: true });
after(() => cluster.stop());
const bucket = (options) => cluster.client(options).bucket('secure');

async function clientWithKey(name, ...rights) {
  const printed = await cluster.atoll('keys', 'new', name, '--file', join(cluster.data, 'keys.json'), ...rights);
  const client = cluster.client({ endpoints: [cluster.endpoints[0]], apiKey: printed.match(/atoll_\S+/)[0] });
  await eventually(() => client.bucket('secure').get('k'));
  return client;
}

test('the example of the README prints what it says', () => runExamples(cluster, { secure: true }));

test('a client with the key and the CA reads and writes', async () => {
  await bucket().put('k', 'v');
  assert.equal((await bucket().get('k')).text(), 'v');
});

test('a router of another CA gets no request', async () => {
  for (const ca of [undefined, rootCertificates[0]]) {
    await assert.rejects(bucket({ ca }).put('k', 'w'), {
      code: 'unreachable',
      outcome: 'not_applied',
      message: /certificate/,
    });
  }
  const endpoints = [cluster.endpoints[0].replace('https', 'http')];
  assert.throws(() => bucket({ endpoints }), { code: 'invalid_argument' });
  assert.throws(() => bucket({ fallbackEndpoints: endpoints }), { code: 'invalid_argument' });
});

test("a hedge leaves the HTTP/2 connection of the application's dispatcher open", async (t) => {
  const read = (name) => readFile(join(cluster.data, name));
  const closed = [];
  const identity = { key: await read('tls.key'), cert: await read('tls.crt') };
  const server = createSecureServer(identity, (request, response) => {
    if (request.headers['x-atoll-hedge']) response.writeHead(200, { 'x-atoll-context': 'c1' }).end('v');
  });
  server.on('session', (session) => session.on('close', () => closed.push(session)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `https://127.0.0.1:${server.address().port}`;
  const former = getGlobalDispatcher();
  const dispatcher = new Agent({ allowH2: true, connect: { ca: await read('ca.crt') } });
  setGlobalDispatcher(dispatcher);
  t.after(async () => {
    setGlobalDispatcher(former);
    server.close();
    await dispatcher.destroy();
  });
  const client = new Client({ endpoints: [url], timeoutMs: 20_000 });
  assert.equal((await client.bucket('b').get('k')).text(), 'v');
  assert.deepEqual(closed, []);
});

test('the key and the CA serve the fallback', async (t) => {
  const endpoints = [(await losingProxy(t, cluster.endpoints[0])).url.replace('http', 'https')];
  assert.equal((await bucket({ endpoints, fallbackEndpoints: cluster.endpoints }).get('k')).text(), 'v');
});

test('a key is needed, and never shown', async () => {
  const unauthorized = { code: 'unauthorized', retryable: false };
  await assert.rejects(bucket({ apiKey: undefined }).put('k', 'w'), unauthorized);
  await assert.rejects(bucket({ apiKey: undefined }).watch('k').next(), unauthorized);
  assert.throws(
    () => bucket({ apiKey: 'atoll_a\nb' }),
    (error) => !inspect(error).includes('atoll_a'),
  );
  assert.doesNotMatch(inspect(cluster.client(), { depth: null, showHidden: true }), /atoll_/);
});

test('a key does only what its scopes permit, and waits out its rate', async () => {
  const client = await clientWithKey('reader', '--scope', 'read', '--requests-per-s', '2');
  await assert.rejects(client.bucket('secure').put('k', 'w'), { code: 'forbidden', outcome: 'not_applied' });
  for (let n = 0; n < 4; n++) await client.bucket('secure').get('k');
  const results = await client.batch(['a', 'b', 'c', 'd'].map((key) => ({ op: 'get', bucket: 'secure', key })));
  assert.deepEqual(
    results.map((one) => one.error),
    Array(4).fill(undefined),
  );
});
