// The fallback to a second region. The bucket `where` is region-local, so what a client reads shows where it is.

import './clock.js';
import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { Cluster, collect, eventually, PATIENT_MS, run } from './cluster.js';
import { losingProxy } from './proxy.js';
import { Servers } from './scripted.js';

const cluster = await Cluster.start({ twoRegions: true });
after(() => cluster.stop());
for (const url of cluster.endpoints)
  await cluster.atoll('bucket', 'set', 'where', '--regions', 'none', '--endpoint', url);
const [here, there] = cluster.viaEachHost('where');
await here.put('k', 'first');
await there.put('k', 'second');

const where = async (client, options) => (await client.bucket('where').get('k', options)).text();
const pass = (_socket, letPass) => letPass();
const lose = (socket) => socket.destroy();
const silence = () => {};
const badGateway = (socket) => socket.end('HTTP/1.1 502 X\r\nconnection: close\r\n\r\n');

/** The way to the router of a region. `become` changes what happens to its answers. */
async function way(t, region, onAnswer = pass) {
  let current = onAnswer;
  const proxy = await losingProxy(t, cluster.endpoints[region], (...all) => current(...all));
  proxy.become = (next) => {
    current = next;
    proxy.cut();
  };
  return proxy;
}

const via = (firsts, second) =>
  cluster.client({ endpoints: firsts.map(({ url }) => url), fallbackEndpoints: [second.url] });

// These tests mostly wait.
describe('while the first region is gone', { concurrency: true }, () => {
  test('all calls go to the fallback, and come back', async (t) => {
    const [first, second] = [await way(t, 0, badGateway), await way(t, 1)];
    const client = via([first], second);
    const began = performance.now();
    assert.deepEqual([client.isOnFallback, await where(client), client.isOnFallback], [false, 'second', true]);
    assert.ok(performance.now() - began >= 500);

    const bucket = client.bucket('moved');
    await bucket.put('a', '1');
    await bucket.update('a', ([version]) => `${version.text()}2`);
    await bucket.change('b', { increment: 1 });
    assert.ok(await bucket.touch('b', { ttlSeconds: 3600 }));
    await bucket.delete('b');
    const [read] = await client.batch([{ op: 'get', bucket: 'moved', key: 'a' }]);
    assert.deepEqual([await collect(bucket.list()), read.result.text()], [['a'], '12']);
    assert.doesNotMatch(first.sent, /moved/);

    first.become(pass);
    await eventually(() => assert.ok(!client.isOnFallback));
    await eventually(async () => assert.equal(await where(client), 'first'));
  });

  test('a write in doubt is repeated under its name', async (t) => {
    const [first, second] = [await way(t, 0, lose), await way(t, 1)];
    assert.equal((await via([first], second).bucket('doubt').changeAndGet('k', { increment: 1 })).json(), 1);
    assert.equal(new Set(`${first.sent}${second.sent}`.match(/idempotency-key: \S+/g)).size, 1);
    assert.match(second.sent, /x-atoll-repeated: true/);
  });

  test('without the fallback, the first region is found again', async (t) => {
    const first = await way(t, 0, lose);
    const lost = via([first], await way(t, 1, lose));
    await assert.rejects(where(lost), { code: 'unreachable', outcome: 'not_applied' });
    first.become(pass);
    assert.equal(await where(lost), 'first');
  });

  for (const count of [1, 3]) {
    test(`the first call passes ${count} silent endpoints in the default time`, async (t) => {
      const firsts = await Promise.all(Array.from({ length: count }, () => way(t, 0, silence)));
      // A real router may need more than the time that is left.
      const second = await new Servers(t).start(['value']);
      assert.equal(await where(via(firsts, second), { timeoutMs: 2000 }), 'v');
    });
  }

  test('a quiet watch moves nobody', async (t) => {
    const [first, second] = [await way(t, 0), await way(t, 1)];
    const { context } = await here.update('quiet', () => 'old');
    const next = via([first], second).bucket('where').watch('quiet', { context }).next();
    await eventually(() => assert.match(first.sent, /watch=.*watch=/s));
    await here.put('quiet', 'new', { context });
    await next;
    assert.equal(second.sent, '');
  });

  test('a watch follows the client', async (t) => {
    const [first, second] = [await way(t, 0), await way(t, 1)];
    const { context } = await here.put('watched', 'old');
    await there.put('watched', 'second');
    const states = via([first], second).bucket('where').watch('watched', { context, signal: t.signal });
    let next = states.next();
    await eventually(() => assert.match(first.sent, /watch=/));
    first.become(lose);
    assert.equal((await next).value.text(), 'second');

    second.sent = '';
    next = states.next();
    await eventually(() => assert.match(second.sent, /watch=/));
    await here.put('watched', 'first', { context });
    first.become(pass);
    assert.equal((await next).value.text(), 'first');
  });

  test('a process ends by itself', async (t) => {
    const endpoints = [(await way(t, 0, lose)).url];
    const options = { endpoints, fallbackEndpoints: [cluster.endpoints[1]], timeoutMs: PATIENT_MS };
    const program = `
      import { Client } from 'atoll-client';
      globalThis.client = new Client(${JSON.stringify(options)});
      console.log((await client.bucket('where').get('k')).text());`;
    const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], { timeout: PATIENT_MS });
    assert.equal(stdout, 'second\n');
  });
});

test('failures with an answer between them move nobody', async (t) => {
  const [first, second] = [await way(t, 0), await way(t, 1)];
  const client = via([first], second);
  for (let round = 0; round < 3; round++) {
    // Without a fallback a call would give up after these.
    let losses = 3;
    first.become((...all) => (losses-- > 0 ? lose : pass)(...all));
    assert.equal(await where(client), 'first');
  }
});

test('a fallback is checked like the endpoints, and an empty one is none', async (t) => {
  const [url, other] = cluster.endpoints;
  for (const fallbackEndpoints of [other, '', [new URL(other).host], [other, `${url}/`]]) {
    const refused = { code: 'invalid_argument', message: /fallbackEndpoints/ };
    assert.throws(() => cluster.client({ endpoints: [url], fallbackEndpoints }), refused);
  }
  const first = await way(t, 0, lose);
  await assert.rejects(where(cluster.client({ endpoints: [first.url], fallbackEndpoints: [] })));
  assert.equal(first.lost, 3);
});

test('a region without storage is left until it has caught up', async (t) => {
  const first = await way(t, 0);
  const client = via([first], await way(t, 1));
  await cluster.atoll('dev', 'cut');
  await cluster.dev('stop', 1, '--kill', '--service', 'storage-node');
  assert.equal(await where(client), 'second');
  await client.bucket('outage').put('k', 'v');

  await cluster.dev('start', 1, '--service', 'storage-node');
  await eventually(() => here.get('k'));
  first.sent = '';
  assert.equal(await where(via([await way(t, 0)], await way(t, 1, lose))), 'first');
  await eventually(() => assert.ok(!client.isOnFallback || /GET.*GET.*GET/s.test(first.sent)));
  assert.equal(await where(client), 'second');

  await cluster.atoll('dev', 'heal');
  await eventually(async () => assert.equal(await where(client), 'first'));
  assert.equal((await client.bucket('outage').get('k')).text(), 'v');
});

test('a call that waits for frozen storage fails over', async (t) => {
  const client = via([await way(t, 0)], await way(t, 1));
  await cluster.dev('pause', 1, '--service', 'storage-node');
  t.after(() => cluster.dev('resume', 1, '--service', 'storage-node'));
  assert.equal(await where(client, { timeoutMs: 20_000 }), 'second');
});
