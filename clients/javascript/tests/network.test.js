// Which way requests take, and which connections a failure closes.

import './clock.js';
import assert from 'node:assert/strict';
import { hasSubscribers } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Client } from 'atoll-client';
import { getGlobalDispatcher, ProxyAgent, setGlobalDispatcher } from 'undici';
import { eventually, PATIENT_MS, times } from './cluster.js';
import { Servers } from './scripted.js';

const bucketAt = (url, options) => new Client({ endpoints: [url], timeoutMs: PATIENT_MS, ...options }).bucket('b');
const answer = (response) => response.writeHead(200, { 'x-atoll-context': 'c1' }).end('v');

async function listen(t, server) {
  const sockets = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

/** Makes a proxy the global dispatcher, and returns the targets of its tunnels. */
async function useProxy(t) {
  const targets = [];
  const server = createServer().on('connect', ({ url }, socket) => {
    targets.push(`http://${url}`);
    const upstream = connect(Number(url.split(':')[1]), '127.0.0.1').on('error', () => socket.destroy());
    socket.on('close', () => upstream.destroy()).write('HTTP/1.1 200 OK\r\n\r\n');
    socket.pipe(upstream).pipe(socket);
  });
  const former = getGlobalDispatcher();
  setGlobalDispatcher(new ProxyAgent(await listen(t, server)));
  t.after(() => setGlobalDispatcher(former));
  return targets;
}

/** A server that keeps its connections, and leaves each request to the test. */
async function manualServer(t) {
  const responses = [];
  const server = createServer({ keepAliveTimeout: 600_000 }, (_, response) => responses.push(response));
  async function take(count) {
    await eventually(() => assert.ok(responses.length >= count));
    return responses.splice(0, count);
  }
  /** Answers so many concurrent gets, and returns their connections. */
  async function warm(bucket, count) {
    const calls = times(count, () => bucket.get('k'));
    const taken = await take(count);
    const sockets = taken.map(({ socket }) => socket);
    taken.forEach(answer);
    await Promise.all(calls);
    await setImmediate();
    return sockets;
  }
  return { url: await listen(t, server), take, warm };
}

test('calls use the global dispatcher, unless the client bypasses it', async (t) => {
  const targets = await useProxy(t);
  const { url } = await new Servers(t).start(['value']);
  assert.equal((await bucketAt(url, { bypassProxy: true }).get('k')).text(), 'v');
  assert.deepEqual(targets, []);
  assert.equal((await bucketAt(url).get('k')).text(), 'v');
  assert.deepEqual(targets, [url]);
  assert.throws(() => bucketAt(url, { bypassProxy: 'false' }), { code: 'invalid_argument' });
});

test('a hedge avoids the idle tunnels of a proxy', async (t) => {
  await useProxy(t);
  const servers = new Servers(t);
  const bucket = bucketAt((await servers.start(['value'])).url);
  await servers.forgetConnections(() => bucket.get('k'), 'hang');
  await setImmediate();
  assert.equal((await bucket.get('k', { timeoutMs: 5000 })).text(), 'v');
});

test('calls use a stub of fetch, also one that is installed later', async (t) => {
  const bucket = bucketAt((await new Servers(t).start(['value'])).url);
  assert.equal((await bucket.get('k')).text(), 'v');
  t.mock.method(globalThis, 'fetch', async () => new Response('stub', { headers: { 'x-atoll-context': 'c1' } }));
  assert.equal((await bucket.get('k')).text(), 'stub');
});

for (const [name, bypassProxy] of Object.entries({ fetch: false, bypassProxy: true })) {
  test(`with ${name}, a failure closes the idle connections to its endpoint, and no others`, async (t) => {
    const server = await manualServer(t);
    const other = await manualServer(t);
    const bucket = bucketAt(server.url, { bypassProxy });
    const otherBucket = bucketAt(other.url, { bypassProxy });
    const [unrelated] = await other.warm(otherBucket, 1);
    const sockets = await server.warm(bucket, 5);
    const calls = [bucket.get('slow'), bucket.get('failing')];
    const [slow, failing] = await server.take(2);
    const busy = slow.socket;
    failing.socket.destroy();
    const [retry] = await server.take(1);
    assert.ok(!sockets.includes(retry.socket));
    await eventually(() => assert.ok(sockets.every((socket) => socket.destroyed || socket === busy)));
    assert.ok(!busy.destroyed);
    [slow, retry].forEach(answer);
    await Promise.all(calls);
    // The client closes its own connections after four seconds, which a stall can exceed.
    if (!bypassProxy) assert.ok(!unrelated.destroyed);
  });
}

test('calls that fail together close the idle connections once', async (t) => {
  const server = await manualServer(t);
  const bucket = bucketAt(server.url);
  const calls = times(2, () => bucket.get('k'));
  const [first, second] = await server.take(2);
  first.socket.destroy();
  const [retry] = await server.take(1);
  const fresh = retry.socket;
  answer(retry);
  await Promise.race(calls);
  second.socket.destroy();
  answer((await server.take(1))[0]);
  await Promise.all(calls);
  assert.ok(!fresh.destroyed);
});

test("a failure leaves the application's own request to the same origin alone", async (t) => {
  const server = await manualServer(t);
  const bucket = bucketAt(server.url);
  await server.warm(bucket, 2);
  const own = fetch(server.url);
  const [response] = await server.take(1);
  const call = bucket.get('k');
  (await server.take(1))[0].socket.destroy();
  [response, ...(await server.take(1))].forEach(answer);
  assert.equal(await (await own).text(), 'v');
  await call;
});

test('a call that times out without a hedge closes the idle connections', async (t) => {
  const server = await manualServer(t);
  const bucket = bucketAt(server.url);
  const sockets = await server.warm(bucket, 4);
  // A watch has no hedge. Its polls take at most five seconds if there is a fallback.
  const fallbackEndpoints = [(await new Servers(t).start('refuse')).url];
  const watch = bucketAt(server.url, { fallbackEndpoints, onWarning() {} }).watch('k', { context: 'c0' });
  const next = watch.next();
  await eventually(() => assert.ok(sockets.every((socket) => socket.destroyed)));
  await watch.return();
  await next;
});

test('a connection is not reused after a refusal that may have left a large body unread', async (t) => {
  const server = await manualServer(t);
  const bucket = bucketAt(server.url, { bypassProxy: true });
  for (const [status, bytes, isReused] of [
    [400, 10, true],
    [412, 10_000, true],
    [400, 10_000, false],
  ]) {
    const refused = bucket.put('k', new Uint8Array(bytes));
    const [response] = await server.take(1);
    const { socket } = response;
    response.writeHead(status).end();
    await assert.rejects(refused, { status });
    const [next] = await server.warm(bucket, 1);
    assert.equal(next === socket, isReused);
  }
});

test('no subscription outlives the connections', () =>
  eventually(() => assert.ok(!hasSubscribers('undici:client:sendHeaders'))));
