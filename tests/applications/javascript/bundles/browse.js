// Serves this folder on a port, runs page.js in Chromium with and without a bundler, and prints the results.

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { build } from 'esbuild';
import { chromium } from 'playwright-core';

const FLAGS = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
const IMPORTS = JSON.stringify({ imports: { 'atoll-client': '/node_modules/atoll-client/dist/index.js' } });
const PAGES = {
  '/bundled': '<script type="module" src="/bundle.js"></script>',
  '/plain': `<script type="importmap">${IMPORTS}</script><script type="module" src="/page.js"></script>`,
};

const [executablePath, port, endpoint] = process.argv.slice(2);
await build({ entryPoints: ['page.js'], bundle: true, format: 'esm', outfile: 'bundle.js' });
const server = createServer(async ({ url }, response) => {
  const body = PAGES[url] ?? (await readFile(`.${new URL(url, 'file:').pathname}`).catch(() => undefined));
  response.writeHead(body ? 200 : 404, { 'content-type': url in PAGES ? 'text/html' : 'text/javascript' }).end(body);
});
await once(server.listen(Number(port), '127.0.0.1'), 'listening');
const browser = await chromium.launch({ executablePath, args: FLAGS });
try {
  const page = await browser.newPage();
  page.on('pageerror', (error) => console.error(error));
  const results = {};
  for (const path of Object.keys(PAGES)) {
    await page.goto(`http://127.0.0.1:${port}${path}`, { timeout: 120_000 });
    results[path] = await page.evaluate((args) => globalThis.visit(...args), [endpoint, path]);
  }
  console.log(JSON.stringify(results));
} finally {
  await browser.close();
  server.close();
}
