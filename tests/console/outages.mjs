// Hosts stop one after another while the console is open. Its banner must say what real reads and writes get, in each
// partition. The argument is the number of hosts.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { Browser, DESKTOP, PHONE } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { binary, mode, run, tools } from './script.mjs';

const HOSTS = Number(mode);
// `carts` has the default properties.
const BUCKETS = {
  carts: null, sessions: ['--delete-wins'], audit: ['--w', 'all'], cache: ['--r', '1', '--w', 'any'], lenient: ['--notfound-ok', 'true'],
  pair: ['--n', '2'], single: ['--n', '1', '--r', '1', '--w', '1', '--notfound-ok', 'true'],
};
const REMOVALS = 'removals without a context,';
const KINDS = { writes: 'written', 'reads of stored keys': 'stored', 'reads of missing keys': 'missing', [REMOVALS]: 'cart' };
const REQUESTS_AT_ONCE = 8;
// With the time of one request, a recovery then shows within five seconds.
const RETRY_MS_MAX = 2000;

const cluster = await Cluster.start(binary, HOSTS, 0);
const browser = await Browser.open(tools, cluster.router());
const { page } = browser;
const { partitions } = await cluster.json('/v1/cluster');

// The path of one key in each partition, by the rule of the ring itself.
function paths(bucket, prefix) {
  const found = new Map();
  for (let number = 0; found.size < partitions; number += 1) {
    const key = `${prefix}-${number}`;
    found.set(createHash('md5').update(`${bucket}\0${key}`).digest().readUInt32BE(0) >>> (32 - Math.log2(partitions)), `/v1/kv/${bucket}/${key}`);
  }
  return [...found.values()];
}

async function statusOf(path, options) {
  const response = await fetch(cluster.router() + path, options);
  await response.arrayBuffer();
  return response.status;
}

// The number of partitions in which each kind of request fails.
async function real(bucket, stopped) {
  const failures = {};
  for (const [kind, prefix] of Object.entries(KINDS)) {
    const [options, success] = { written: [{ method: 'PUT', body: 'v' }, 204], stored: [{}, 200], missing: [{}, 404], cart: [{ method: 'POST', body: '{"drop":["pen"]}' }, 204] }[prefix];
    // Each outage has its own carts, because a removal leaves a copy on a fallback.
    const waiting = paths(bucket, prefix === 'cart' ? `cart${stopped}` : prefix);
    failures[kind] = 0;
    while (waiting.length > 0) {
      const statuses = await Promise.all(waiting.splice(0, REQUESTS_AT_ONCE).map((path) => statusOf(path, options)));
      failures[kind] += statuses.filter((status) => status !== success).length;
    }
  }
  return failures;
}

// The same, by the banner. It says nothing of a bucket in which all requests succeed.
async function announced(bucket) {
  const lines = await page.locator('#alarms li:has(.state.bad, .state.ok)').allTextContents();
  const line = lines.find((text) => new RegExp(`In the buckets? [^:]*\\b${bucket}[,:]`).test(text)) ?? lines.find((text) => /In all (other )?buckets/.test(text));
  return Object.fromEntries(Object.keys(KINDS).map((kind) => {
    // Removals are named only if they differ from other writes.
    const named = kind === REMOVALS && !line?.includes(REMOVALS) ? 'writes' : kind;
    const words = named === REMOVALS ? named : `${named}|reads and writes|${named.split(' ')[0]}`;
    const [, result, count] = line ? line.match(new RegExp(`(?:${words}) (succeed|fail)(?: in (\\d+) of ${partitions} partitions)?`)) : [];
    return [kind, result === 'fail' ? Number(count ?? partitions) : 0];
  }));
}

// A stall of the machine can fail a request, so the comparison may be repeated.
async function compare(stopped, buckets = Object.keys(BUCKETS)) {
  await browser.tile('Nodes reachable').filter({ hasText: `${HOSTS - stopped} of ${HOSTS}` }).waitFor();
  for (const bucket of buckets) {
    await cluster.until(`agreed on ${bucket}`, async () => {
      const got = await real(bucket, stopped);
      assert.deepEqual(await announced(bucket), got);
      console.log(`   ${bucket} fails in: ${JSON.stringify(got)}`);
      return true;
    });
  }
  await browser.shoot(`outage-${stopped}-of-${HOSTS}`, {});
  for (const size of [{ width: 1280, height: 850 }, PHONE]) {
    await page.setViewportSize(size);
    await browser.shoot(`outage-${stopped}-of-${HOSTS}-at-${size.width}`, {});
    assert.ok(await page.locator('.tile .value').first().evaluate((value) => value.scrollWidth <= value.clientWidth), 'the status fits its tile');
  }
  await page.setViewportSize(DESKTOP);
}

// The path of a stored key that only the last host has.
async function keyOfLastHost() {
  for (const path of paths('single', 'stored')) {
    const { list } = await cluster.json(`/v1/ring/preference?bucket=single&key=${path.split('/').at(-1)}`);
    if (list[0].name === `host-${HOSTS}`) return path.replace('/v1/kv', '');
  }
  throw new Error('the last host has no partition');
}

async function editWhileStopping() {
  await browser.openKeys(await keyOfLastHost());
  await browser.press('Edit');
  await cluster.dev('stop', String(HOSTS));
  await browser.press('Save');
  // Unlike a locator, this does not make the browser's operator try again.
  const trouble = await page.waitForFunction(() => document.getElementById('editor-trouble').textContent);
  assert.match(await trouble.jsonValue(), /^Not saved: .*\(50[34] /);
  await page.goto(`${browser.origin}/console/#overview`);
}

// Two of four hosts are stopped: writes succeed, but half of the partitions cannot confirm that a key is new.
async function createUnconfirmed() {
  for (const type of ['plain', 'counter']) {
    const missing = paths('carts', `new-${type}`);
    const path = missing[(await Promise.all(missing.map((one) => statusOf(one)))).indexOf(503)];
    await browser.openKeys(`/carts?new=${path.split('/').at(-1)}`);
    await page.locator('#editor [name=type]').selectOption(type);
    await page.locator('#editor [name=text]').fill('7');
    await browser.press('Create');
    // Unlike a locator, this does not make the browser's operator try again.
    const trouble = await page.waitForFunction(() => document.getElementById('editor-trouble').textContent);
    assert.match(await trouble.jsonValue(), /^Not saved: .*The key may be on hosts that are down.*Store it anyway$/);
    await browser.shoot('store-anyway');
    await page.evaluate(() => document.querySelector('#editor-trouble button').click());
    await page.waitForURL(`**/#keys/carts/${path.split('/').at(-1)}`);
    await browser.sees('#key-message', /^Saved\.$/);
    assert.equal(await (await cluster.request(path)).text(), '7');
  }
  await browser.goTo('overview');
}

async function stageWhileFailing() {
  await cluster.json('/v1/cluster/stage', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ set: { node: 'host-1', weight: 150 } }) });
  await browser.tile('Status').filter({ hasText: 'requests fail, 1 change staged' }).waitFor();
  await browser.shoot('staged-in-outage', {});
  await cluster.json('/v1/cluster/stage', { method: 'DELETE' });
}

// The console's own host is the last to stop.
const stopStep = (stopped) => [`the banner agrees with requests while ${stopped} of ${HOSTS} hosts are stopped`, async () => {
  if (stopped > 1) await cluster.dev('stop', String(HOSTS + 1 - stopped));
  await compare(stopped);
  if (stopped === 1) await stageWhileFailing();
  if (stopped === 2 && HOSTS === 4) await createUnconfirmed();
}];

const steps = [
  ['every partition has a key of each bucket', async () => {
    // The banner describes a cluster at rest, in which former replicas have dropped their copies.
    await Promise.all(Object.entries(BUCKETS).map(([bucket, options]) => options && cluster.atoll('bucket', 'set', bucket, ...options, '--wait')));
    for (const bucket of Object.keys(BUCKETS)) {
      for (const path of paths(bucket, 'stored')) await cluster.request(`${path}?w=all&pw=all`, { method: 'PUT', body: 'v' });
      const carts = Array.from({ length: HOSTS }, (_, stopped) => paths(bucket, `cart${stopped}`)).flat();
      for (const path of carts) await cluster.request(`${path}?w=all&pw=all`, { method: 'POST', body: '{"update":{"book":{"increment":1}}}' });
    }
    await page.goto(`${browser.origin}/console/#overview`);
  }],
  stopStep(0),
  ['an edit does not call a key deleted because its host has stopped', editWhileStopping],
  ...Array.from({ length: HOSTS - 1 }, (_, index) => stopStep(index + 1)),
  ['without any host, the banner says only that the router does not respond, and the page keeps asking', async () => {
    await cluster.dev('stop', '1');
    await assert.rejects(real('carts'));
    await browser.sees('#alarms', /^The router does not respond\. Last updated [^.]* ago\. Retrying\.$/);
    await browser.tile('Status').filter({ hasText: /Unknownwas unavailable/ }).waitFor();
    await browser.shoot('router-stopped', {});
    const polling = () => page.evaluate(async () => {
      const { sources } = await import(new URL('cluster.js', location.href).href);
      return { failures: sources.health.failures, pause: Math.max(...Object.values(sources).filter((one) => one.error).map((one) => one.due - Date.now())) };
    });
    await cluster.until('asked several times', async () => (await polling()).failures >= 4);
    assert.ok((await polling()).pause <= RETRY_MS_MAX, 'the pauses do not grow');
  }],
  ['the page recovers with the hosts', async () => {
    for (let host = 1; host <= HOSTS; host += 1) await cluster.dev('start', String(host));
    await browser.sees('.tile', /Healthy/);
    await compare(0, ['sessions']);
    await browser.seesNo('#alarms li', /does not respond/);
    browser.forgive();
  }],
];

await run(browser, cluster, steps);
