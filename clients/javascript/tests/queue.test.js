// Calls that wait for a connection.

import './clock.js';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { eventually, NIGHTLY_ONLY, PATIENT_MS, times } from './cluster.js';
import { Client } from './ordered.js';
import { Servers } from './scripted.js';

const CALL_SLOTS = 88;
const WAITING_MAX = 32_768;

const clientOf = (servers, options) =>
  new Client({ endpoints: servers.map(({ url }) => url), timeoutMs: PATIENT_MS, ...options });
const sent = (server, key) => server.requests.filter(({ url }) => url.includes(key)).length;
const hangsFor = (word) => (request) => (request.url.includes(word) ? 'hang' : 'value');

/** A server at which another client of this process holds all slots for calls, until `free` is called. */
async function busyServer(t) {
  const server = await new Servers(t).start(hangsFor('slow'));
  const stop = new AbortController();
  const bucket = clientOf([server]).bucket('b');
  const calls = Promise.allSettled(times(CALL_SLOTS, () => bucket.get('slow', { signal: stop.signal })));
  server.free = async () => {
    stop.abort();
    await calls;
  };
  t.after(server.free);
  await eventually(() => assert.ok(server.requests.length >= CALL_SLOTS));
  return server;
}

test('a waiting call ends at its timeout or signal, is never sent, and moves nobody to the fallback', async (t) => {
  const [server, fallback] = [await busyServer(t), await new Servers(t).start(['value'])];
  const client = clientOf([server], { fallbackEndpoints: [fallback.url] });
  const bucket = client.bucket('b');
  const stop = new AbortController();
  const aborted = bucket.put('unsent', 'v', { signal: stop.signal });
  const patient = bucket.get('patient');
  const timeout = { code: 'timeout', outcome: 'not_applied', retryable: true, message: /no connection became free/ };
  await assert.rejects(bucket.put('unsent', 'v', { timeoutMs: 1000 }), timeout);
  stop.abort(new Error('shutdown'));
  await assert.rejects(aborted, { message: 'shutdown' });
  await server.free();
  assert.equal((await patient).text(), 'v');
  assert.deepEqual([sent(server, 'unsent'), fallback.requests.length, client.isOnFallback], [0, 0, false]);
});

test('a call does not wait while another endpoint has a connection, and the busy endpoint keeps its turn', async (t) => {
  const [busy, idle] = [await busyServer(t), await new Servers(t).start(['value'])];
  const bucket = clientOf([busy, idle]).bucket('b');
  for (let n = 0; n < 2; n++) await bucket.put('early', 'v');
  assert.deepEqual(
    idle.requests.map(({ headers }) => headers['x-atoll-repeated']),
    [undefined, undefined],
  );
  await busy.free();
  await eventually(async () => {
    await bucket.get('late');
    assert.equal(sent(busy, 'late'), 1);
  });
});

test('the queue is bounded', NIGHTLY_ONLY, async (t) => {
  const bucket = clientOf([await busyServer(t)]).bucket('b');
  const stop = new AbortController();
  const waiting = Promise.allSettled(times(WAITING_MAX, () => bucket.get('k', { signal: stop.signal })));
  await assert.rejects(bucket.put('k', 'v'), { code: 'overloaded', outcome: 'not_applied', retryable: true });
  stop.abort();
  assert.ok((await waiting).every(({ reason }) => reason === stop.signal.reason));
});

test('watches and batches that wait for responses block no call', async (t) => {
  const server = await new Servers(t).start(({ url }) => (/watch|batch/.test(url) ? 'hang' : 'value'));
  const client = clientOf([server]);
  const stop = new AbortController();
  const { signal } = stop;
  const slow = Promise.allSettled([
    ...times(150, () => client.bucket('b').watch('k', { context: 'c0', signal }).next()),
    ...times(150, () => client.batch([{ op: 'get', bucket: 'b', key: 'k' }], { signal })),
  ]);
  await eventually(() => assert.ok(sent(server, 'watch') >= 150 && sent(server, 'batch') >= 24));
  assert.equal((await client.bucket('b').get('k')).text(), 'v');
  assert.ok(sent(server, 'batch') < 150);
  stop.abort();
  await slow;
});

test('a call leaves the queue of a frozen router when another has a connection', async (t) => {
  const [frozen, other] = await Promise.all([busyServer(t), busyServer(t)]);
  const read = clientOf([frozen, other], { timeoutMs: 20_000 }).bucket('b').get('moved');
  await setImmediate();
  await other.free();
  assert.deepEqual([(await read).text(), sent(frozen, 'moved')], ['v', 0]);
});

test('a hedge is sent while frozen attempts hold all connections to a load balancer', async (t) => {
  const server = await new Servers(t).start(({ headers }) => (headers['x-atoll-repeated'] ? 'stored' : 'hang'));
  const bucket = clientOf([server], { timeoutMs: 20_000 }).bucket('b');
  await Promise.all(times(CALL_SLOTS + 10, () => bucket.put('k', 'v')));
  assert.ok(server.requests.length >= 2 * (CALL_SLOTS + 10));
});
