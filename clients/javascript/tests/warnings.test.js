import './clock.js';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Client } from 'atoll-client';
import { PATIENT_MS } from './cluster.js';
import { Servers } from './scripted.js';

const PAGE = { status: 200, headers: { 'x-atoll-context': 'c1' }, body: '{"changes":[],"cursor":"c","more":true}' };
// Each of these fails all attempts of one poll.
const RESET = Array(3).fill({ fault: 'reset' });
const BAD_GATEWAY = Array(3).fill({ status: 502 });

async function outlast(t, failures, open, onWarning) {
  const { url } = await new Servers(t).start([PAGE, ...failures, PAGE]);
  const client = new Client({ endpoints: [url], apiKey: 'hush', timeoutMs: PATIENT_MS, onWarning });
  const stream = open(client.bucket('products'));
  await stream.next();
  await stream.next();
}

const watch = (bucket) => bucket.watch('hush');

test('a stuck feed says why on the console', async (t) => {
  const warn = t.mock.method(console, 'warn', () => {});
  await outlast(t, RESET, (bucket) => bucket.feed());
  assert.match(warn.mock.calls[0].arguments[0], /^an Atoll feed of bucket products is retrying: unreachable: http/);
});

test('a stuck watch reports each cause once, without its key', async (t) => {
  const codes = [];
  await outlast(t, [...RESET, ...RESET, ...BAD_GATEWAY], watch, (message, error) => {
    assert.match(message, /^an Atoll watch of bucket products/);
    assert.doesNotMatch(message + inspect(error), /hush/);
    codes.push(error.code);
  });
  assert.deepEqual(codes, ['unreachable', 'http_502']);
});

test('a warning repeats after 30 seconds', async (t) => {
  const now = performance.now.bind(performance);
  let warnings = 0;
  t.mock.method(Performance.prototype, 'now', () => now() + warnings * 30_000);
  await outlast(t, [...RESET, ...RESET], watch, () => warnings++);
  assert.equal(warnings, 2);
});

test('onWarning must be a function', async (t) => {
  await assert.rejects(outlast(t, [], watch, console), { code: 'invalid_argument' });
});

test('printing a client shows no API key', async (t) => {
  const { url } = await new Servers(t).start('refuse');
  const client = new Client({ endpoints: [url], apiKey: 'hush' });
  const printed = [client, client.bucket('b'), client.bucket('b').feed()];
  assert.doesNotMatch(inspect(printed, { depth: null, showHidden: true }) + JSON.stringify(printed), /hush/);
});
