// The client in CommonJS, in another realm, and under fake timers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { Client } from 'atoll-client';
import { PATIENT_MS, run } from './cluster.js';
import { Servers } from './scripted.js';

async function runProgram(type, program, ...flags) {
  const words = [...flags, `--input-type=${type}`, '-e', program];
  return (await run(process.execPath, words, { timeout: PATIENT_MS })).stdout.trim();
}

test('CommonJS loads the client without support for requiring ES modules', async (t) => {
  const { url } = await new Servers(t).start(['value']);
  const program = `
    const { Client } = require('atoll-client');
    const client = new Client({ endpoints: ['${url}'], timeoutMs: ${PATIENT_MS}, bypassProxy: true });
    client.bucket('b').get('k').then((read) => console.log(read.text()));`;
  const flags = process.features.require_module ? ['--no-experimental-require-module'] : [];
  assert.equal(await runProgram('commonjs', program, ...flags), 'v');
});

test('bytes, dates and errors of another realm are recognized', async (t) => {
  const { url, requests } = await new Servers(t).start(['stored']);
  const bucket = new Client({ endpoints: [url], timeoutMs: PATIENT_MS }).bucket('b');
  const { bytes, expiresAt } = runInNewContext('({ bytes: Uint8Array.of(107), expiresAt: new Date(0) })');
  await bucket.put(bytes, bytes, { expiresAt });
  assert.deepEqual([requests[0].url, requests[0].body], ['/v1/kv/b/k?expiry=1970-01-01T00%3A00%3A00.000Z', 'k']);

  const refused = runInNewContext(`new TypeError('fetch failed', {
    cause: new AggregateError([Object.assign(new Error('connect ECONNREFUSED'), { syscall: 'connect' })]),
  })`);
  t.mock.method(globalThis, 'fetch', () => Promise.reject(refused));
  await assert.rejects(bucket.put('k', 'v'), { outcome: 'not_applied', message: /ECONNREFUSED/ });
});

const LOAD = "const { Client } = await import('atoll-client');";
const SINON = "(await import('@sinonjs/fake-timers')).default.install({ toNotFake: ['nextTick', 'queueMicrotask'] });";
const FAKES = {
  'Sinon, before the client loads': SINON + LOAD,
  'Sinon, after it has loaded': LOAD + SINON,
  'node:test': `${LOAD} (await import('node:test')).mock.timers.enable();`,
};

for (const [name, setUp] of Object.entries(FAKES)) {
  test(`calls are queued, retried and timed out under the fake timers of ${name}`, async (t) => {
    const servers = new Servers(t);
    const flaky = await servers.start(['reset', 'value']);
    const frozen = await servers.start(['hang']);
    const program = `${setUp}
      const bucketAt = (url, timeoutMs) => new Client({ endpoints: [url], timeoutMs }).bucket('b');
      const bucket = bucketAt('${flaky.url}', ${PATIENT_MS});
      await bucket.get('k');
      await Promise.all(Array.from({ length: 100 }, () => bucket.get('k')));
      console.log((await bucketAt('${frozen.url}', 100).get('k').catch((error) => error)).code);
      process.exit();`;
    assert.equal(await runProgram('module', program), 'timeout');
  });
}
