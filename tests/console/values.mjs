// Steps of console.mjs: an operator reads, creates, edits, merges and deletes plain values.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';

const JSON_TYPE = { 'Content-Type': 'application/json' };

// What JSON.parse would change: numbers, the order of names, a repeated name, an escape.
const EXACT = '{"id":1234567890123456789,"price":1.10,"huge":1e999,"2":-0,"a":"\\u00e4","a":[]}';

export function valueSteps(browser, cluster) {
  const { page, complaints } = browser;
  const put = (path, body, headers = JSON_TYPE, host = 1) => cluster.request(`/v1/kv/${path}`, { method: 'PUT', body, headers, host });
  // So that the next version is the later one, although the clocks of hosts differ a little.
  const putEarlier = (...request) => put(...request).then(() => page.waitForTimeout(200));
  const get = (path) => cluster.request(`/v1/kv/${path}`);
  const stored = async (path) => (await get(path)).text();
  const field = (name) => page.locator(`#editor [name=${name}]`);
  const press = (name) => browser.press(name);

  async function overwrite(path, body) {
    const { headers } = await get(path);
    await put(path, body, { ...JSON_TYPE, 'X-Atoll-Context': headers.get('x-atoll-context') }, 2);
  }

  async function edit(path, text) {
    await browser.openKeys(`/${path}`);
    await press('Edit');
    await field('text').fill(text);
  }

  async function save(name = 'Save') {
    await press(name);
    await browser.sees('#key-message', /^Saved/);
  }

  return [
    ['a value is shown as it is stored, and an edit changes only what was typed', async () => {
      await put('shop/exact?ttl_s=3600', EXACT, { 'Content-Type': 'application/vnd.shop+json', 'X-Atoll-Meta-Device': 'phone' });
      const before = (await get('shop/exact')).headers;
      await browser.openKeys('/shop/exact');
      await browser.sees('.sibling pre', /"id": 1234567890123456789,\s+"price": 1\.10,/);
      assert.equal((await browser.text('.sibling pre')).replace(/\s/g, ''), EXACT);
      await browser.sees('.facts', /vnd\.shop\+json.*Expiresin (1 h|5\d min).*device phone/);
      await browser.shoot('value');
      await press('Raw');
      assert.equal(await browser.text('.sibling pre'), EXACT);
      await press('Edit');
      const text = await field('text').inputValue();
      await field('text').fill(`${text},`);
      await press('Save');
      await browser.sees('#editor-trouble', /Not saved: invalid JSON/);
      await field('text').fill(text.replace('1.10', '2.50'));
      await browser.shoot('edit');
      await save();
      const after = await get('shop/exact');
      assert.equal(await after.text(), EXACT.replace('1.10', '2.50'));
      for (const name of ['content-type', 'x-atoll-meta-device', 'x-atoll-expires-at']) assert.equal(after.headers.get(name), before.get(name));

      await put('shop/lines', 'one\r\ntwo\r\n', { 'Content-Type': 'text/csv' });
      await edit('shop/lines', 'one\nthree\n');
      await field('meta').fill('Größe: 1');
      await press('Save');
      await browser.sees('#editor-trouble', /in ASCII/);
      await field('meta').fill('size: 1');
      await save();
      assert.equal(await stored('shop/lines'), 'one\r\nthree\r\n');
      assert.deepEqual(complaints, []);
    }],
    ['a delete leaves what was written since the read', async () => {
      await put('shop/race', '{"by":"nobody"}');
      await put('shop/race', '{"by":"other"}');
      await browser.openKeys('/shop/race');
      await browser.sees('#versions-title', '2 siblings');
      await press('Delete …');
      await browser.sees('dialog[open]', /deletes the 2 versions of race in shop.*after this page read the key are kept/);
      await browser.shoot('delete', {});
      await overwrite('shop/race', '{"by":"late"}');
      await press('Delete');
      await browser.sees('#key-message', /written concurrently, and remains/);
      assert.equal(await stored('shop/race'), '{"by":"late"}');
      await press('Delete …');
      await press('Cancel');
      assert.equal((await get('shop/race')).status, 200);
      await browser.deleteKey();
      assert.equal((await get('shop/race')).status, 404);
      await page.getByRole('link', { name: 'Create it' }).click();
      await field('text').fill('{"by":"again"}');
      await save('Create');
      assert.equal(await stored('shop/race'), '{"by":"again"}');
      browser.forgive();
    }],
    ['an object is created from a file in a new bucket, and never over another', async () => {
      const picture = await page.locator('.brand').screenshot();
      await browser.openKeys('');
      await page.getByRole('link', { name: 'New object' }).click();
      await field('bucket').fill('shop');
      await field('key').fill('exact');
      await field('text').fill('1');
      await browser.shoot('new-object');
      await press('Create');
      await browser.sees('#editor-trouble', /this key exists/);
      await field('bucket').fill('logos');
      await field('key').fill('ä/');
      await field('file').setInputFiles({ name: 'logo.png', mimeType: 'image/png', buffer: picture });
      await field('expiry').selectOption('after');
      await field('ttl').fill('2h');
      await save('Create');
      await page.locator('.sibling canvas').waitFor();
      await browser.sees('.facts', /image\/png.*Expiresin (2 h|1 h 5\d min)/);
      await browser.shoot('picture');
      await press('Edit');
      await field('expiry').selectOption('never');
      await save();
      await browser.sees('.facts', /image\/png.*Expiresnever/);
      const [download] = await Promise.all([page.waitForEvent('download'), press('Download')]);
      assert.equal(download.suggestedFilename(), 'logo.png');
      assert.deepEqual(await readFile(await download.path()), picture);
      assert.deepEqual(Buffer.from(await (await get('logos/%C3%A4/logo.png')).arrayBuffer()), picture);
      await page.locator('#key-place').getByRole('link', { name: 'Buckets' }).click();
      await browser.sees('#bucket-table tr', /^logos1/);
      browser.forgive();
    }],
    ['siblings show where they differ, and a merge begins with one of them, whole', async () => {
      const versions = ['{"id":9007199254740993,"city":"Oslo","zip":"0150","items":["book"],"coupon":"SPRING"}', '{"id":9007199254740993,"city":"Bergen","zip":"5003","items":["book","pen"]}'];
      for (const [index, text] of versions.entries()) await putEarlier(`drafts/bob?ttl_s=${1200 / (index + 1)}`, text, { ...JSON_TYPE, [`X-Atoll-Meta-Device${index}`]: 'yes' }, index + 1);
      await browser.openKeys('/drafts/bob');
      await browser.sees('.differences', /They differ in city zip items coupon $/);
      const marked = (version) => page.locator(`.sibling:nth-child(${version}) pre mark`).allTextContents().then((all) => all.join('').replace(/\s/g, ''));
      assert.equal(await marked(1), '"city":"Bergen","zip":"5003","pen"');
      assert.equal(await marked(2), '"city":"Oslo","zip":"0150","coupon":"SPRING"');
      await browser.illustrate('console-key', page, { fullPage: true, clip: await browser.downTo('#key-answer', '.place') });
      await press('Merge');
      assert.equal((await field('text').inputValue()).replace(/\s/g, ''), versions[1]);
      await browser.shootBoth('merge');
      await page.getByRole('button', { name: 'Start from this' }).last().click();
      await browser.sees('#editor-title', /version 2/);
      await save('Replace the 2 versions with this');
      const merged = await get('drafts/bob');
      assert.equal(await merged.text(), versions[0]);
      assert.deepEqual([0, 1].map((index) => merged.headers.get(`x-atoll-meta-device${index}`)), ['yes', null]);
      assert.ok(Date.parse(merged.headers.get('x-atoll-expires-at')) - Date.now() > 900_000, 'the longer life is kept');

      for (const host of [1, 2]) await putEarlier('carts/bytes', new Uint8Array([255, 0, host]), {}, host);
      await browser.openKeys('/carts/bytes');
      await browser.sees('.sibling:nth-child(2) pre', /ff 00 01/);
      await press('Merge');
      await browser.sees('#editor', /cannot be edited as text/);
      await save('Replace the 2 versions with this');
      assert.deepEqual([...new Uint8Array(await (await get('carts/bytes')).arrayBuffer())], [255, 0, 2]);
      assert.deepEqual(complaints, []);
    }],
  ];
}

// Host 2 is stopped. Buckets, listings and writes work all the same.
export async function browseWithoutHost(browser, cluster) {
  const { page } = browser;
  await browser.goTo('keys');
  await browser.sees('#bucket-table tr', /^photos254/);
  await page.getByRole('link', { name: 'orders' }).click();
  await browser.sees('.names tr', /^order-1001application\/json\d+ B.* ago/);
  await page.getByRole('link', { name: 'order-1001' }).click();
  await browser.sees('#key-answer tr', /host-2.*unreachable/);
  await browser.press('Edit');
  await page.locator('#editor [name=text]').fill('{"paid":true}');
  await browser.press('Save');
  await browser.sees('#key-message', /^Saved\.$/);
  await browser.shoot('host-stopped-key');
  assert.equal(await (await cluster.request('/v1/kv/orders/order-1001', { host: 3 })).text(), '{"paid":true}');
  await browser.deleteKey();
  assert.equal((await cluster.request('/v1/kv/orders/order-1001', { host: 3 })).status, 404);
  browser.forgive();
}
