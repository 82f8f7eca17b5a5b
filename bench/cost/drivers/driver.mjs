// The JavaScript client for `just cost clients`. clients.py describes the commands.

import { Agent, get } from 'node:http';
import { createInterface } from 'node:readline';

const KEYS = 1000;
const VALUE = 'x'.repeat(1024);
const AT_ONCE = 16;

const [url, library] = process.argv.slice(2);
const { Client } = await import(library);
const client = new Client({ endpoints: [url], timeoutMs: 60_000 });
const sessions = client.bucket('sessions');
const texts = client.bucket('text');
const agent = new Agent({ keepAlive: true });

function bare(key) {
  return new Promise((resolve, reject) => {
    get(`${url}/v1/kv/text/${key}`, { agent }, (response) => {
      const chunks = [];
      response.on('data', (chunk) => chunks.push(chunk));
      response.on('end', () => resolve(Buffer.concat(chunks).length));
    }).on('error', reject);
  });
}

async function readAll(bucket) {
  const results = await client.batch(Array.from({ length: KEYS }, (_, n) => ({ op: 'get', bucket, key: `key${n}` })));
  return results.at(-1).result.only().bytes.length;
}

/** Each has the number of its calls at once. */
const OPERATIONS = {
  bare: [AT_ONCE, bare],
  get: [AT_ONCE, async (key) => (await texts.get(key)).only().bytes.length],
  save: [AT_ONCE, (key) => sessions.put(key, VALUE).then(() => VALUE.length)],
  text: [1, () => readAll('text')],
  binary: [1, () => readAll('binary')],
};

for await (const command of createInterface(process.stdin)) {
  const [name, count] = command.split(' ');
  const [atOnce, operate] = OPERATIONS[name];
  let started = 0;
  let total = 0;
  const work = async () => {
    while (started < Number(count)) {
      const bytes = await operate(`key${started++ % KEYS}`);
      total += bytes;
    }
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  console.log(String(total));
}
