// A read as the context or the condition of a write.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Cluster, collect, texts } from './cluster.js';

const cluster = await Cluster.start({ oneHost: true });
after(() => cluster.stop());
const client = cluster.client();
const bucket = client.bucket('conditions');
await cluster.makeLww('lww');
const lww = client.bucket('lww');

const REFUSED = { code: 'invalid_argument', outcome: 'not_applied' };
const FAILED = { code: 'precondition_failed' };
const NESTED = { update: { a: { update: { tags: { add: ['x'] } } } } };
const REMOVALS = [{ drop: ['a'] }, { update: { a: { update: { tags: { remove: ['x'] } } } } }];

async function inBatch(target, key, operation) {
  const [{ result }] = await client.batch([{ bucket: target.name, key, ...operation }]);
  return result;
}

async function readDeleted(target, key) {
  await target.change(key, NESTED);
  await target.delete(key);
  return target.get(key);
}

test('every kind of read has the etag', async () => {
  assert.equal((await bucket.get('etag')).etag, '');
  const { etag } = await bucket.put('etag', 'a');
  assert.ok(etag);
  const reads = [
    await bucket.get('etag'),
    await inBatch(bucket, 'etag', { op: 'get' }),
    ...(await collect(bucket.listValues({ prefix: 'etag' }))),
    (await bucket.watch('etag').next()).value,
  ];
  for (const read of reads) assert.equal(read.etag, etag);
});

test('a read is the context and the condition of a write, also after a copy', async () => {
  await bucket.put('read', 'a');
  const read = await bucket.get('read');
  await bucket.put('read', 'b', { context: structuredClone(read), ifMatch: structuredClone(read) });
  await assert.rejects(bucket.put('read', 'c', { ifMatch: read }), FAILED);
  await assert.rejects(bucket.delete('read', { ifMatch: read }), FAILED);
  await assert.rejects(
    bucket.update('read', () => 'c', Object.create({ ifMatch: read })),
    FAILED,
  );
  assert.deepEqual(texts((await bucket.watch('read', { context: read }).next()).value), ['b']);
  await inBatch(bucket, 'read', { op: 'put', value: 'c', context: await bucket.get('read') });
  await inBatch(bucket, 'read', { op: 'delete', context: read });
  await bucket.delete('read', { context: read });
  assert.deepEqual(texts(await bucket.get('read')), ['c']);
});

test('a touch takes a read only as ifMatch, because a context would not protect a newer value', async () => {
  await lww.put('touch', 'a');
  const read = await lww.get('touch');
  await lww.put('touch', 'newer');
  const options = { context: read, ttlSeconds: 600 };
  const refused = { ...REFUSED, message: /ifMatch/ };
  await assert.rejects(lww.touch('touch', options), refused);
  await assert.rejects(lww.touchAndGet('touch', options), refused);
  await assert.rejects(inBatch(lww, 'touch', { op: 'touch', ...options }), refused);
  await assert.rejects(lww.touch('touch', { ifMatch: read, ttlSeconds: 600 }), FAILED);
  assert.equal((await lww.get('touch')).expiresAt, undefined);

  const released = { context: read.context, ttlSeconds: 600 };
  assert.equal(await lww.touch('touch', released), true);
  assert.equal(await inBatch(lww, 'touch', { op: 'touch', ...released }), true);
});

test('a read of siblings keeps its condition, or is refused', async () => {
  for (const value of ['a', 'b']) await bucket.put('siblings', value);
  const read = await bucket.get('siblings');
  const withoutEtag = await inBatch(bucket, 'siblings', { op: 'get' });
  await assert.rejects(bucket.put('siblings', 'mine', { ifMatch: withoutEtag }), REFUSED);
  await bucket.put('siblings', 'merged', { ifMatch: read });
  await assert.rejects(bucket.put('siblings', 'mine', { ifMatch: read }), FAILED);
  assert.deepEqual(texts(await bucket.get('siblings')), ['merged']);
});

test('after a read that found nothing, a write needs the key to be still missing', async () => {
  const writes = {
    put: (key, options) => lww.put(key, 'v', options),
    // The value of a register is no removal.
    change: (key, options) => lww.change(key, { update: { drop: { set: { remove: ['x'] } } }, drop: [] }, options),
  };
  for (const [name, write] of Object.entries(writes)) {
    const reads = { [`new ${name}`]: await lww.get(`new ${name}`), [name]: await readDeleted(lww, name) };
    for (const [key, read] of Object.entries(reads)) {
      await write(key, { context: read, ifMatch: read });
      await assert.rejects(write(key, { context: read, ifMatch: read }), FAILED);
    }
  }
});

test('after a read that found nothing, no removal hits a new value', async () => {
  for (const target of [bucket, lww]) {
    const reads = { never: await target.get('never'), deleted: await readDeleted(target, 'deleted') };
    for (const [key, read] of Object.entries(reads)) {
      await target.change(key, NESTED);
      for (const options of [{ context: read }, { context: read.context }, { ifMatch: read }, { ifMatch: read.etag }]) {
        await assert.rejects(target.delete(key, options), REFUSED);
        await assert.rejects(target.touch(key, { ...options, ttlSeconds: 1 }), REFUSED);
      }
      await assert.rejects(inBatch(target, key, { op: 'delete', context: read }), REFUSED);
      for (const change of REMOVALS) {
        const calls = [
          () => target.change(key, change, { context: read }),
          () => inBatch(target, key, { op: 'change', change, context: read }),
        ];
        for (const call of calls) await assert.rejects(call, REFUSED);
        await assert.rejects(target.changeAndGet(key, change, { ifMatch: read }), REFUSED);
        const bare = { context: read.context, ifMatch: read.etag };
        await assert.rejects(target.change(key, change, bare), REFUSED);
      }
      assert.deepEqual((await target.get(key)).json(), { a: { tags: ['x'] } });
    }
  }
});

test('after a read that found nothing, set erases no increments', async () => {
  const context = await bucket.get('counter');
  const shapes = { counter: (change) => change, map: (book) => ({ update: { lines: { update: { book } } } }) };
  for (const [key, wrap] of Object.entries(shapes)) {
    const change = wrap({ set: 0 });
    await assert.rejects(inBatch(bucket, key, { op: 'change', change, context }), REFUSED);
    await bucket.change(key, change, { context });
    const theirs = await bucket.changeAndGet(key, wrap({ increment: 5 }), { context });
    await assert.rejects(bucket.change(key, change, { context }), FAILED);
    await assert.rejects(bucket.changeAndGet(key, change, { context, ifNoneMatch: 'other' }), FAILED);
    assert.deepEqual((await bucket.get(key)).json(), theirs.json());
    await assert.rejects(bucket.change(key, change, { context: context.context }), FAILED);
  }

  const deleted = await readDeleted(bucket, 'deleted counter');
  await bucket.change('deleted counter', { increment: 5 });
  await assert.rejects(bucket.change('deleted counter', { set: 1 }, { context: deleted }), FAILED);

  const namedSet = { update: { set: { increment: 1 } } };
  await inBatch(bucket, 'named', { op: 'change', change: namedSet, context });
  assert.deepEqual((await bucket.changeAndGet('named', namedSet, { context })).json(), { set: 2 });
});

test('a watch after a read that found nothing starts with the first value', async () => {
  const reads = { watched: await bucket.get('watched'), gone: await readDeleted(bucket, 'gone') };
  for (const [key, read] of Object.entries(reads)) {
    const states = [read, read.context].map((context) => bucket.watch(key, { context }).next());
    await bucket.put(key, 'a');
    for (const { value } of await Promise.all(states)) assert.equal(value.text(), 'a');
  }
});

test('ifNoneMatch limits an update in every kind of bucket', async () => {
  const append = ([version]) => `${version?.text() ?? ''}!`;
  for (const target of [bucket, lww]) {
    const { etag } = await target.update('none match', append, { ifNoneMatch: '*' });
    await assert.rejects(target.update('none match', append, { ifNoneMatch: '*' }), FAILED);
    await assert.rejects(target.update('none match', append, { ifNoneMatch: etag }), FAILED);
    await assert.rejects(target.update('none match', append, { ifNoneMatch: '' }), REFUSED);
    await target.update('none match', append, { ifNoneMatch: 'other' });
    assert.deepEqual(texts(await target.get('none match')), ['!!']);
  }
});

test('an update notices a racing write that equals what its merge made of the bytes in place', async () => {
  for (const options of [{}, { ifNoneMatch: 'other' }, { ifMatch: '*' }]) {
    await lww.put('in place', Uint8Array.of(1));
    const increment = async ([{ bytes }]) => {
      if (++bytes[0] === 2) await lww.put('in place', Uint8Array.of(2));
      return bytes;
    };
    await lww.update('in place', increment, options);
    assert.deepEqual([...(await lww.get('in place')).siblings[0].bytes], [3]);
  }
});

test('undefined is no condition, and the context of another library is none', async () => {
  const { context, etag } = {};
  await lww.put('plain', 'theirs');
  await inBatch(lww, 'plain', { op: 'put', value: 'mine', context, ifMatch: etag, ifNoneMatch: undefined });
  await lww.update('plain', ([version]) => `${version.text()}!`, { context: { user: 'a' } });
  assert.equal((await lww.get('plain', { context: { user: 'a' } })).text(), 'mine!');
  await lww.delete('plain', { context, ifMatch: etag });
  assert.deepEqual(texts(await lww.get('plain')), []);
});
