// The spans of calls, with the real SDK. tests/applications follows a trace to the replicas.

import './clock.js';
import assert from 'node:assert/strict';
import { beforeEach, test } from 'node:test';
import { inspect } from 'node:util';
import { context, createTraceState, propagation, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';
import { collect, eventually, PATIENT_MS } from './cluster.js';
import { Client } from './ordered.js';
import { Servers } from './scripted.js';

const exporter = new InMemorySpanExporter();
const spans = () => exporter.getFinishedSpans();
const names = () => spans().map(({ name }) => name);
beforeEach(() => exporter.reset());

async function connect(t, ...scripts) {
  const servers = new Servers(t);
  const started = await Promise.all(scripts.map((script) => servers.start(script)));
  const client = new Client({ endpoints: started.map(({ url }) => url), timeoutMs: PATIENT_MS });
  return { client, bucket: client.bucket('b'), requests: servers.requests, started };
}

test('tracing begins when the SDK is registered, also for an older client', async (t) => {
  const { bucket, requests } = await connect(t, ['value']);
  await bucket.get('k');
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  await bucket.get('k');
  assert.deepEqual(
    requests.map(({ headers }) => 'traceparent' in headers),
    [false, true],
  );
});

test("a call is one child of the application's span, and each attempt sends its context", async (t) => {
  const { bucket, requests, started } = await connect(t, ['reset'], ['stored']);
  const parent = {
    traceId: 'a'.repeat(32),
    spanId: 'b'.repeat(16),
    traceFlags: 1,
    traceState: createTraceState('v=1'),
  };
  const baggage = propagation.createBaggage({ user: { value: 'alice' } });
  const active = propagation.setBaggage(trace.setSpanContext(context.active(), parent), baggage);
  await context.with(active, () => bucket.put('k', 'v'));
  assert.deepEqual(names(), ['put b']);
  const [span] = spans();
  assert.equal(span.kind, SpanKind.CLIENT);
  assert.equal(span.instrumentationScope.name, 'atoll-client');
  assert.equal(span.parentSpanContext.spanId, parent.spanId);
  assert.deepEqual(span.attributes, {
    'db.system.name': 'atoll',
    'db.operation.name': 'put',
    'db.collection.name': 'b',
    'db.response.status_code': '204',
    'server.address': '127.0.0.1',
    'server.port': Number(new URL(started[1].url).port),
  });
  const sent = [`00-${parent.traceId}-${span.spanContext().spanId}-01`, 'v=1', undefined];
  assert.deepEqual(
    requests.map(({ headers }) => [headers.traceparent, headers.tracestate, headers.baggage]),
    [sent, sent],
  );
});

test('a trace that is not sampled says so to the router', async (t) => {
  const { bucket, requests } = await connect(t, ['value']);
  const parent = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 0 };
  await context.with(trace.setSpanContext(context.active(), parent), () => bucket.get('k'));
  assert.match(requests[0].headers.traceparent, /^00-a{32}-[0-9a-f]{16}-00$/);
  assert.deepEqual(names(), []);
});

test('a failure has its code and no message, and an absent key is none', async (t) => {
  const problem = (status, code) => ({ status, problem: { code, detail: 'about secret' } });
  const { bucket, requests } = await connect(t, [problem(404, 'not_found'), problem(403, 'forbidden'), 'hang']);
  await bucket.get('secret');
  await assert.rejects(bucket.put('secret', 'secret'));
  const stop = new AbortController();
  const aborted = bucket.get('secret', { signal: stop.signal });
  await eventually(() => assert.equal(requests.length, 3));
  stop.abort(new Error('secret'));
  await assert.rejects(aborted);
  assert.deepEqual(
    spans().map(({ status, attributes }) => [status, attributes['error.type'], attributes['db.response.status_code']]),
    [
      [{ code: SpanStatusCode.UNSET }, undefined, '404'],
      [{ code: SpanStatusCode.ERROR }, 'forbidden', '403'],
      [{ code: SpanStatusCode.ERROR }, 'cancelled', undefined],
    ],
  );
  assert.doesNotMatch(
    inspect(
      spans().map(({ attributes, events }) => ({ attributes, events })),
      { depth: null },
    ),
    /secret/,
  );
});

const page = (fields) => ({ status: 200, body: JSON.stringify(fields) });
const lines = (...statuses) => ({ status: 200, lines: statuses.map((status) => ({ status, retryable: true })) });
const deletes = (...buckets) => buckets.map((bucket, n) => ({ op: 'delete', bucket, key: `k${n}` }));
const CALLS = {
  'a delete': [['stored'], ({ bucket }) => bucket.delete('k'), ['delete b']],
  'a change': [['stored'], ({ bucket }) => bucket.change('k', { increment: 1 }), ['change b']],
  'a touch': [['stored'], ({ bucket }) => bucket.touch('k'), ['touch b']],
  'an update': [['value', 'stored'], ({ bucket }) => bucket.update('k', () => 'w'), ['get b', 'put b']],
  'a batch of two rounds': [
    [lines(204, 503), lines(204)],
    ({ client }) => client.batch(deletes('b', 'b')),
    ['batch b'],
  ],
  'a batch of two buckets': [[lines(204, 204)], ({ client }) => client.batch(deletes('a', 'b')), ['batch']],
  'a listing': [
    ['reset', 'reset', 'reset', page({ keys: ['a'], cursor: 'c' }), page({ keys: ['b'] })],
    ({ bucket }) => collect(bucket.list()),
    ['list b', 'list b'],
  ],
  'a feed': [[page({ changes: [], cursor: 'c' })], ({ bucket }) => bucket.feed().next(), ['feed b']],
  'a watch': [
    ['value', 'unchanged', 'hang'],
    async ({ bucket, requests }) => {
      const watch = bucket.watch('k');
      await watch.next();
      const next = watch.next();
      await eventually(() => assert.equal(requests.length, 3));
      await Promise.all([watch.return(), next]);
    },
    ['watch b', 'watch b', 'watch b'],
  ],
};

for (const [name, [script, call, expected]] of Object.entries(CALLS)) {
  test(`the spans of ${name}`, async (t) => {
    const connected = await connect(t, script);
    await call(connected);
    assert.deepEqual(names(), expected);
    assert.ok(connected.requests.every(({ headers }) => headers.traceparent));
    for (const { name, status, attributes } of spans()) {
      assert.equal(status.code, SpanStatusCode.UNSET);
      assert.equal(attributes['db.operation.batch.size'], name.startsWith('batch') ? 2 : undefined);
    }
  });
}

test('a wrapper of fetch records no span, which would have the key', async (t) => {
  const { bucket } = await connect(t, ['value']);
  const inner = fetch;
  t.mock.method(globalThis, 'fetch', (url, init) => {
    trace.getTracer('http').startSpan(url).end();
    return inner(url, init);
  });
  await bucket.get('k');
  assert.deepEqual(names(), ['get b']);
});
