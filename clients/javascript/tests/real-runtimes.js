// Installs runtimes from npm, and starts programs in them.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { run } from './cluster.js';

export const STORY_RESULT = ['rain and sun', 'dana', 101, 'batch_failed', 'payload_too_large'];

/** Installs packages into a new folder of the test project, and returns its `node_modules`. */
export async function install(...packages) {
  const folder = resolve(await mkdtemp('runtime-'));
  const quiet = ['--loglevel=error', '--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline'];
  await run('npm', ['install', '--prefix', folder, ...quiet, ...packages]);
  return join(folder, 'node_modules');
}

/** Starts a program that ends with the test `t`. */
export function start(t, program, words, stdio) {
  const child = spawn(program, words, { stdio });
  const ended = once(child, 'exit');
  t.after(async () => {
    child.kill();
    await ended;
  });
  return child;
}

/** Bundles story-worker.js as Wrangler does, serves it in workerd, and returns a function that requests a path. */
export async function startWorker(t, modules, compatibility, options) {
  const folder = await mkdtemp('worker-');
  const bundling = ['--bundle', '--format=esm', '--conditions=workerd,worker,browser', `--outfile=${folder}/shop.js`];
  await run(join(modules, '.bin/esbuild'), ['story-worker.js', ...bundling]);
  const config = `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "shop", worker = (
          modules = [(name = "shop", esModule = embed "shop.js")],
          bindings = [(name = "OPTIONS", json = ${JSON.stringify(JSON.stringify(options))})],
          ${compatibility})),
        (name = "internet", network = (allow = ["local"])),
      ],
      sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "shop")],
    );`;
  await writeFile(`${folder}/config.capnp`, config);
  const workerd = join(modules, `@cloudflare/workerd-linux-${process.arch.replace('x', '')}/bin/workerd`);
  const words = ['serve', `${folder}/config.capnp`, '--control-fd=3'];
  const child = start(t, workerd, words, ['ignore', 'ignore', 'inherit', 'pipe']);
  for await (const line of createInterface(child.stdio[3])) {
    const { port } = JSON.parse(line);
    return async (path) => (await fetch(`http://127.0.0.1:${port}${path}`)).json();
  }
  throw new Error('workerd has ended');
}
