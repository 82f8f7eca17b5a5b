// Which way requests take, and which connections a failure closes.

import './clock.js';
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { rootCertificates } from 'node:tls';
import { gzipSync } from 'node:zlib';
import { Client } from 'atoll-client';
import { getGlobalDispatcher, ProxyAgent, setGlobalDispatcher } from 'undici';
import { listen } from './balancer.js';
import { eventually, PATIENT_MS, times } from './cluster.js';
import { Servers } from './scripted.js';

const bucketAt = (url, options) => new Client({ endpoints: [url], timeoutMs: PATIENT_MS, ...options }).bucket('b');
const answer = (response) => response.writeHead(200, { 'x-atoll-context': 'c1' }).end('v');

const urlOf = async (t, server) => `http://127.0.0.1:${await listen(t, server)}`;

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
  setGlobalDispatcher(new ProxyAgent({ uri: await urlOf(t, server), proxyTunnel: true }));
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
  return { url: await urlOf(t, server), take, warm };
}

test("calls bypass the application's proxy, unless the client asks for it", async (t) => {
  const targets = await useProxy(t);
  const { url } = await new Servers(t).start(['value']);
  for (const bypassProxy of [undefined, true])
    assert.equal((await bucketAt(url, { bypassProxy }).get('k')).text(), 'v');
  assert.deepEqual(targets, []);
  assert.equal((await bucketAt(url, { bypassProxy: false }).get('k')).text(), 'v');
  assert.deepEqual(targets, [url]);
  assert.throws(() => bucketAt(url, { bypassProxy: 'false' }), { code: 'invalid_argument' });
});

test('the error of a blocked route names the option for a proxy', async (t) => {
  const servers = new Servers(t);
  const refusing = await servers.start('refuse');
  const silent = await servers.start(['hang']);
  const message = /set bypassProxy: false$/;
  await assert.rejects(bucketAt(refusing.url).get('k'), { code: 'unreachable', message });
  await assert.rejects(bucketAt(silent.url).get('k', { timeoutMs: 200 }), { code: 'timeout', message });

  const hasNoHint = (error) => !error.message.includes('bypassProxy');
  await assert.rejects(bucketAt(refusing.url, { bypassProxy: false }).get('k'), hasNoHint);
  const reached = bucketAt((await servers.start(['value', 'hang'])).url);
  await reached.get('k');
  await assert.rejects(reached.get('k', { timeoutMs: 200 }), hasNoHint);
});

test('calls use a stub of fetch, also one that is installed later', async (t) => {
  const { url, requests } = await new Servers(t).start(['value']);
  const bucket = bucketAt(url);
  assert.equal((await bucket.get('k')).text(), 'v');
  t.mock.method(globalThis, 'fetch', async () => new Response('stub', { headers: { 'x-atoll-context': 'c1' } }));
  const others = [true, false].map((bypassProxy) => bucketAt(url, { bypassProxy }));
  others.push(bucketAt(url.replace('http', 'https'), { ca: rootCertificates[0] }));
  for (const one of [bucket, ...others]) assert.equal((await one.get('k')).text(), 'stub');
  assert.equal(requests.length, 1);
});

test('a compressed response is decoded', async (t) => {
  const headers = { 'x-atoll-context': 'c1', 'content-encoding': 'gzip' };
  const server = createServer((_, response) => response.writeHead(200, headers).end(gzipSync('v')));
  const bucket = bucketAt(await urlOf(t, server));
  assert.equal((await bucket.get('k')).text(), 'v');
});

test('a failure closes the idle connections to its endpoint, and not the busy ones', async (t) => {
  const server = await manualServer(t);
  const bucket = bucketAt(server.url);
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
});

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
