// Plays a case of retry-cases.json.

import assert from 'node:assert/strict';
import { rootCertificates } from 'node:tls';
import { AtollError } from 'atoll-client';
import { sleep } from './clock.js';
import { collect, eventually, PATIENT_MS } from './cluster.js';
import { Client } from './ordered.js';
import { Servers } from './scripted.js';

const BATCH = ['k0', 'k1'].map((key) => ({ op: 'put', bucket: 'b', key, value: 'v' }));

function fieldsOf(error) {
  if (!(error instanceof AtollError)) throw error;
  return { code: error.code, outcome: error.outcome, retryable: error.retryable };
}

async function perform(client, { operation, value_bytes = 1 }) {
  if (operation === 'batch') {
    const results = await client.batch(BATCH).catch((error) => error.results ?? BATCH.map(() => ({ error })));
    return { lines: results.map((one) => (one.ok ? 'ok' : fieldsOf(one.error))) };
  }
  const bucket = client.bucket('b');
  const operations = {
    get: async () => (await bucket.get('k')).text() ?? null,
    put: () => bucket.put('k', 'v'.repeat(value_bytes)).then(() => 'ok'),
    change: () => bucket.change('k', { increment: 1 }).then(() => 'ok'),
    list: () => collect(bucket.list()),
    watch: async () => (await bucket.watch('k', { context: 'c0' }).next()).value.text() ?? null,
  };
  return operations[operation]().then(
    (result) => ({ result }),
    (error) => ({ error: fieldsOf(error) }),
  );
}

const linesOf = ({ body }) =>
  body
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));

/** The pairs of a write and its idempotency key in the requests of one call. */
function keysOf(operation, requests, call) {
  if (operation === 'batch')
    return requests.flatMap(linesOf).map((line) => [`${call} ${line.key}`, line.idempotency_key]);
  return ['put', 'change'].includes(operation) ? requests.map(({ headers }) => [call, headers['idempotency-key']]) : [];
}

export async function check(t, one, bypassProxy) {
  const servers = new Servers(t);
  const start = (scripts = []) => Promise.all(scripts.map((script) => servers.start(script)));
  const [first, fallback] = [await start(one.endpoints), await start(one.fallback)];
  const client = new Client({
    endpoints: first.map(({ url }) => url),
    fallbackEndpoints: fallback.map(({ url }) => url),
    ca: one.endpoints.includes('not_tls') ? rootCertificates[0] : undefined,
    bypassProxy,
    timeoutMs: one.timeout_ms ?? PATIENT_MS,
  });
  if (one.forgotten) {
    await servers.forgetConnections(() => client.bucket('b').get('k', { timeoutMs: PATIENT_MS }), one.forgotten);
  }
  const {
    requests: counts,
    requests_max,
    repeated,
    hedges,
    batch_sizes,
    min_gap_ms,
    on_fallback,
    later_on_fallback,
    ...expected
  } = one.expect;
  const { requests } = servers;
  const keys = [];
  for (let call = 0; call < (one.calls ?? 1); call++) {
    const earlier = requests.length;
    assert.deepEqual(await perform(client, one), expected);
    keys.push(...keysOf(one.operation, requests.slice(earlier), call));
  }

  const seen = [...first, ...fallback].map((server, n) => (counts?.[n] === null ? null : server.requests.length));
  if (counts) assert.deepEqual(seen, counts);
  if (requests_max) assert.ok(requests.length <= requests_max, `${requests.length} requests`);
  if (hedges !== undefined) {
    assert.equal(requests.filter(({ headers }) => headers['x-atoll-hedge'] === 'true').length, hedges);
  }
  if (repeated !== undefined) {
    const marked = requests.filter(({ headers }) => headers['x-atoll-repeated'] === 'true');
    assert.equal(marked.length, repeated === 'all_but_one' ? requests.length - 1 : repeated);
  }
  if (batch_sizes)
    assert.deepEqual(
      requests.map((request) => linesOf(request).length),
      batch_sizes,
    );
  if (min_gap_ms) assert.ok(requests[1].at - requests[0].at >= min_gap_ms);
  if (on_fallback !== undefined) assert.equal(client.isOnFallback, on_fallback);
  if (later_on_fallback !== undefined) {
    servers.isLater = true;
    await sleep(3000);
    await eventually(() => assert.equal(client.isOnFallback, later_on_fallback));
  }
  for (const [write, key] of keys) {
    assert.ok(key);
    for (const [otherWrite, otherKey] of keys) assert.equal(key === otherKey, write === otherWrite);
  }
  assert.ok(requests.every(({ headers }) => Number(headers['x-atoll-timeout-ms']) >= 1));
}
