// What a write keeps of a value, and what a copy keeps of an error, a marker or a read.

import assert from 'node:assert/strict';
import { cp } from 'node:fs/promises';
import { after, test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { AtollError } from 'atoll-client';
import { Cluster, collect, texts } from './cluster.js';

const cluster = await Cluster.start({ oneHost: true });
after(() => cluster.stop());
const client = cluster.client();

class Tags {
  #all = ['a'];
  [Symbol.iterator]() {
    return this.#all.values();
  }
}

const BUILT_IN = `[new Map([['a', 1]]), new Set(['a']), new WeakMap(), new WeakRef({}), /a/, Promise.resolve(1),
  Object.assign(new Set('a'), { b: 1 }), new Error('a'), Object.assign(new Error('a'), { code: 1 }), new ArrayBuffer(1),
  new DataView(new ArrayBuffer(1)), ['a'].values(), Symbol('a')]`;

test('the error for NaN has its path', async () => {
  const write = client.bucket('lossy').put('k', { json: { cart: { lines: [{}, { total: Number.NaN }] } } });
  await assert.rejects(write, /"cart\.lines\[1\]\.total" \(NaN\) cannot be stored; convert it to a finite number/);
});

test('a write that would lose content is refused', async () => {
  const bucket = client.bucket('lossy');
  const line = (fields) => client.batch([{ bucket: 'lossy', key: 'k', ...fields }]);
  const writes = [
    (value) => bucket.put('k', { json: value }),
    (value) => bucket.put('k', { json: { a: [{ toJSON: () => ({ value }) }] } }),
    (value) => bucket.put('k', 'v', { meta: value }),
    (value) => bucket.change('k', { update: { a: { set: [value] } } }),
    (value) => bucket.update('k', () => ({ json: { value } })),
    (value) => line({ op: 'put', value: { json: [value] } }),
    (value) => line({ op: 'put', value: 'v', meta: value }),
    (value) => line({ op: 'change', change: { set: value } }),
  ];
  const values = [
    ...new Function(`return ${BUILT_IN}`)(),
    ...runInNewContext(BUILT_IN),
    ...[new Headers({ a: 'b' }), new URLSearchParams('a=b'), new Blob(['a']), new Tags()],
    ...[Number.NaN, Number.NEGATIVE_INFINITY, Object(Number.NaN)],
  ];
  const refused = { code: 'invalid_argument', outcome: 'not_applied', message: /cannot be stored; convert it/ };
  for (const write of writes) {
    for (const value of values) await assert.rejects(write(value), refused);
  }
  for (const date of [new Date('never'), runInNewContext('new Date(NaN)')]) {
    for (const json of [date, [date], { date }]) await assert.rejects(bucket.put('k', { json }), refused);
  }
  await assert.rejects(line({ op: 'put', value: 'v', ttlSeconds: Number.NaN }), { message: /"ttl_s" \(NaN\)/ });
  await assert.rejects(bucket.put('k', { json: { tags: new Set('a') } }), { message: /"tags" \(Set\)/ });
  assert.deepEqual(await collect(bucket.list()), []);
});

test('other values are stored as JSON.stringify has them', async () => {
  const json = {
    date: new Date(0),
    empty: [new Map(), new Set()],
    instances: [new (class {})(), Object.assign(new Tags(), { items: ['a'] }), Object.create(null), new URL('a:b')],
    converted: Object.assign(new Set('a'), { toJSON: () => ['a'] }),
    error: Object.assign(new Error(), { message: 'a' }),
    bytes: [Buffer.of(1), Uint8Array.of(1), new Uint8Array()],
    boxed: [Object(1), Object(''), Object(false)],
    foreign: runInNewContext('({ a: [{}], b: new Date(0) })'),
    missing: undefined,
    holes: [undefined, null],
    method() {},
  };
  await client.bucket('kept').put('k', { json });
  assert.equal((await client.bucket('kept').get('k')).text(), JSON.stringify(json));
});

test('errors, markers and reads work with another copy of the module', async () => {
  const folder = new URL('second-copy/', import.meta.url);
  await cp(new URL('..', import.meta.resolve('atoll-client')), folder, { recursive: true });
  const other = await import(new URL('dist/index.js', folder));
  assert.notEqual(other.AtollError, AtollError);
  const bucket = client.bucket('copies');
  const otherBucket = new other.Client({ endpoints: cluster.endpoints, timeoutMs: 60_000 }).bucket('copies');

  const read = await otherBucket.get('k');
  await bucket.put('k', 'v', { context: read, ifMatch: read });
  await assert.rejects(bucket.put('k', 'w', { ifMatch: read }), other.AtollError);
  await bucket.update('k', () => other.KEEP);
  assert.deepEqual(texts(await bucket.get('k')), ['v']);
  await bucket.update('k', () => other.DELETE);
  assert.deepEqual(texts(await bucket.get('k')), []);
});

test('instanceof matches neither other values nor, for a subclass, other errors', () => {
  class Own extends AtollError {}
  for (const value of [null, undefined, 'a', new Error('a'), { name: 'AtollError' }]) {
    assert.equal(value instanceof AtollError, false);
  }
  assert.deepEqual([new Own() instanceof Own, new Own() instanceof AtollError], [true, true]);
  assert.equal(new AtollError() instanceof Own, false);
});

test('a copy of an error keeps its meaning', async () => {
  const write = client.bucket('copies').put('missing', 'v', { ifMatch: '*', idempotencyKey: 'mine' });
  const error = await write.catch((thrown) => thrown);
  const sent = { ...error, message: error.message };
  const rebuilt = [structuredClone(sent), JSON.parse(JSON.stringify(sent)), error].map((one) => new AtollError(one));
  for (const copy of rebuilt) assert.equal(copy.message, error.message);
  const copies = [...rebuilt, new AtollError({ ...error }), Object.assign(new error.constructor(), error), sent];
  for (const { code, outcome, retryable, idempotencyKey, httpStatus } of copies) {
    assert.deepEqual(
      [code, outcome, retryable, idempotencyKey, httpStatus],
      ['precondition_failed', 'not_applied', false, 'mine', 412],
    );
  }
  const { message, code, outcome } = new error.constructor(error.message);
  assert.deepEqual([message, code, outcome], [error.message, error.code, 'unknown']);
});
