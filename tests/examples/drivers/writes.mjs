// The JavaScript client's driver for test_writes.py, which describes the requests.

import { createInterface } from 'node:readline';
import { AtollError, Client, DELETE, KEEP } from 'atoll-client';

const CHANGES = {
  increment: { update: { count: { increment: 1 } } },
  set: { update: { count: { set: 5 } } },
  remove: { update: { tags: { remove: ['theirs'] } } },
  drop: { drop: ['count'] },
};
const UPDATE_OPTIONS = {
  meta: { meta: { editor: 'me' } },
  no_meta: { meta: {} },
  type: { contentType: 'text/csv' },
  one: { r: 1, w: 1, pr: 1, pw: 1 },
};

const client = new Client({ endpoints: [process.env.ATOLL_ENDPOINT], timeoutMs: 60_000 });
let read;
let lastError;

function merge(siblings, result) {
  const texts = siblings.map((version) => version.text()).sort();
  const text = [...texts, 'mine'].join('+');
  const action = texts.includes('theirs') ? KEEP : DELETE;
  return { text, bytes: Buffer.from(text), json: { json: { text } }, delete: action }[result];
}

const actions = {
  async read(bucket, key) {
    read = await bucket.get(key);
  },
  write(bucket, key, action, basis) {
    const options = basis === 'context' ? { context: read.context } : { ifMatch: read.etag };
    if (action === 'put') return bucket.put(key, 'mine', options);
    if (action === 'delete') return bucket.delete(key, options);
    if (action === 'touch') return bucket.touch(key, { ...options, ttlSeconds: 60 });
    return bucket.change(key, CHANGES[action], options);
  },
  batch_write(bucket, key, action) {
    const operation = action === 'delete' ? { op: 'delete' } : { op: 'change', change: CHANGES[action] };
    return client.batch([{ ...operation, bucket: bucket.name, key, context: read.context }]);
  },
  update(bucket, key, result, option) {
    return bucket.update(key, (siblings) => merge(siblings, result), UPDATE_OPTIONS[option]);
  },
  batch(bucket, first, other, again) {
    const operations = [first, other].map((key) => ({ op: 'change', bucket: bucket.name, key, change: { increment: 1 } }));
    return client.batch(operations, again && { idempotencyKey: lastError.idempotencyKey });
  },
  store(bucket, key, call, number) {
    const json = { total: Number(number) };
    if (call === 'put') return bucket.put(key, { json });
    if (call === 'update') return bucket.update(key, () => ({ json }));
    if (call === 'set') return bucket.change(key, { set: json });
    const operation = call === 'batch_put' ? { op: 'put', value: { json } } : { op: 'change', change: { set: json } };
    return client.batch([{ ...operation, bucket: bucket.name, key }]);
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, bucket, ...words] = line.split('\t');
  try {
    await actions[name](client.bucket(bucket), ...words);
    console.log('ok');
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    lastError = error;
    console.log(error.code === 'invalid_argument' ? 'refused' : error.code);
  }
}
