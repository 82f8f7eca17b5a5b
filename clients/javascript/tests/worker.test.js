// The client in workerd, the runtime of Cloudflare Workers. runtimes.nightly.js has the other runtimes.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startBalancer } from './balancer.js';
import { Cluster, eventually, PATIENT_MS } from './cluster.js';
import { install, STORY_RESULT, startWorker } from './real-runtimes.js';

const [modules, cluster] = await Promise.all([
  install('workerd@1.20261229.1', 'esbuild@0.28.2'),
  Cluster.start({ oneHost: true }),
]);
after(() => cluster.stop());

const CURRENT = 'compatibilityDate = "2026-12-01"';
const OLD = 'compatibilityDate = "2024-09-23", compatibilityFlags = ["nodejs_compat"]';
const MORE_THAN_SLOTS = 100;

test('the story runs after many requests, also if they have left their calls behind', async (t) => {
  const visit = await startWorker(t, modules, CURRENT, { endpoints: cluster.endpoints, timeoutMs: PATIENT_MS });
  for (let n = 0; n < MORE_THAN_SLOTS; n++) {
    assert.equal(await visit('/unawaited'), 'welcome');
    assert.equal(await visit('/region'), 'first');
  }
  assert.deepEqual(await visit('/story'), STORY_RESULT);
});

test('an old Worker fails over and back, although its requests drop their probes', async (t) => {
  const first = await startBalancer(t, cluster.endpoints[0]);
  const options = { endpoints: [first.url], fallbackEndpoints: cluster.endpoints, timeoutMs: PATIENT_MS };
  const visit = await startWorker(t, modules, OLD, options);
  first.fault = 502;
  assert.equal(await visit('/region'), 'fallback');
  first.fault = 'hang';
  await eventually(async () => {
    await visit('/region');
    assert.ok(first.ignored > 0);
  });
  first.fault = undefined;
  await eventually(async () => assert.equal(await visit('/region'), 'first'));
});
