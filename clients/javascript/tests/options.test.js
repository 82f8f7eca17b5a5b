// What the client makes of its options, as seen by a server.

import './clock.js';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'atoll-client';
import { eventually, PATIENT_MS } from './cluster.js';
import { Servers } from './scripted.js';

async function connect(t, script, options = { timeoutMs: PATIENT_MS }) {
  const { url, requests } = await new Servers(t).start(script);
  const client = new Client({ endpoints: [url], ...options });
  return { client, bucket: client.bucket('b'), requests };
}

test('a misspelled option is refused with its right name, and nothing is sent', async (t) => {
  const { client, bucket, requests } = await connect(t, ['stored']);
  const change = { increment: 1 };
  const line = (op) => (options) => client.batch([{ op, bucket: 'b', key: 'k', value: 'v', change, ...options }]);
  const put = (options) => bucket.put('k', 'v', options);
  const expiring = [
    put,
    (options) => bucket.change('k', change, options),
    (options) => bucket.changeAndGet('k', change, options),
    (options) => bucket.touch('k', options),
    (options) => bucket.touchAndGet('k', options),
    (options) => bucket.update('k', () => 'v', options),
    ...['put', 'change', 'touch'].map(line),
  ];
  const mistakes = [
    ...expiring.flatMap((call) =>
      ['ttl', 'TTL', 'ttl_s', 'ttl_seconds', 'ttlMs'].map((ttl) => [call, ttl, 'ttlSeconds']),
    ),
    [put, 'idempotency_key', 'idempotencyKey'],
    [put, 'Content-Type', 'contentType'],
    [put, 'expires_at', 'expiresAt'],
    [put, 'if_absent', 'ifNoneMatch'],
    [(options) => bucket.delete('k', options), 'if_match', 'ifMatch'],
    [(options) => bucket.get('k', options), 'notfound_ok', 'notfoundOk'],
    [(options) => bucket.list(options).next(), 'page_size', 'pageSize'],
    [(options) => bucket.watch('k', options).next(), 'timeout_ms', 'timeoutMs'],
    [(options) => client.batch([], options), 'idempotency_key', 'idempotencyKey'],
    [line('delete'), 'idempotency_key', 'idempotencyKey'],
    [(options) => connect(t, ['stored'], options), 'fallback_endpoints', 'fallbackEndpoints'],
  ];
  for (const [call, given, meant] of mistakes) {
    const message = new RegExp(`${given} is not an option; use ${meant}`);
    await assert.rejects(call({ [given]: 5 }), { code: 'invalid_argument', outcome: 'not_applied', message });
  }
  assert.deepEqual(requests, []);
});

test('a condition or context that a call would drop is refused, and nothing is sent', async (t) => {
  const { client, bucket, requests } = await connect(t, ['stored']);
  const change = { increment: 1 };
  const line = (op) => (options) =>
    client.batch([
      { op: 'put', bucket: 'b', key: 'other', value: 'v' },
      Object.assign(options, { op, bucket: 'b', key: 'k', value: 'v', change }),
    ]);
  const reads = [
    (options) => bucket.get('k', options),
    (options) => bucket.list(options).next(),
    (options) => bucket.listValues(options).next(),
    (options) => bucket.feed(options).next(),
    line('get'),
  ];
  const batch = (options) => client.batch([], options);
  const update = (options) => bucket.update('k', () => 'v', options);
  const withContext = [
    (options) => bucket.watch('k', options).next(),
    ...['put', 'delete', 'change', 'touch'].map(line),
  ];
  const withBoth = [
    (options) => bucket.put('k', 'v', options),
    (options) => bucket.delete('k', options),
    (options) => bucket.change('k', change, options),
    (options) => bucket.changeAndGet('k', change, options),
    (options) => bucket.touch('k', options),
    (options) => bucket.touchAndGet('k', options),
  ];
  const absent = { siblings: [] };
  const spellings = ['if_match', 'If-None-Match', 'ifAbsent', 'ifNotExists', 'ifExists', 'ifUnmodifiedSince'];
  const mistakes = [
    [[...reads, batch, ...withContext], { ifMatch: 'e' }, { ifMatch: absent }, { ifNoneMatch: '*' }],
    [[batch, update], { context: 'c' }, { context: absent }],
    [[batch, ...withContext, ...withBoth, update], { causalContext: 'c' }],
    [[...reads, batch, ...withContext, ...withBoth, update], ...spellings.map((name) => ({ [name]: 'x' }))],
    [withBoth, { ifNoneMatch: true }, { ifNoneMatch: absent }],
  ];
  for (const [calls, ...options] of mistakes) {
    for (const call of calls) {
      for (const one of options) {
        const message = new RegExp(`^invalid_argument: ${Object.keys(one)} `);
        await assert.rejects(call({ ...one }), { outcome: 'not_applied', message });
      }
    }
  }
  const withGetter = new (class {
    get ifMatch() {
      return 'e';
    }
  })();
  await assert.rejects(line('put')(withGetter), { code: 'invalid_argument' });
  assert.deepEqual(requests, []);
});

test('an option of another call is refused, and nothing is sent', async (t) => {
  const { client, bucket, requests } = await connect(t, ['stored']);
  const line = (op) => (options) => client.batch([{ op, bucket: 'b', key: 'k', change: { increment: 1 }, ...options }]);
  const mistakes = [
    [(options) => bucket.change('k', { increment: 1 }, options), 'expiresAt', 'expires_at', 'meta', 'r'],
    [(options) => bucket.update('k', () => 'v', options), 'expiresAt', 'idempotencyKey'],
    [(options) => bucket.touch('k', options), 'meta', 'contentType'],
    [(options) => bucket.put('k', 'v', options), 'convert', 'apiKey'],
    [(options) => bucket.delete('k', options), 'ttlSeconds'],
    [(options) => bucket.get('k', options), 'w', 'context'],
    [(options) => bucket.feed(options).next(), 'prefix'],
    [(options) => bucket.list(options).next(), 'cursor'],
    [(options) => client.batch([], options), 'pw', 'ttlSeconds'],
    [line('change'), 'convert', 'expiresAt', 'w'],
    [line('get'), 'r'],
    [(options) => connect(t, ['stored'], options), 'durability'],
  ];
  for (const [call, ...names] of mistakes) {
    for (const name of names) {
      await assert.rejects(call({ [name]: 'x' }), { message: new RegExp(`${name} is not an option here`) });
    }
  }
  assert.deepEqual(requests, []);
});

test('null is neither a context nor a condition', async (t) => {
  const { client, bucket, requests } = await connect(t, ['stored']);
  for (const name of ['context', 'ifMatch', 'ifNoneMatch']) {
    await assert.rejects(bucket.put('k', 'v', { [name]: null }), { message: new RegExp(`${name} is null`) });
  }
  await assert.rejects(client.batch([{ op: 'delete', bucket: 'b', key: 'k', context: null }]), /context is null/);
  assert.deepEqual(requests, []);
});

test('harmless extra properties are ignored', async (t) => {
  const { bucket, requests } = await connect(t, ['stored']);
  const harmless = [
    { user: 'a', ws: {}, timeout: 9 },
    { ttl: undefined, if_absent: false },
    { ttl: 5, ttlSeconds: 5 },
    { ifMatch: undefined, context: undefined, ifExists: undefined, etag: 'of a version' },
  ];
  for (const options of harmless) await bucket.put('k', 'v', options);
  assert.equal(requests.length, harmless.length);
});

test('the default timeout is five seconds', async (t) => {
  const { bucket, requests } = await connect(t, ['stored'], {});
  // A stall of the machine can only shorten the time that a request has left.
  await eventually(async () => {
    await bucket.put('k', 'v');
    assert.equal(Math.ceil(requests.at(-1).headers['x-atoll-timeout-ms'] / 1000), 5);
  });
});
