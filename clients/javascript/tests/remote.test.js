// Many calls from an address that is not loopback, which has 256 connections left at a real router.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { after, test } from 'node:test';
import { Cluster, eventually, run, times } from './cluster.js';

const INSIDE = 'in-own-network';
if (!process.argv.includes(INSIDE)) {
  const words = ['--map-root-user', '--net', process.execPath, process.argv[1], INSIDE];
  const { status, error } = spawnSync('unshare', words, { stdio: 'inherit' });
  if (error) throw error;
  process.exit(status ?? 1);
}
await run('ip', ['link', 'set', 'lo', 'up']);
const cluster = await Cluster.start({ oneHost: true });
after(() => cluster.stop());
const port = Number(new URL(cluster.endpoints[0]).port);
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

/** Takes all connections that the address has left, as other processes of the machine may. */
async function takeConnections(t, count = Infinity) {
  const sockets = [];
  t.after(() => {
    for (const socket of sockets) socket.destroy();
  });
  while (sockets.length < count) {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    socket.write('GET /v1/kv/remote/missing HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n');
    const response = await once(socket, 'data').catch(() => '');
    if (!String(response).startsWith('HTTP/1.1 404')) return sockets;
    sockets.push(socket);
  }
  return sockets;
}

// Routers before 0.4.0 accept only 256, so the client must get by with these.
for (const socket of await takeConnections({ after }, 3072 - 256)) socket.unref();

async function incrementTogether(key, count) {
  const buckets = times(5, () => cluster.client().bucket('remote'));
  await Promise.all(times(count, (n) => buckets[n % 5].change(key, { increment: 1 })));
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
  const bucket = cluster.client().bucket('remote');
  const { context } = await bucket.put('watched', 'old');
  const before = await refused();
  const states = times(300, () => bucket.watch('watched', { context, signal: t.signal }).next());
  await eventually(async () => assert.ok((await refused()) > before));
  await incrementTogether('beside', 50);
  await bucket.put('watched', 'new', { context });
  for (const { value } of await Promise.all(states)) assert.equal(value.text(), 'new');
});
