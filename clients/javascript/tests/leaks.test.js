// What must not outlive a call: memory in a signal, listeners, timers, and secrets in errors.

import './clock.js';
import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Client } from 'atoll-client';
import { collect, eventually, PATIENT_MS, run, times } from './cluster.js';
import { Servers } from './scripted.js';

const GET = [{ op: 'get', bucket: 'b', key: 'k' }];
const PAGE = { status: 200, body: '{"keys":["a","b"]}' };
const RETRY_LATER = { status: 429, headers: { 'retry-after': '50' } };

async function clientOf(t, script, options) {
  const { url, requests } = await new Servers(t).start(script);
  const client = new Client({ endpoints: [url], timeoutMs: PATIENT_MS, ...options });
  return { client, bucket: client.bucket('b'), url, requests };
}

/** Runs a program that must end by itself, and returns its output. */
async function runProgram(body) {
  const program = `import { Client } from 'atoll-client';\n${body}`;
  const words = ['--expose-gc', '--input-type=module', '-e', program];
  const { stdout, stderr } = await run(process.execPath, words, { timeout: 40_000 });
  assert.equal(stderr, '');
  return stdout.trim();
}

test('a long-lived signal does not grow with the calls', async () => {
  // A real `fetch` allocates too much to measure some bytes for each call.
  const bytesPerCall = await runProgram(`
    globalThis.fetch = async () => ({ status: 204, headers: new Headers(), arrayBuffer: () => new ArrayBuffer(0) });
    const bucket = new Client({ endpoints: ['http://atoll.invalid'], timeoutMs: ${PATIENT_MS} }).bucket('b');
    const { signal } = (globalThis.shutdown = new AbortController());
    const sizes = [];
    for (let round = 0; round < 4; round++) {
      for (let n = 0; n < 5000; n++) await bucket.get('k', { signal });
      for (let n = 0; n < 3; n++) await new Promise((resolve) => setTimeout(resolve, 20)).then(() => gc());
      sizes.push(process.memoryUsage().heapUsed);
    }
    console.log((sizes[3] - sizes[1]) / 10000);`);
  assert.ok(Number(bytesPerCall) < 20, bytesPerCall);
});

const ENDINGS = {
  'a success': [['value'], ({ bucket }, options) => bucket.get('k', options)],
  'an error': [['forbidden'], ({ bucket }, options) => assert.rejects(bucket.put('k', 'v', options))],
  'a retry': [['reset', 'stored'], ({ bucket }, options) => bucket.put('k', 'v', options)],
  'a timeout': [['hang'], ({ bucket }, options) => assert.rejects(bucket.get('k', { ...options, timeoutMs: 50 }))],
  'a batch': [
    [{ status: 200, lines: [{ status: 503, retryable: true }] }],
    ({ client }, o) => assert.rejects(client.batch(GET, o)),
  ],
  'a listing': [['reset', 'reset', 'reset', PAGE], ({ bucket }, options) => collect(bucket.list(options))],
  'an abandoned listing': [[PAGE], ({ bucket }, options) => bucket.list(options).next()],
  'an abandoned watch': [['unchanged', 'value'], ({ bucket }, o) => bucket.watch('k', { ...o, context: 'c0' }).next()],
};

for (const [name, [script, call]] of Object.entries(ENDINGS)) {
  test(`no listener stays after ${name}`, async (t) => {
    const { signal } = new AbortController();
    await call(await clientOf(t, script), { signal });
    assert.deepEqual(getEventListeners(signal, 'abort'), []);
  });
}

test('concurrent calls share one listener, and all end at the abort', async (t) => {
  const { bucket, requests } = await clientOf(t, ['value', 'hang']);
  const stop = new AbortController();
  const calls = times(20, () => bucket.get('k', { signal: stop.signal }));
  await Promise.race(calls);
  await eventually(() => assert.ok(requests.length >= 20));
  assert.equal(getEventListeners(stop.signal, 'abort').length, 1);
  stop.abort();
  const results = await Promise.allSettled(calls);
  assert.equal(results.filter(({ reason }) => reason === stop.signal.reason).length, 19);
});

test('a process ends after an abort, and after the return of a watch that waits', async (t) => {
  const { url } = await clientOf(t, (request) => (request.url.includes('later') ? RETRY_LATER : 'hang'));
  const printed = await runProgram(`
    const bucket = new Client({ endpoints: ['${url}'], timeoutMs: ${PATIENT_MS} }).bucket('b');
    const watch = bucket.watch('k', { context: 'c0' });
    const next = watch.next();
    const signal = AbortSignal.timeout(500);
    await Promise.allSettled(Array.from({ length: 200 }, (_, n) => bucket.get(n % 2 ? 'later' : 'k', { signal })));
    await watch.return();
    console.log((await next).done);`);
  assert.equal(printed, 'true');
});

const SECRETS = { key: 'secret-session', apiKey: 'atoll_secret' };

async function assertNoSecrets(url, options) {
  const bucket = new Client({ endpoints: [url], apiKey: SECRETS.apiKey, timeoutMs: PATIENT_MS, ...options }).bucket(
    'b',
  );
  const error = await bucket.get(SECRETS.key).catch((thrown) => thrown);
  assert.match(error.code, /unreachable|http_502/);
  assert.doesNotMatch(inspect(error, { depth: null }), /secret/);
  return error;
}

test('errors show neither the key nor the API key', async (t) => {
  const servers = new Servers(t);
  const { cause } = await assertNoSecrets((await servers.start('refuse')).url);
  assert.equal(cause.cause.code, 'ECONNREFUSED');
  await assertNoSecrets((await servers.start((request) => ({ status: 502, body: inspect(request) }))).url);

  // The error of the HTTP parser has the bytes that it could not parse.
  const echo = createServer((socket) => socket.on('error', () => {}).pipe(socket));
  await new Promise((resolve) => echo.listen(0, '127.0.0.1', resolve));
  t.after(() => echo.close());
  for (const bypassProxy of [false, true])
    await assertNoSecrets(`http://127.0.0.1:${echo.address().port}`, { bypassProxy });

  // Other runtimes, and wrappers of `fetch`, quote the URL.
  t.mock.method(globalThis, 'fetch', (url) => Promise.reject(new TypeError(`request to ${url} failed`)));
  await assertNoSecrets('http://atoll.invalid');
});

test('the API key is in no error that quotes the headers of a request', async (t) => {
  const echo = ({ headers }) => ({ status: 400, problem: { code: 'bad_header', detail: headers.authorization } });
  const { client, bucket, url } = await clientOf(t, echo, { apiKey: SECRETS.apiKey });
  const shown = [client, bucket, bucket.watch('k'), await bucket.get('k').catch((thrown) => thrown)];
  assert.equal(shown.at(-1).code, 'bad_header');
  shown.push(await bucket.put('k', 'v', { meta: { a: '\n' } }).catch((thrown) => thrown));
  for (const one of shown) {
    assert.doesNotMatch(inspect(one, { depth: null, showHidden: true }) + JSON.stringify(one), /secret/);
  }

  const failures = [
    (headers) => new TypeError(`"${headers.authorization}" is an invalid header value`),
    (headers) => new TypeError('failed', { cause: new AggregateError([new Error(headers.authorization)]) }),
    (headers) => Object.assign(new Error('failed'), { a: { b: { c: { d: { headers } } } } }),
    (headers) => Object.assign(new Error('failed'), { headers: new Headers(headers) }),
  ];
  const { mock } = t.mock.method(globalThis, 'fetch');
  for (const failure of failures) {
    mock.mockImplementation((_, { headers }) => Promise.reject(failure(headers)));
    await assertNoSecrets(url);
  }
});
