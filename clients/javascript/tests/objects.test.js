import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { AtollError, Client, DELETE, KEEP } from 'atoll-client';
import { Cluster, collect, texts, times } from './cluster.js';
import { runExamples } from './readme.js';

const cluster = await Cluster.start();
after(() => cluster.stop());
const client = cluster.client();
const bucket = client.bucket('objects');
const union = (siblings) => [...new Set(siblings.flatMap((version) => version.json()))];

test('the examples of the README print what they say', () => runExamples(cluster, { secure: false }));

test('values come back as they were stored', async () => {
  const bytes = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  await bucket.put('bytes', bytes, { contentType: 'image/png', meta: { Device: 'phone' } });
  const version = (await bucket.get('bytes')).only();
  assert.deepEqual([version.bytes, version.contentType, version.meta], [bytes, 'image/png', { device: 'phone' }]);
  assert.ok(version.lastModified > new Date(0));
  assert.throws(() => version.text(), { code: 'bad_value' });
  for (const text of ['', '\ufeffé😀']) {
    await bucket.put(`text${text}`, text);
    assert.equal((await bucket.get(`text${text}`)).text(), text);
  }
  await bucket.put('null', { json: null });
  assert.equal((await bucket.get('null')).json(), null);
  assert.equal((await bucket.get('missing')).json(), undefined);
});

test('siblings are never taken for a value', async () => {
  await bucket.put('two', 'text', { meta: { a: 'b' } });
  await bucket.put('two', Uint8Array.of(255));
  const read = await bucket.get('two');
  assert.deepEqual(read.siblings.map((version) => version.bytes.length).sort(), [1, 4]);
  for (const way of ['only', 'text', 'json']) assert.throws(() => read[way](), { code: 'siblings' });
  await bucket.put('two', 'one', { context: read.context });
  assert.equal((await bucket.get('two')).text(), 'one');
});

test('a delete takes what its context has seen', async () => {
  const { context } = await bucket.put('delete', 'old');
  await bucket.put('delete', 'new');
  await bucket.delete('delete', { context });
  assert.deepEqual(texts(await bucket.get('delete')), ['new']);
  await bucket.delete('delete');
  assert.deepEqual(texts(await bucket.get('delete')), []);
  await bucket.delete('never written');
});

test('conditions take the etag of a write or a read', async () => {
  const first = await bucket.put('if', '1', { ifNoneMatch: '*' });
  assert.equal((await bucket.get('if')).only().etag, first.etag);
  const stale = { context: first.context, ifMatch: first.etag };
  await bucket.put('if', '2', stale);
  await assert.rejects(bucket.put('if', '3', stale), { code: 'precondition_failed', httpStatus: 412 });
});

test('concurrent updates through different hosts lose nothing', async () => {
  const writers = times(3, async (host) => {
    const via = cluster.client({ endpoints: [cluster.endpoint(host)] }).bucket('objects');
    for (let n = 0; n < 10; n++) await via.update('set', (all) => ({ json: [...union(all), `${host}/${n}`] }));
  });
  await Promise.all(writers);
  assert.equal(union((await bucket.get('set')).siblings).length, 30);
});

test('an update keeps the latest expiry, unless it sets one', async () => {
  const update = async (options) => {
    await bucket.update('ttl', (siblings) => `${siblings.length} merged`, options);
    return (await bucket.get('ttl')).expiresAt;
  };
  await bucket.put('ttl', 'a', { ttlSeconds: 10_000 });
  await bucket.put('ttl', 'b', { ttlSeconds: 20_000 });
  const latest = (await bucket.get('ttl')).siblings.find((version) => version.text() === 'b').expiresAt;
  assert.ok(latest instanceof Date);
  assert.deepEqual(await update(), latest);
  assert.deepEqual(await update(), latest);
  assert.ok((await update({ ttlSeconds: 30_000 })) > latest);
  await bucket.put('ttl', 'for ever');
  assert.equal(await update(), undefined);
});

const DAY_S = 86_400;
const inDays = (days) => new Date(Date.now() + days * DAY_S * 1000);
const daysLeft = (time) => time && Math.round((time - Date.now()) / 1000 / DAY_S);

async function checkUpdates(codes, key, days, slides) {
  const expiry = async () => (await codes.get(key)).expiresAt;
  const first = await expiry();
  assert.equal(daysLeft(first), days, key);
  for (const value of ['2', '3']) {
    await sleep(5);
    await codes.update(key, () => value);
  }
  if (slides) assert.ok((await expiry()) > first, key);
  else assert.deepEqual(await expiry(), first, key);
  await codes.update(key, () => '4', { ttlSeconds: 2 * DAY_S });
  assert.equal(daysLeft(await expiry()), 2, key);
}

for (const [name, ...flags] of [['codes'], ['sliding-sessions', '--delete-wins']]) {
  test(`the TTL of the bucket ${name} is only a default`, async () => {
    await cluster.setTtl(name, 30 * DAY_S, ...flags);
    const codes = client.bucket(name);
    for (const [key, options, days] of [
      ['default', { expiresAt: undefined }, 30],
      ['short', { ttlSeconds: DAY_S }, 1],
      ['long', { expiresAt: inDays(90) }, 90],
      ['equal', { expiresAt: inDays(30) }, 30],
      ['never', { expiresAt: 'never' }, undefined],
      ['both', { ttlSeconds: DAY_S, expiresAt: 'never' }, 1],
    ]) {
      await codes.put(key, '1', options);
      await client.batch([{ op: 'put', bucket: name, key: `batch-${key}`, value: '1', ...options }]);
      for (const each of [key, `batch-${key}`]) await checkUpdates(codes, each, days, key === 'default');
    }
  });
}

test('an update to JSON keeps only a JSON content type', async () => {
  for (const [stored, expected] of [
    ['application/ld+json', 'application/ld+json'],
    ['Application/Geo+JSON; charset=utf-8', 'Application/Geo+JSON; charset=utf-8'],
    ['application/json;v=2', 'application/json;v=2'],
    ['application/json-seq', 'application/json'],
    ['text/plain; was=ld+json', 'application/json'],
  ]) {
    await bucket.put(stored, '1', { contentType: stored });
    await bucket.update(stored, () => ({ json: 2 }));
    assert.equal((await bucket.get(stored)).only().contentType, expected);
  }
});

test('an update keeps any metadata that a router accepts', async () => {
  const headers = { 'x-atoll-meta-row': 'a\tb' };
  await (await fetch(`${cluster.endpoints[0]}/v1/kv/${bucket.name}/tab`, { method: 'PUT', headers, body: '1' })).text();
  await bucket.update('tab', () => '2');
  assert.deepEqual((await bucket.get('tab')).only().meta, { row: 'a\tb' });
});

test('an update keeps, deletes, and spares what it has not seen', async () => {
  await bucket.update('spared', async () => {
    await bucket.put('spared', 'meanwhile');
    return DELETE;
  });
  await bucket.update('spared', () => KEEP);
  await assert.rejects(
    bucket.update('spared', () => {}),
    { code: 'invalid_argument' },
  );
  assert.equal((await bucket.get('spared')).text(), 'meanwhile');
  await bucket.update('spared', () => DELETE);
  assert.equal((await bucket.get('spared')).text(), undefined);
});

test('an update reads again if the key has filled up with siblings', async () => {
  const shown = [];
  await bucket.update('full', async (siblings) => {
    shown.push(siblings.length);
    if (shown.length === 1) for (let n = 0; n < 100; n++) await bucket.put('full', String(n), { w: 'all' });
    return 'merged';
  });
  assert.deepEqual(shown, [0, 100]);
  assert.equal((await bucket.get('full')).text(), 'merged');
});

test('odd keys name their own objects, and are listed as they were given', async () => {
  const odd = client.bucket('odd');
  const keys = ['a b', 'a+b', '%41', 'A', '?x=1#y', 'é😀', '/', 'a//b/', 'a/../b', 'b', './b', '%2e%2e', '\\', '\0\n'];
  keys.push('\ufeffb', 'x'.repeat(1024));
  for (const key of keys) await odd.put(key, key);
  for (const key of keys) assert.equal((await odd.get(key)).text(), key);
  assert.deepEqual((await collect(odd.list())).sort(), keys.sort());
  assert.deepEqual(await collect(odd.list({ prefix: 'a+' })), ['a+b']);
  const bytes = Uint8Array.of(255, 0);
  await odd.put(bytes, 'bytes');
  assert.deepEqual(await collect(odd.listBytes({ prefix: Uint8Array.of(255) })), [bytes]);
  await assert.rejects(collect(odd.list()), { code: 'bad_value' });
});

test('a refusal has its code, outcome and request', async () => {
  const error = await bucket.put('k', 'v', { context: 'nonsense' }).catch((thrown) => thrown);
  assert.ok(error instanceof AtollError);
  assert.deepEqual(
    [error.code, error.httpStatus, error.outcome, error.retryable],
    ['bad_context', 400, 'not_applied', false],
  );
  assert.ok(error.requestId);
  await assert.rejects(bucket.get('x'.repeat(1025)), { code: 'key_too_long' });
  await assert.rejects(bucket.put('k', new Uint8Array(2 ** 20 + 1)), { code: 'payload_too_large' });
  const astray = cluster.client({ endpoints: [`${cluster.endpoints[0]}/wrong/`] });
  await assert.rejects(astray.bucket('b').get('k'), { code: 'unknown_route' });
});

test('mistakes are refused before anything is sent', async () => {
  const invalid = { code: 'invalid_argument', outcome: 'not_applied', retryable: false, httpStatus: undefined };
  const [url] = cluster.endpoints;
  for (const endpoints of [undefined, [], url, [new URL(url).host], [`${url}?a`]]) {
    assert.throws(() => new Client({ endpoints }), invalid);
  }
  assert.throws(() => cluster.client({ ca: 'ca.crt' }), invalid);
  assert.throws(() => client.bucket('..'), { code: 'bad_bucket' });
  await assert.rejects(bucket.get(''), { code: 'empty_key' });
  for (const key of ['.', '..', '\ud800', 7, undefined]) await assert.rejects(bucket.get(key), invalid);
  for (const value of [7, null, { book: 1 }, { json: 1, more: 2 }, { json: undefined }, { json: 1n }]) {
    await assert.rejects(bucket.put('k', value), invalid);
  }
  for (const options of [{ timeoutMs: 0 }, { meta: { a: 'é' } }, { meta: { 'a b': '' } }, { expiresAt: 5 }]) {
    await assert.rejects(bucket.put('k', 'v', options), invalid);
  }
  await assert.rejects(bucket.put('k', 'v', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  assert.deepEqual(texts(await bucket.get('k')), []);
});

test('a listing goes through its pages', async () => {
  const keys = Array.from({ length: 25 }, (_, n) => `k${n + 10}`);
  await client.batch(keys.map((key) => ({ op: 'put', bucket: 'list', key, value: '' })));
  const list = (options) => collect(client.bucket('list').list({ pageSize: 4, ...options }));
  assert.deepEqual(await list(), keys);
  assert.deepEqual(await list({ prefix: 'k2' }), keys.slice(10, 20));
  assert.deepEqual(await list({ start: 'k12', end: 'k21' }), keys.slice(2, 11));
  assert.deepEqual(await list({ prefix: 'none' }), []);
});

test('a batch has one result for each operation', async () => {
  const batch = (...operations) => client.batch(operations.map((one) => ({ bucket: 'batch', ...one })));
  await client.bucket('batch').put('two', 'a');
  const bytes = Uint8Array.of(255, 0);
  const written = await batch(
    { op: 'put', key: '..', value: bytes, ttlSeconds: 10_000, meta: { a: 'b' } },
    { op: 'put', key: 'two', value: 'b' },
    { op: 'put', key: '% é', value: { json: [1] } },
  );
  const [dots, two, missing, deleted] = await batch(
    { op: 'get', key: '..' },
    { op: 'get', key: 'two' },
    { op: 'get', key: 'missing' },
    { op: 'delete', key: '% é', context: written[2].result.context },
  );
  assert.deepEqual([dots.result.only().bytes, dots.result.only().meta], [bytes, { a: 'b' }]);
  assert.ok(dots.result.expiresAt instanceof Date);
  assert.deepEqual([texts(two.result), texts(missing.result), deleted.ok], [['a', 'b'], [], true]);
  assert.deepEqual(texts(await client.bucket('batch').get('% é')), []);
  assert.deepEqual(await batch(), []);
  await assert.rejects(batch({ op: 'get', key: 'k' }, { op: 'delete', key: 'k' }), { httpStatus: 400 });
});

test('a watch gives the present state, then each new one, until it is aborted', async () => {
  const stop = new AbortController();
  const watch = bucket.watch('watched', { signal: stop.signal });
  const after = async (write) => texts((await Promise.all([watch.next(), write]))[0].value);
  assert.deepEqual(await after(), []);
  assert.deepEqual(await after(bucket.put('watched', 'a')), ['a']);
  const { context } = await bucket.get('watched');
  const later = bucket.watch('watched', { context }).next();
  assert.deepEqual(await after(bucket.put('watched', 'b')), ['a', 'b']);
  assert.deepEqual(texts((await later).value), ['a', 'b']);
  assert.deepEqual(await after(bucket.delete('watched')), []);
  const waiting = watch.next();
  setTimeout(() => stop.abort(), 50);
  await assert.rejects(waiting, { name: 'AbortError' });
});
