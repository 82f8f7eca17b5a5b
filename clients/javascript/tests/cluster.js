// A real `atoll dev` of one or three hosts, or of two regions with one host each, on free ports and in a folder of its own.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Client } from './ordered.js';

export const run = promisify(execFile);
/** For calls that shall succeed: long enough for a machine that stalls. */
export const PATIENT_MS = 60_000;

/** The nightly run has three hosts by default, and also the tests that take much CPU time. */
export const IS_NIGHTLY = Boolean(process.env.NIGHTLY);
export const NIGHTLY_ONLY = { skip: !IS_NIGHTLY && 'it is left to the nightly run' };

export const BINARY = process.env.ATOLL_BINARY;
const PORT_OFFSETS = [0, 1, 2, 3, 10, 11, 20, 21, 30, 31];
// No host listens here. A test does, to reserve the ports of that host.
const RESERVATION = 99;

const HANGS_AFTER_MS = 240_000;
// The `--test-timeout` of Node.js 20 names only the file.
beforeEach((t) => {
  const timer = setTimeout(() => {
    console.error(`this test hangs: ${t.name}`);
    process.exit(1);
  }, HANGS_AFTER_MS).unref();
  t.after(() => clearTimeout(timer));
});

function listen(port) {
  return new Promise((resolve) => {
    const server = createServer().unref();
    server.once('error', () => resolve(undefined)).listen(port, '127.0.0.1', () => resolve(server));
  });
}

async function reservePorts(hosts) {
  // Linux gives ports from 32,768 on to outgoing connections.
  for (let base = 16_000 + 100 * Math.floor(Math.random() * 120); base + hosts.at(-1) < 32_600; base += 400) {
    const bindAll = (offsets) =>
      Promise.all(hosts.flatMap((host) => offsets.map((offset) => listen(base + host + offset))));
    const reserved = await bindAll([RESERVATION]);
    const probes = reserved.every(Boolean) ? await bindAll(PORT_OFFSETS) : [undefined];
    const isFree = probes.every(Boolean);
    const unused = [...probes, ...(isFree ? [] : reserved)].filter(Boolean);
    await Promise.all(unused.map((server) => new Promise((resolve) => server.close(resolve))));
    if (isFree) return base;
  }
  throw new Error('no free ports');
}

/** Repeats `check` until it does not throw. It counts tries, not time, so a stall uses up only one. */
export async function eventually(check) {
  for (let tries = 1; ; tries++) {
    try {
      return await check();
    } catch (error) {
      if (tries === 600) throw error;
      await sleep(100);
    }
  }
}

/** Repeats `call` while the router sheds it, as it does with a part of a burst on a busy machine. */
export async function despiteShedding(call) {
  for (let tries = 1; ; tries++) {
    try {
      return await call();
    } catch (error) {
      if (error.code !== 'overloaded' || error.httpStatus !== 429 || tries === 60) throw error;
      await sleep(1000);
    }
  }
}

export const times = (count, make) => Array.from({ length: count }, (_, n) => make(n));

export class Cluster {
  static async start({ secure = false, twoRegions = false, oneHost = !IS_NIGHTLY, flags = [] } = {}) {
    const cluster = new Cluster();
    cluster.folder = await mkdtemp(join(tmpdir(), 'atoll-js-'));
    cluster.data = join(cluster.folder, '.atoll-dev');
    const hosts = twoRegions ? [0, 2000] : oneHost ? [0] : [0, 100, 200];
    const base = await reservePorts(hosts);
    cluster.endpoints = hosts.map((host) => `http${secure ? 's' : ''}://127.0.0.1:${base + host}`);
    const words = ['dev', '--base-port', String(base), '--data', cluster.data, ...(secure ? ['--secure'] : [])];
    if (twoRegions) words.push('--regions', '2');
    if (twoRegions || oneHost) words.push('--hosts', '1');
    const child = spawn(BINARY, [...words, ...flags], { stdio: ['ignore', 'pipe', 'pipe'] });
    process.once('exit', () => child.kill('SIGINT'));
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
    cluster.child = child;
    cluster.ended = once(child, 'close');
    await new Promise((resolve, reject) => {
      let output = '';
      for (const stream of [child.stdout, child.stderr]) {
        stream.on('data', (chunk) => {
          output += chunk;
          if (output.includes('ready in')) resolve();
        });
      }
      cluster.ended.then(() => reject(new Error(`atoll dev has ended:\n${output}`)), reject);
    });
    if (secure) cluster.access = { ca: await cluster.read('ca.crt'), apiKey: await cluster.read('admin-key') };
    return cluster;
  }

  client(options = {}) {
    return new Client({ endpoints: this.endpoints, timeoutMs: PATIENT_MS, ...this.access, ...options });
  }

  /** The router of a host, counted from 0. A single host stands for all. */
  endpoint(host) {
    return this.endpoints[host % this.endpoints.length];
  }

  /** The bucket as each host serves it. */
  viaEachHost(bucket) {
    return this.endpoints.map((endpoint) => this.client({ endpoints: [endpoint] }).bucket(bucket));
  }

  read(file) {
    return readFile(join(this.data, file), 'utf8');
  }

  async atoll(...words) {
    const env = { ...process.env, ATOLL_TIMEOUT_MS: String(PATIENT_MS) };
    return (await run(BINARY, words, { cwd: this.folder, env })).stdout;
  }

  makeLww(bucket) {
    return this.#set(bucket, ['--reconciliation', 'lww'], /"lww"/);
  }

  makeSessions(bucket) {
    return this.#set(bucket, ['--delete-wins', '--touch-interval-s', '10m'], /"delete_wins":true/);
  }

  setTtl(bucket, seconds, ...flags) {
    return this.#set(bucket, ['--ttl-s', String(seconds), ...flags], new RegExp(`"ttl_s":${seconds}`));
  }

  enableFeed(bucket, seconds = 600) {
    return this.#set(bucket, ['--feed-s', String(seconds)], new RegExp(`"feed_s":${seconds}`));
  }

  /** Returns when all routers know of it. */
  async #set(bucket, flags, shown) {
    await this.atoll('bucket', 'set', bucket, ...flags, '--endpoint', this.endpoints[0]);
    for (const endpoint of this.endpoints) {
      await eventually(async () => assert.match(await (await fetch(`${endpoint}/v1/buckets/${bucket}`)).text(), shown));
    }
  }

  dev(verb, host, ...flags) {
    return this.atoll('dev', verb, String(host), ...flags, '--data', this.data);
  }

  async stop() {
    this.child.kill('SIGINT');
    await this.ended;
    await rm(this.folder, { recursive: true, force: true });
  }
}

export const texts = (read) => read.siblings.map((version) => version.text()).sort();

export async function collect(iterable) {
  const all = [];
  for await (const one of iterable) all.push(one);
  return all;
}
