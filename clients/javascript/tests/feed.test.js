import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Cluster, collect, eventually, texts } from './cluster.js';

const cluster = await Cluster.start({ oneHost: true });
after(() => cluster.stop());
const client = cluster.client();

/** Takes pages until their changes are exactly those wanted. Returns the cursor. */
async function follow(pages, wanted) {
  const seen = {};
  for (let polls = 0; polls < 120; polls++) {
    const page = (await pages.next()).value;
    for (const change of page.changes) seen[change.key] = change.expired ? 'expired' : texts(change);
    if (!page.more && isDeepStrictEqual(seen, wanted)) return page.cursor;
  }
  assert.fail(JSON.stringify(seen));
}

test('a listing has values, and goes in reverse', async () => {
  const bucket = client.bucket('orders');
  for (const key of ['a 1', 'a 2', 'b']) await bucket.put(key, key.toUpperCase());
  assert.deepEqual(await collect(bucket.list({ reverse: true, pageSize: 2 })), ['b', 'a 2', 'a 1']);
  await assert.rejects(bucket.listValues('a').next(), { code: 'invalid_argument' });
  const entries = await collect(bucket.listValues({ prefix: 'a', reverse: true, pageSize: 1 }));
  assert.equal(entries.map((entry) => `${entry.key}=${entry.text()}`).join(), 'a 2=A 2,a 1=A 1');
});

test('a feed continues from its cursor', async () => {
  const bucket = client.bucket('followed');
  await assert.rejects(bucket.feed().next(), { code: 'feed_disabled' });
  for (const key of ['a b', 'gone', 'same']) await bucket.put(key, '1');
  await cluster.enableFeed('followed');
  const cursor = await follow(bucket.feed({ cursor: null, pageSize: 1 }), { 'a b': ['1'], gone: ['1'], same: ['1'] });
  await bucket.put('a b', '2');
  await bucket.delete('gone');
  await bucket.put('short', '', { ttlSeconds: 1 });
  await follow(bucket.feed({ cursor: `${cursor}\n` }), { 'a b': ['1', '2'], gone: [], short: 'expired' });
  await assert.rejects(bucket.feed({ cursor, shard: '1/2' }).next(), { code: 'bad_parameter' });
  await cluster.enableFeed('followed', 700);
  await assert.rejects(bucket.feed({ cursor }).next(), { code: 'cursor_expired' });
});

test('a feed outlasts an outage, but reports endpoints that it has never reached', async () => {
  const bucket = client.bucket('restarted');
  await cluster.enableFeed('restarted');
  const pages = bucket.feed();
  await follow(pages, {});
  await cluster.dev('stop', 1, '--kill');
  const followed = follow(pages, { later: ['1'] });
  await assert.rejects(bucket.feed().next(), { code: 'unreachable' });
  await sleep(2_000);
  await cluster.dev('start', 1);
  await eventually(() => bucket.put('later', '1'));
  await followed;
});
