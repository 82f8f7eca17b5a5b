// Takes the steps of `test_carts.py` with the JavaScript client: JSON from standard input, and the carts that were read to standard output.
import { json } from 'node:stream/consumers';
import { Client } from 'atoll-client';

const steps = await json(process.stdin);
const urls = [...new Set(steps.map((step) => step.url))];
const clients = new Map(urls.map((url) => [url, new Client({ endpoints: [url], timeoutMs: 20_000 })]));

async function take({ url, key, action }) {
  const carts = clients.get(url).bucket('carts');
  if (typeof action === 'object') {
    await carts.change(key, action);
    return null;
  }
  const cart = await carts.get(key);
  if (action === 'check out') await carts.delete(key, { context: cart.context });
  return cart.json() ?? null;
}

const seen = [];
for (let first = 0; first < steps.length; first += 4) {
  seen.push(...(await Promise.all(steps.slice(first, first + 4).map(take))));
}
console.log(JSON.stringify(seen));
