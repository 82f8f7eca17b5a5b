// Failures on a real cluster: a repeated write is applied once. retries.test.js has the rules of retries.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Cluster, collect, eventually, texts } from './cluster.js';
import { losingProxy } from './proxy.js';

const cluster = await Cluster.start({ oneHost: false });
after(() => cluster.stop());
const [first, second, third] = cluster.endpoints;
const via = (...endpoints) => cluster.client({ endpoints }).bucket('failover');
const direct = via(third);

/** A proxy that loses an answer once the value is replaced. A second application would bring the old value back. */
function overtakingProxy(t, key) {
  return losingProxy(t, first, async (socket) => {
    await direct.update(key, () => 'newer');
    socket.destroy();
  });
}

test('a write whose answer is lost is applied once', async (t) => {
  const proxy = await overtakingProxy(t, 'lost');
  await via(proxy.url, second).put('lost', 'older');
  await eventually(async () => assert.deepEqual([proxy.lost, texts(await direct.get('lost'))], [1, ['newer']]));
});

test('a batch whose answer is lost is applied once', async (t) => {
  const proxy = await overtakingProxy(t, 'batch');
  const client = cluster.client({ endpoints: [proxy.url, second] });
  const [put] = await client.batch([{ op: 'put', bucket: 'failover', key: 'batch', value: 'older' }]);
  assert.deepEqual([put.ok, proxy.lost, texts(await direct.get('batch'))], [true, 1, ['newer']]);
});

test('a line in doubt is repeated, and counts once', async (t) => {
  // The first router applies the change, but the client is told that it may have.
  const line = JSON.stringify({ status: 504, code: 'deadline_exceeded', outcome: 'unknown', retryable: true });
  const answer = `HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n${line}\n`;
  const proxy = await losingProxy(t, first, (socket) => socket.end(answer));
  const client = cluster.client({ endpoints: [proxy.url, second] });
  const [{ ok }] = await client.batch([
    { op: 'change', bucket: 'failover', key: 'repeated', change: { increment: 1 } },
  ]);
  assert.deepEqual([ok, proxy.lost, (await direct.get('repeated')).json()], [true, 1, 1]);
});

test('if all answers are lost, the error names the write for a repetition', async (t) => {
  const proxy = await losingProxy(t, first);
  const error = await via(proxy.url)
    .put('named', 'older')
    .catch((thrown) => thrown);
  assert.deepEqual([error.code, error.outcome, error.retryable], ['unreachable', 'unknown', true]);
  await direct.update('named', () => 'newer');
  await direct.put('named', 'older', { idempotencyKey: error.idempotencyKey });
  assert.deepEqual(texts(await direct.get('named')), ['newer']);
});

test('calls and watches go on while a host is stopped', async () => {
  const { context } = await direct.put('watched', 'before', { w: 'all' });
  const next = via(first, second).watch('watched', { context }).next();
  await cluster.dev('stop', 1);
  await via(first, second).put('watched', 'after', { context });
  assert.equal((await next).value.text(), 'after');
  assert.equal((await via(first, second).get('watched')).text(), 'after');
  assert.deepEqual(await collect(via(first, second).list({ prefix: 'watch' })), ['watched']);
  await assert.rejects(via(first).put('k', 'v'), { code: 'unreachable', outcome: 'not_applied', retryable: true });
});

// Host 1 is still stopped.
test('without a quorum, writes and lines of a batch are refused', async () => {
  await cluster.dev('stop', 2);
  await assert.rejects(via(first, second, third).put('alone', 'v'), { code: 'quorum_unavailable', retryable: true });
  const batch = cluster.client().batch([
    { op: 'put', bucket: 'failover', key: 'line', value: 'v' },
    { op: 'get', bucket: 'failover', key: 'missing' },
  ]);
  const [put, get] = (await batch.catch((error) => error)).results;
  assert.deepEqual([put.ok, put.error.code], [false, 'quorum_unavailable']);
  assert.deepEqual([get.ok, get.error.outcome, get.error.retryable], [false, 'not_applied', true]);
  await assert.rejects(collect(direct.list()), { httpStatus: 503 });
  await direct.put('one', 'v', { w: 1 });
});
