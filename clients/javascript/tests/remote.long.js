// Many calls from an address that is not loopback, which may have 256 connections to a real router.

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { after, test } from 'node:test';
import { BINARY, Cluster, despiteShedding, eventually, PATIENT_MS, run, times } from './cluster.js';

const INSIDE = 'in-own-network';
if (!process.argv.includes(INSIDE)) {
  const words = ['--map-root-user', '--net', process.execPath, process.argv[1], INSIDE];
  const { status, error } = spawnSync('unshare', words, { stdio: 'inherit' });
  if (error) throw error;
  process.exit(status ?? 1);
}
await run('ip', ['link', 'set', 'lo', 'up']);
const cluster = await Cluster.start({ oneHost: true });
const devPort = Number(new URL(cluster.endpoints[0]).port);
const port = devPort + 50;
// `atoll dev` takes no settings, so the tests use a second router.
const settings = {
  listen: `127.0.0.1:${port}`,
  metrics_listen: `127.0.0.1:${port + 1}`,
  membership: `127.0.0.1:${devPort + 20}`,
  'limits.connections_per_address': 256,
};
const flags = Object.entries(settings).map(([name, value]) => `--set=${name}=${value}`);
const router = spawn(BINARY, ['router', '--exit-on-stdin-eof', ...flags], {
  env: {},
  stdio: ['pipe', 'ignore', 'ignore'],
});
after(() => {
  router.kill();
  return cluster.stop();
});
const remoteBucket = () => cluster.client({ endpoints: [`http://127.0.0.1:${port}`] }).bucket('remote');
await eventually(() => cluster.atoll('health', '--endpoint', `http://127.0.0.1:${port}`));
// Connections to 127.0.0.1 get another source address.
await run('ip', ['address', 'add', '192.0.2.1/32', 'dev', 'lo']);
await run('ip', ['route', 'replace', 'table', 'local', 'local', '127.0.0.1', 'dev', 'lo', 'src', '192.0.2.1']);

/** Connections that the router has refused. */
async function refused() {
  const metrics = await (await fetch(`http://127.0.0.1:${port + 1}/metrics`)).text();
  const counts = [...metrics.matchAll(/^atoll_http_connections_over_cap_total\S* (\d+)/gm)];
  assert.ok(counts.length > 0);
  return counts.reduce((sum, [, count]) => sum + Number(count), 0);
}

const requestFor = (query) =>
  `GET /v1/kv/remote/missing${query} HTTP/1.1\r\nhost: 127.0.0.1\r\nx-atoll-timeout-ms: ${PATIENT_MS}\r\n\r\n`;

/** Takes all connections of the address, as other processes may. Each has a watch, because a router closes idle ones. */
async function takeConnections(t) {
  const sockets = [];
  t.after(() => {
    for (const socket of sockets) socket.destroy();
  });
  while (sockets.length <= 256) {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    socket.write(requestFor(''));
    const response = await once(socket, 'data').catch(() => '');
    if (!String(response).startsWith('HTTP/1.1 404')) break;
    const watch = () => socket.write(requestFor('?watch=true'));
    socket.on('data', watch);
    watch();
    sockets.push(socket);
  }
  return sockets;
}

async function incrementTogether(key, count) {
  const buckets = times(5, remoteBucket);
  const increment = (n) => buckets[n % 5].change(key, { increment: 1 }, { idempotencyKey: `${key}-${n}` });
  await Promise.all(times(count, (n) => despiteShedding(() => increment(n))));
  assert.equal((await buckets[0].get(key)).json(), count);
}

test('calls wait until other processes leave a few connections', async (t) => {
  const sockets = await takeConnections(t);
  assert.equal(sockets.length, 256);
  const calls = incrementTogether('crowded', 100);
  await eventually(async () => assert.ok((await refused()) > 100));
  for (const socket of sockets.slice(0, 4)) socket.destroy();
  await calls;
});

test('a thousand calls of five clients stay within the limit', async () => {
  const before = await refused();
  await incrementTogether('many', 1000);
  assert.equal(await refused(), before);
});

test('more watches than connections let calls through, and miss nothing', async (t) => {
  const bucket = remoteBucket();
  const { context } = await bucket.put('watched', 'old');
  const before = await refused();
  const states = times(300, () => bucket.watch('watched', { context, signal: t.signal }).next());
  await eventually(async () => assert.ok((await refused()) > before));
  await incrementTogether('beside', 50);
  await bucket.put('watched', 'new', { context });
  for (const { value } of await Promise.all(states)) assert.equal(value.text(), 'new');
});
