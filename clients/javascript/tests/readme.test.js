import assert from 'node:assert/strict';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { after, test } from 'node:test';
import express from 'express';
import fastify from 'fastify';
import { Cluster, eventually } from './cluster.js';
import { readmeFunction, runBlock } from './readme.js';

const cluster = await Cluster.start({ oneHost: true });
after(() => cluster.stop());
const client = cluster.client();
const quiet = { log() {} };

// tests/examples has the stories of the quick start and of the other session functions.
test('a saved theme neither creates a session nor undoes a logout', async (t) => {
  await cluster.makeSessions('sessions');
  const scope = { client, createHash, randomUUID, console: quiet };
  const page = await runBlock('function logIn', scope, '{ sessions, keyOf, logIn, currentUser, setTheme, logOut }');
  for (const invented of [undefined, null, ['a'], {}, '', '..']) {
    assert.equal(await page.currentUser(invented), undefined);
    await page.setTheme(invented, 'dark');
    await page.logOut(invented);
  }
  assert.equal((await page.sessions.get(page.keyOf('..'))).context, '');

  const id = await page.logIn('bob');
  await page.setTheme(id, 'dark');
  assert.deepEqual((await page.sessions.get(page.keyOf(id))).json(), { user: 'bob', theme: 'dark' });
  const put = page.sessions.put.bind(page.sessions);
  t.mock.method(page.sessions, 'put', (...args) => page.logOut(id).then(() => put(...args)));
  await assert.rejects(page.setTheme(id, 'light'), { code: 'key_deleted' });
  await page.setTheme(id, 'light');
  assert.equal(await page.currentUser(id), undefined);
});

test('the merge keeps the cities of all siblings, also when it runs again', async () => {
  const visits = client.bucket('visits');
  await visits.put('alice', { json: ['Lima', 'Rome'] });
  await visits.put('alice', { json: ['Rome', 'Kyiv'] });
  for (let n = 0; n < 2; n++) await runBlock('visits.update', { client, console: quiet });
  assert.deepEqual((await visits.get('alice')).json().sort(), ['Kyiv', 'Lima', 'Oslo', 'Rome']);
});

test('the write with a context replaces siblings, and has its own TTL', async (t) => {
  const notes = client.bucket('notes');
  await notes.put('today', 'fog', { ttlSeconds: 7200 });
  const { expiresAt } = await notes.get('today');
  const stored = [];
  t.mock.method(notes, 'delete', async (key) => stored.push(await notes.get(key)));
  await runBlock("notes.put('today'", { client: { bucket: () => notes }, console: quiet });
  assert.equal(stored[0].text(), 'sun');
  assert.ok(stored[0].expiresAt < expiresAt);
});

/** Each serves `route` until the test ends, and returns its URL. */
const FRAMEWORKS = {
  async Express(t, route) {
    // In this environment, Express logs nothing.
    const server = express().set('env', 'test').get('/', route).listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.after(() => server.close());
    return `http://127.0.0.1:${server.address().port}`;
  },
  async Fastify(t, route) {
    const app = fastify();
    t.after(() => app.close());
    return app.get('/', route).listen({ port: 0, host: '127.0.0.1' });
  },
};

for (const [name, serve] of Object.entries(FRAMEWORKS)) {
  test(`the status of Atoll does not reach the visitors of ${name}`, async (t) => {
    const route = () => client.bucket('pages').put('missing', '', { ifMatch: '*' });
    await assert.rejects(route, { httpStatus: 412 });
    const response = await fetch(await serve(t, route));
    await response.text();
    assert.equal(response.status, 500);
  });
}

test('the feed loop applies deletes, and survives an expired cursor', async () => {
  const follow = readmeFunction('follow');
  const bucket = client.bucket('products');
  const copy = { values: new Map() };
  async function hasKeys(...keys) {
    await follow(bucket, copy, { once: true });
    assert.deepEqual(new Set(copy.values.keys()), new Set(keys));
  }
  await assert.rejects(hasKeys(), { code: 'feed_disabled' });
  await cluster.enableFeed('products');
  for (const key of ['kept', 'deleted']) await bucket.put(key, '1');
  await eventually(() => hasKeys('kept', 'deleted'));
  await bucket.delete('deleted');
  await eventually(() => hasKeys('kept'));
  copy.values.set('stale', []);
  await cluster.enableFeed('products', 700);
  await hasKeys('kept');
  await assert.rejects(follow(bucket, copy, { signal: AbortSignal.timeout(100) }), { name: 'TimeoutError' });
});
