import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Cluster, collect, eventually } from './cluster.js';
import { readmeFunction } from './readme.js';

const cluster = await Cluster.start({ oneHost: true });
after(() => cluster.stop());
const client = cluster.client();

test('the session check rejects invented IDs', async () => {
  await cluster.makeSessions('sessions');
  const sessions = client.bucket('sessions');
  const currentUser = readmeFunction('currentUser', { sessions });
  for (const invented of [undefined, '', '..', 'a'.repeat(36), '/../'.repeat(9), 'a'.repeat(2000)]) {
    assert.equal(await currentUser(invented), undefined);
  }
  assert.deepEqual(await collect(sessions.list()), []);
});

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
