// The failure cases that all clients share.

import './clock.js';
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Client } from 'atoll-client';
import { PATIENT_MS } from './cluster.js';
import { check } from './contract.js';
import { cases, Servers } from './scripted.js';

describe('retry-cases.json', { concurrency: 16 }, () => {
  for (const one of cases) test(one.name, (t) => check(t, one, undefined));
});

test('clients start at different endpoints', async (t) => {
  const servers = new Servers(t);
  const started = [await servers.start(['value']), await servers.start(['value'])];
  for (let n = 0; n < 30; n++)
    await new Client({ endpoints: started.map(({ url }) => url), timeoutMs: PATIENT_MS }).bucket('b').get('k');
  assert.ok(started.every(({ requests }) => requests.length > 0));
});
