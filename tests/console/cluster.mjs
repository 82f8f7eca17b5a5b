// A real `atoll dev` cluster on free ports in a directory of its own.

import { spawn, execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { openSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);

// Ports of one host, relative to its first, and the distance between hosts.
const OFFSETS = [0, 1, 2, 3, 10, 11, 20, 21, 30, 31];
const STRIDE = 100;
const WORKER = 30;
// The distance between the ports of two regions.
const REGION_STRIDE = 2000;
// No host listens here. A test does, to reserve the ports of that host.
const RESERVATION = 99;

// A listener that does not keep this process alive, or null if the port is taken.
const listen = (port) => new Promise((resolve) => {
  const server = createServer().unref();
  server.once('error', () => resolve(null));
  server.listen(port, '127.0.0.1', () => resolve(server));
});

async function free(port) {
  const server = await listen(port);
  return server !== null && new Promise((resolve) => server.close(() => resolve(true)));
}

// Reserves ports until this process ends: they look free before a host starts, and while it is stopped.
async function freeBlock(hosts, regions) {
  // From 32,768 on, Linux gives ports to outgoing connections, also those that a host would need later.
  const first = 16_000 + STRIDE * Math.floor(Math.random() * 120);
  for (let base = first; base + REGION_STRIDE * (regions - 1) + STRIDE * hosts <= 32_700; base += STRIDE * (hosts + 1)) {
    const starts = Array.from({ length: hosts * regions }, (_, index) => base + (index % hosts) * STRIDE + Math.floor(index / hosts) * REGION_STRIDE);
    const reserved = await Promise.all(starts.map((start) => listen(start + RESERVATION)));
    const ports = starts.flatMap((start) => OFFSETS.map((offset) => start + offset));
    if (reserved.every(Boolean) && (await Promise.all(ports.map(free))).every(Boolean)) return base;
    for (const server of reserved) server?.close();
  }
  throw new Error('no free block of ports');
}

export class Cluster {
  // `room`: hosts that may be added later. `secure`: it speaks TLS and asks for API keys.
  static async start(binary, hosts, room, { secure = false, regions = 1 } = {}) {
    const cluster = new Cluster();
    Object.assign(cluster, { binary, secure });
    cluster.dir = await mkdtemp(join(tmpdir(), 'atoll-console-'));
    cluster.files = join(cluster.dir, 'data');
    cluster.base = await freeBlock(hosts + room, regions);
    const log = openSync(join(cluster.dir, 'dev.log'), 'a');
    cluster.process = spawn(binary, ['dev', '--hosts', String(hosts), '--base-port', String(cluster.base), '--regions', String(regions), '--data', cluster.files, ...(secure ? ['--secure'] : [])], { stdio: ['ignore', log, log] });
    // However this process ends, its hosts end with it.
    process.once('exit', () => cluster.process.kill('SIGINT'));
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
    cluster.ended = new Promise((resolve) => cluster.process.once('exit', resolve));
    try {
      await cluster.until('healthy', async () => JSON.parse(await cluster.atoll('health', '--json')).status === 'healthy');
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  // The same for the second region.
  second() {
    return Object.assign(new Cluster(), this, { base: this.base + REGION_STRIDE, files: join(this.files, 'region-2') });
  }

  router(host = 1) {
    return `${this.secure ? 'https' : 'http'}://127.0.0.1:${this.base + (host - 1) * STRIDE}`;
  }

  // Has the worker of a host `pause` what it moves, or `resume`.
  async movement(host, word) {
    const worker = `http://127.0.0.1:${this.base + (host - 1) * STRIDE + WORKER}`;
    const { ok, status } = await fetch(`${worker}/v1/anti-entropy/${word}`, { method: 'POST' });
    if (!ok) throw new Error(`the worker of host ${host} does not ${word}: ${status}`);
  }

  // A request for objects. It is repeated under one name while a stall of the machine makes it fail.
  async request(path, { host = 1, headers, ...options } = {}) {
    const named = { ...headers, 'Idempotency-Key': randomUUID(), 'X-Atoll-Timeout-Ms': '60000' };
    let response;
    await this.until(`answered: ${path}`, async () => {
      response = await fetch(this.router(host) + path, { ...options, headers: named });
      named['X-Atoll-Repeated'] = 'true';
      return response.status < 500;
    });
    if (response.status >= 400 && response.status !== 404) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return response;
  }

  async json(path, options) {
    const response = await fetch(this.router() + path, options);
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return response.json();
  }

  // Where a process of a host keeps its data.
  data(host, name) {
    return join(this.files, `host-${host}`, name);
  }

  // The number of a process of a host.
  async pid(host, service) {
    const { stdout } = await this.dev('list', '--json');
    return JSON.parse(stdout).processes.find((one) => one.host === host && one.service === service).pid;
  }

  // The key that may do everything, where keys are asked for.
  async adminKey() {
    return (await readFile(join(this.files, 'admin-key'), 'utf8')).trim();
  }

  // A further key, which may do only this.
  async newKey(name, scope, buckets, ...more) {
    const limit = buckets ? ['--bucket', buckets] : [];
    const key = (await this.atoll('keys', 'new', name, '--scope', scope, ...limit, ...more)).match(/atoll_\S+/)[0];
    await this.until('known to the router', () => run(this.binary, ['--endpoint', this.router(), '--ca', join(this.files, 'ca.crt'), '--api-key', key, 'status']));
    return key;
  }

  // What a command of the command line prints.
  async atoll(...words) {
    const access = this.secure ? ['--ca', join(this.files, 'ca.crt'), '--api-key', await this.adminKey()] : [];
    const { stdout } = await run(this.binary, ['--endpoint', this.router(), ...access, ...words]);
    return stdout;
  }

  dev(...words) {
    return run(this.binary, ['dev', ...words, '--data', this.files]);
  }

  // Waits until `holds` is true; what it throws meanwhile is part of the story.
  async until(what, holds, patienceMs = 90_000) {
    const end = Date.now() + patienceMs;
    let last = null;
    while (Date.now() < end) {
      if (this.process.exitCode !== null) throw new Error(`the cluster ended:\n${await this.log()}`);
      try {
        if (await holds()) return;
      } catch (error) {
        last = error;
      }
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    throw new Error(`not ${what} after ${patienceMs / 1000} s${last ? `: ${last.message}` : ''}`);
  }

  // The output of `atoll dev`, and the log that it refers to. Both are deleted with the cluster.
  async log() {
    const said = await readFile(join(this.dir, 'dev.log'), 'utf8');
    const named = said.match(/; see (.+\.log)$/m);
    return named ? said + await readFile(named[1], 'utf8') : said;
  }

  async stop() {
    if (this.process.exitCode === null) this.process.kill('SIGINT');
    await this.ended;
    await rm(this.dir, { recursive: true, force: true });
  }
}
