// Plays a part in Node.js, Bun or Deno, and prints its result. The arguments are its name, and its settings as JSON.

import process from 'node:process';
import { Client } from 'atoll-client';
import { story } from './story.js';

const times = (count, make) => Array.from({ length: count }, make);

const parts = {
  story,
  /** Increments a counter five times after the balancer has forgotten its idle connections. */
  async failover({ forgetUrl, connections, ...options }) {
    const shop = new Client({ timeoutMs: 20_000, ...options }).bucket('shop');
    const key = crypto.randomUUID();
    await Promise.all(times(connections, () => shop.get(key)));
    await (await fetch(forgetUrl)).text();
    for (let n = 0; n < 5; n++) await shop.change(key, { increment: 1 });
    return (await shop.get(key)).json();
  },
  /** Loading undici 6 sets a global dispatcher that the `fetch` of Node.js 26 cannot use. */
  async besideUndici(options) {
    await import('undici');
    return story(options);
  },
  async wrapped(options) {
    const builtIn = fetch;
    globalThis.fetch = (...all) => builtIn(...all);
    return story(options);
  },
  async get(options) {
    return (await new Client({ timeoutMs: 60_000, ...options }).bucket('shop').get('k')).text();
  },
  /** The outcome of a write that cannot connect. */
  async refused(options) {
    const write = new Client(options).bucket('shop').put('k', 'v');
    return write.catch((error) => error.outcome);
  },
  async stub(options) {
    globalThis.fetch = async () => new Response('stub', { headers: { 'x-atoll-context': 'c1' } });
    return (await new Client(options).bucket('shop').get('k')).text();
  },
};

const [name, settings] = process.argv.slice(2);
console.log(JSON.stringify(await parts[name](JSON.parse(settings))));
