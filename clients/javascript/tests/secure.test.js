import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { inspect } from 'node:util';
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

test('a certificate of another CA is reported whatever other endpoints do', async (t) => {
  const listen = async (onConnection) => {
    const server = createServer((socket) => onConnection(socket.on('error', () => {}).resume()));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    return `https://127.0.0.1:${server.address().port}`;
  };
  const broken = await listen((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
  const frozen = await listen((socket) => t.after(() => socket.destroy()));
  const [router] = cluster.endpoints;
  for (const [code, options] of [
    // The last of the three attempts is at the broken endpoint.
    ['unreachable', { endpoints: [broken, router] }],
    ['timeout', { endpoints: [router, frozen], timeoutMs: 1000 }],
  ]) {
    const get = () => bucket({ ...options, ca: rootCertificates[0] }).get('k');
    // A stalled router shows no certificate in time.
    await eventually(() => assert.rejects(get(), { code, message: /certificate/ }));
  }
});

test('a large write that is refused early is known as not applied', async () => {
  const client = await clientWithKey('viewer', '--scope', 'read');
  for (const bytes of [20_000, 200_000, 1_000_000]) {
    for (let n = 0; n < 10; n++) {
      const put = client.bucket('secure').put('k', new Uint8Array(bytes));
      await assert.rejects(put, { code: 'forbidden', outcome: 'not_applied' });
    }
  }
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
  assert.equal(results.length, 4);
});
