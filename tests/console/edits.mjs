// An operator edits and deletes keys while another client renews, changes or deletes them.

import assert from 'node:assert/strict';
import { Browser } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { binary, run, tools } from './script.mjs';

const JSON_TYPE = { 'Content-Type': 'application/json' };
const BUCKETS = { notes: {}, carts: { ttl_s: '30d' }, visits: { reconciliation: 'lww', ttl_s: '1d' }, sessions: { delete_wins: true, ttl_s: '30m' } };

// Plain values and maps, in each kind of bucket. Only a last-write-wins bucket can touch a plain value.
const SUBJECTS = [
  { bucket: 'notes', isMap: false }, { bucket: 'notes', isMap: true }, { bucket: 'carts', isMap: false }, { bucket: 'carts', isMap: true },
  { bucket: 'visits', isMap: false, isTouched: true }, { bucket: 'sessions', isMap: false, isTouched: true },
];

const cluster = await Cluster.start(binary, 1, 0);
const browser = await Browser.open(tools, cluster.router());
const { page } = browser;
const field = (name) => page.locator(`#editor [name=${name}]`);

// The other client, with one key.
class Customer {
  constructor(subject, name) {
    Object.assign(this, subject, { path: `${subject.bucket}/${name}-${subject.isMap ? 'map' : 'plain'}` });
  }

  #send(query, options) {
    return cluster.request(`/v1/kv/${this.path}?${query}`, options);
  }

  async read() {
    const response = await this.#send('');
    const header = (name) => response.headers.get(name);
    const text = await response.text();
    return { status: response.status, text, context: header('x-atoll-context'), expiry: header('x-atoll-expires-at'), type: header('content-type'), device: header('x-atoll-meta-device'), custom: header('x-atoll-custom-expiry') };
  }

  async write(books, query = 'ttl_s=1h', headers = { ...JSON_TYPE, 'X-Atoll-Meta-Device': 'phone' }) {
    if (this.isMap) return this.#send(query, { method: 'POST', body: JSON.stringify({ update: { book: { set: books }, pen: { set: 1 } } }) });
    const { context } = await this.read();
    return this.#send(query, { method: 'PUT', body: JSON.stringify({ book: books, pen: 1 }), headers: { ...headers, ...(context && { 'X-Atoll-Context': context }) } });
  }

  // Returns the new expiry. '0' removes it.
  async renew(ttl) {
    const query = ttl === '0' ? 'expiry=never' : `ttl_s=${ttl}`;
    if (this.isMap || this.isTouched) await this.#send(query, { method: 'PATCH' });
    else await this.write(1, query);
    return (await this.read()).expiry;
  }

  delete() {
    return this.#send('', { method: 'DELETE' });
  }
}

// Stores a key with one book, and enters five in its editor.
async function edit(subject, name) {
  const customer = new Customer(subject, name);
  await customer.write(1);
  await browser.openKeys(`/${customer.path}`);
  await browser.sees('#key-place', customer.path.split('/')[1]);
  await browser.press('Edit');
  await field('text').fill('{"book":5,"pen":1}');
  return customer;
}

async function save(customer, expiry, button = 'Save', message = /^Saved\.$/) {
  await browser.press(button);
  await browser.sees('#key-message', message);
  const stored = await customer.read();
  assert.deepEqual([stored.status, stored.text, stored.expiry], [200, '{"book":5,"pen":1}', expiry], customer.path);
  return stored;
}

async function refused(customer, words) {
  const before = await customer.read();
  await browser.press('Save');
  await browser.sees('#editor-trouble', words);
  const after = await customer.read();
  assert.deepEqual([after.status, after.context, after.expiry], [before.status, before.context, before.expiry], customer.path);
  assert.equal(await field('text').inputValue(), '{"book":5,"pen":1}');
}

// Runs `meanwhile` after the console has sent its next write, and before the router gets it.
async function beforeNextWrite(meanwhile) {
  let isDone = false;
  await page.route('**/v1/kv/**', async (route) => {
    if (!isDone && route.request().method() !== 'GET') {
      isDone = true;
      await meanwhile();
    }
    await route.continue();
  });
}

const forEach = (body) => async () => {
  for (const subject of SUBJECTS) await body(subject);
  browser.forgive();
};

const steps = [
  ['an edit keeps the expiry that the key has when it is saved, or none', forEach(async (subject) => {
    for (const ttl of ['90d', '10m', '0']) {
      const customer = await edit(subject, `renewed-${ttl}`);
      await save(customer, await customer.renew(ttl));
    }
  })],
  ['an expiry that comes from the bucket still slides after an edit, and a custom one stays custom', async () => {
    for (const bucket of ['carts', 'visits', 'sessions']) {
      for (const [name, query] of [['sliding', ''], ['custom', 'ttl_s=5m']]) {
        const customer = await edit({ bucket, isMap: false }, name);
        await customer.write(1, query);
        const { expiry } = await customer.read();
        const stored = await save(customer, expiry);
        assert.equal(stored.custom, name === 'custom' ? expiry : null, customer.path);
      }
    }
  }],
  ['the editor counts down to the expiry', async () => {
    const customer = await edit({ bucket: 'notes', isMap: false }, 'countdown');
    await customer.renew('10');
    await browser.press('Cancel');
    await browser.press('Edit');
    await browser.sees('#editor [name=expiry]', /unchanged \(expired, unless renewed\)/);
  }],
  ['a renewal that arrives during the save is kept', forEach(async (subject) => {
    const customer = await edit(subject, 'race');
    let expiry;
    await beforeNextWrite(async () => { expiry = await customer.renew('90d'); });
    await browser.press('Save');
    await browser.sees('#key-message', /^Saved\.$/);
    await page.unroute('**/v1/kv/**');
    const stored = await customer.read();
    assert.deepEqual([stored.text, stored.expiry], ['{"book":5,"pen":1}', expiry], customer.path);
  })],
  ['a key that has expired or was deleted does not come back', forEach(async (subject) => {
    for (const [name, end] of [['expired', (customer) => customer.renew('1')], ['deleted', (customer) => customer.delete()]]) {
      const customer = await edit(subject, name);
      await end(customer);
      await cluster.until('gone', async () => (await customer.read()).status === 404);
      await refused(customer, /Not saved: the key has expired or was deleted/);
    }
  })],
  ['a value that has changed is not overwritten, and gets no sibling', forEach(async (subject) => {
    const customer = await edit(subject, 'changed');
    await customer.write(2);
    await refused(customer, /Not saved: another client has changed this key/);
    await browser.shoot(`conflict-${subject.isMap ? 'map' : 'plain'}`);
    await browser.press('Cancel');
    await browser.sees('.sibling pre', /"book": 2/);
  })],
  ['on request, the edits of a map are merged with those of others, unless it is gone', async () => {
    for (const isDeleted of [false, true]) {
      const customer = await edit({ bucket: 'carts', isMap: true }, `merged-${isDeleted}`);
      await customer.write(2, 'ttl_s=90d');
      await refused(customer, /another client has changed this key/);
      if (!isDeleted) {
        await save(customer, (await customer.read()).expiry, 'Merge my edits with theirs', /^Saved\. The result includes the changes of the other client/);
        continue;
      }
      await beforeNextWrite(() => customer.delete());
      await browser.press('Merge my edits with theirs');
      await browser.sees('#editor-trouble', /has expired or was deleted/);
      await page.unroute('**/v1/kv/**');
      assert.equal((await customer.read()).status, 404);
    }
    browser.forgive();
  }],
  ['metadata and the content type stay as they are at the save, and both sides cannot edit them', async () => {
    const theirs = { 'Content-Type': 'application/vnd.cart+json', 'X-Atoll-Meta-Device': 'laptop' };
    const customer = await edit({ bucket: 'carts', isMap: false }, 'described');
    await customer.write(1, 'ttl_s=2h', theirs);
    const stored = await save(customer, (await customer.read()).expiry);
    assert.deepEqual([stored.type, stored.device], Object.values(theirs));
    const second = await edit({ bucket: 'carts', isMap: false }, 'described-twice');
    await field('meta').fill('device: console');
    await second.write(1, 'ttl_s=2h', theirs);
    await refused(second, /another client has changed this key/);
    browser.forgive();
  }],
  ['a file replaces the content, and not its type', async () => {
    const customer = await edit({ bucket: 'carts', isMap: false }, 'uploaded');
    await field('file').setInputFiles({ name: 'cart.txt', mimeType: 'text/plain', buffer: Buffer.from('{"book":5,"pen":1}') });
    const stored = await save(customer, (await customer.read()).expiry);
    assert.equal(stored.type, 'application/json');
  }],
  ['a merge is refused if a sibling has expired, and does not blame another client alone', async () => {
    const put = (body, query, headers) => cluster.request(`/v1/kv/notes/pair?${query}`, { method: 'PUT', body, headers });
    const first = await put('first', 'ttl_s=1h');
    await put('second', 'ttl_s=1h');
    await browser.openKeys('/notes/pair');
    await browser.press('Merge');
    await put('first', 'ttl_s=1', { 'X-Atoll-Context': first.headers.get('x-atoll-context') });
    await cluster.until('expired', async () => (await cluster.request('/v1/kv/notes/pair')).status === 200);
    await field('save').click();
    await browser.sees('#editor-trouble', /Not saved: a sibling has expired, or another client/);
    browser.forgive();
  }],
  ['a delete does to the writes of others what its dialog says', async () => {
    const rows = [
      ['notes', /Writes made after this page read the key are kept/, /written concurrently, and remains/, 200],
      ['visits', /If another client has changed the value .* nothing is deleted/, /Not deleted: another client/, 200],
      ['sessions', /saves made since this page read the key, and concurrent saves, are deleted too/, /^Deleted\.$/, 404],
    ];
    for (const [bucket, promise, result, status] of rows) {
      const customer = await edit({ bucket, isMap: false }, 'doomed');
      await browser.press('Cancel');
      await browser.press('Delete …');
      await browser.sees('dialog[open]', promise);
      await customer.write(2);
      await browser.press('Delete');
      await browser.sees('#key-message', result);
      assert.equal((await customer.read()).status, status, bucket);
      assert.equal(await page.getByRole('button', { name: 'Reload' }).count(), 1);
    }
    browser.forgive();
  }],
  ['Enter opens the bucket that was typed, not one that contains its name', async () => {
    await browser.openKeys('');
    await page.getByLabel('Find a bucket').fill('cart');
    await browser.sees('#bucket-table tbody', /^carts/);
    await page.keyboard.press('Enter');
    await browser.sees('#key-place', /^Buckets›cart$/);
  }],
  ['a key with more siblings than are shown names the remedy', async () => {
    for (let count = 0; count < 13; count += 1) await cluster.request('/v1/kv/notes/many', { method: 'PUT', body: String(count) });
    await browser.openKeys('/notes/many');
    await browser.sees('#key-answer .note', /1 further sibling not shown.*atoll get --json.*atoll put --context/);
  }],
  ['ages and expiries follow the clock of the cluster, whatever that of the browser says', async () => {
    for (const hours of [3, -3]) {
      const customer = await edit({ bucket: 'carts', isMap: false }, `clock${hours}`);
      await page.evaluate((offsetMs) => {
        const realNow = Date.now;
        Date.now = () => realNow() + offsetMs;
      }, hours * 3_600_000);
      await save(customer, (await customer.read()).expiry);
      await browser.sees('.facts', /Written(\d+ min ?)?(\d+ s)? agoExpiresin (1 h|5\d min( \d+ s)?)ETag/);
      await browser.press('Edit');
      await browser.sees('#editor [name=expiry]', /unchanged \(in (1 h|5\d min( \d+ s)?)\)/);
      await browser.sees('#freshness', /live$/);
    }
  }],
];

for (const [bucket, props] of Object.entries(BUCKETS)) await cluster.request(`/v1/buckets/${bucket}`, { method: 'PATCH', headers: JSON_TYPE, body: JSON.stringify(props) });
await cluster.until('known to the router', async () => (await cluster.json('/v1/ring')).delete_wins?.includes('sessions'));
await run(browser, cluster, steps);
