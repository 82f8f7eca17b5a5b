// The client in real releases of Node.js, Bun and Deno, and in Chromium. worker.test.js has Cloudflare Workers.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { listen, startBalancer } from './balancer.js';
import { Cluster, run } from './cluster.js';
import { install, STORY_RESULT, start } from './real-runtimes.js';

const { arch } = process;
const BUN_ARCH = arch.replace('arm64', 'aarch64');
// The oldest supported release and the latest.
const NODE_VERSIONS = ['26.0.0', '26.15.1'];
const node = (version) => [`Node.js ${version}`, [`node-linux-${arch}`, version, 'bin/node']];
/** The package, its version, and the command in it. */
const RUNTIMES = {
  ...Object.fromEntries(NODE_VERSIONS.map(node)),
  Bun: [`@oven/bun-linux-${BUN_ARCH}`, '1.5.0', 'bin/bun'],
  Deno: [`@deno/linux-${arch}-glibc`, '2.9.6', 'deno', 'run', '--allow-net', '--allow-env'],
};

const [plain, secure] = await Promise.all([false, true].map((secure) => Cluster.start({ oneHost: true, secure })));
after(() => Promise.all([plain.stop(), secure.stop()]));
const identity = { key: await secure.read('tls.key'), cert: await secure.read('tls.crt') };
const caFile = join(secure.data, 'ca.crt');
const ENVIRONMENT = { NODE_EXTRA_CA_CERTS: caFile, DENO_CERT: caFile, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' };

for (const [runtime, [name, version, program, ...words]] of Object.entries(RUNTIMES)) {
  test(runtime, async (t) => {
    const modules = await install(`${name}@${version}`);
    async function play(part, settings, env = ENVIRONMENT) {
      const command = [...words, 'story-process.js', part, JSON.stringify(settings)];
      return JSON.parse((await run(join(modules, name, program), command, { env })).stdout);
    }
    const { endpoints } = plain;
    assert.deepEqual(await play('story', { endpoints }), STORY_RESULT);
    const trustingNothing = { ...ENVIRONMENT, NODE_EXTRA_CA_CERTS: undefined, DENO_CERT: undefined };
    const withCa = { endpoints: secure.endpoints, ...secure.access };
    assert.deepEqual(await play('story', withCa, trustingNothing), STORY_RESULT);
    assert.equal(await play('stub', { endpoints }), 'stub');

    const proxy = createServer((_, response) => response.writeHead(502).end());
    const proxyUrl = `http://127.0.0.1:${await listen(t, proxy)}`;
    let proxied = 0;
    proxy.on('connection', () => proxied++);
    const withProxy = { ...trustingNothing, NODE_USE_ENV_PROXY: '1', HTTP_PROXY: proxyUrl, HTTPS_PROXY: proxyUrl };
    for (const settings of [{ endpoints, bypassProxy: true }, withCa]) {
      assert.deepEqual(await play('story', settings, withProxy), STORY_RESULT);
    }
    assert.equal(proxied, 0);
    await once(proxy.close(), 'close');
    assert.equal(await play('refused', { endpoints: [proxyUrl] }), 'not_applied');

    if (name.startsWith('node-')) {
      assert.deepEqual(await play('besideUndici', { endpoints, bypassProxy: false }), STORY_RESULT);
      assert.deepEqual(await play('wrapped', { endpoints }), STORY_RESULT);
      const witness = createServer(({ headers }, response) =>
        response.writeHead(200, { 'x-atoll-context': 'c1' }).end('sec-fetch-mode' in headers ? 'fetch' : 'direct'),
      );
      assert.equal(await play('get', { endpoints: [`http://127.0.0.1:${await listen(t, witness)}`] }), 'direct');
    }

    const { url, forgetUrl } = await startBalancer(t, endpoints[0], identity);
    // The dispatcher of a Node.js application closes only the connection that has failed.
    for (const settings of [{ connections: 8 }, { connections: 1, bypassProxy: false }]) {
      assert.equal(await play('failover', { endpoints: [url], forgetUrl, ...settings }), 5);
    }
  });
}

test('Chromium', async (t) => {
  let page;
  const server = createServer(async (request, response) => {
    if (request.method === 'POST') server.emit('result', await json(request));
    const isScript = request.url.endsWith('.js');
    const body = isScript ? await readFile(`.${new URL(request.url, 'file:').pathname}`) : page;
    response.writeHead(200, { 'content-type': isScript ? 'text/javascript' : 'text/html' }).end(body);
  });
  const origin = `http://127.0.0.1:${await listen(t, server)}`;
  const cluster = await Cluster.start({ oneHost: true, flags: ['--allow-origin', origin] });
  t.after(() => cluster.stop());
  page = `<script type="importmap">{"imports": {"atoll-client": "/node_modules/atoll-client/dist/index.js"}}</script>
    <script type="module">
      import { story } from '/story.js';
      const result = await story({ endpoints: ${JSON.stringify(cluster.endpoints)} }).catch(String);
      await fetch('/', { method: 'POST', body: JSON.stringify(result) });
    </script>`;
  const offline = ['--disable-background-networking', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'];
  const profile = `--user-data-dir=${await mkdtemp('chromium-')}`;
  start(t, 'chromium', ['--headless', '--no-sandbox', '--disable-gpu', ...offline, profile, origin], 'ignore');
  assert.deepEqual(await once(server, 'result'), [STORY_RESULT]);
});
