// Each kind of API key gets a console with what it may see, and without false alarms.

import assert from 'node:assert/strict';
import { Browser } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { binary, run, tools } from './script.mjs';

const cluster = await Cluster.start(binary, 1, 0, { secure: true });
const browser = await Browser.open(tools, cluster.router(), { ignoreHTTPSErrors: true });
const { page } = browser;

async function signIn(key) {
  if (await page.locator('dialog[open]').count() === 0) await browser.press('API key');
  await page.locator('dialog[open] input').fill(key);
  await page.keyboard.press('Enter');
  await page.locator('dialog[open]').waitFor({ state: 'detached' });
}

async function assertCalm(pages) {
  await browser.sees('#pages', new RegExp(`^${pages.join('')}$`));
  await browser.goTo('overview');
  await browser.sees('.tile', /Healthy/);
  await browser.sees('#hosts tbody tr', /^host-1● reachable/);
  await browser.sees('#router-requests', /Reads/);
  await browser.sees('#freshness', /live$|slowed by a rate limit$/);
  await cluster.until('without an alarm', async () => await page.locator('#alarms .note, dialog[open]').count() === 0);
}

const offered = () => page.locator('#key-view :is(button, .button):visible').allTextContents();

async function create(key, type = 'plain') {
  await browser.openKeys('/carts');
  await page.getByRole('link', { name: 'New object' }).click();
  await page.locator('#editor [name=key]').fill(key);
  await page.locator('#editor [name=type]').selectOption(type);
  await page.locator('#editor [name=text]').fill('7');
  await browser.press('Create');
}

const OF_ALL = ['Overview', 'Keys'];
const OF_ADMIN = ['Overview', 'Traffic', 'Movement', 'Keys', 'Membership'];

const steps = [
  ['each kind of key sees its pages, and is refused nothing unasked', async () => {
    for (const bucket of ['carts', 'orders']) await cluster.until('written', () => cluster.atoll('put', bucket, 'alice', '{"book":1}').then(() => true));
    await page.goto(`${browser.origin}/console/#overview`);
    await browser.sees('dialog[open]', /requires an API key/);
    const forbidden = [];
    page.on('response', (response) => response.status() === 403 && forbidden.push(response.url()));
    const kinds = [['read', 'cart*'], ['write', '*'], ['read,write,delete,list', '*'], ['replicate'], ['read', '*', '--requests-per-s', '5'], ['admin']];
    for (const [index, [scope, ...more]] of kinds.entries()) {
      await signIn(await cluster.newKey(`kind-${index}`, scope, ...more));
      await assertCalm({ admin: OF_ADMIN, replicate: ['Overview'] }[scope] ?? OF_ALL);
      if (index === 0) await browser.shoot('key-of-a-reader');
    }
    assert.deepEqual(forbidden, []);
    browser.forgive();
  }],
  ['a page for administrators says what it needs', async () => {
    await browser.goTo('traffic');
    await signIn(await cluster.newKey('app', 'read,list', 'cart*,notes'));
    for (const name of ['traffic', 'movement', 'membership']) {
      await page.goto(`${browser.origin}/console/#${name}`);
      await browser.sees('#denied:visible', /needs an API key with the scope 'admin'/);
      assert.ok(await page.locator('#content').isHidden());
    }
    await browser.shoot('page-denied');
    await assertCalm(OF_ALL);
  }],
  ['a refusal names the buckets of the key', async () => {
    await browser.goTo('keys');
    await browser.sees('#key-words', /^1 bucket with/);
    await browser.openKeys('/orders');
    await browser.sees('#key-list .note', /limited to the buckets 'cart\*', 'notes'/);
    await browser.openKeys('/orders/alice');
    await browser.sees('#key-message', /limited to the buckets 'cart\*', 'notes'/);
    assert.equal(await page.locator('dialog[open]').count(), 0, 'the page says it, and nothing pops up');
    browser.forgive();
  }],
  ['a reader is offered no changes, and is told what the replicas need', async () => {
    await browser.openKeys('');
    await browser.sees('#bucket-table', /carts/);
    await page.getByRole('link', { name: 'New object' }).waitFor({ state: 'hidden' });
    await page.getByRole('link', { name: 'carts' }).click();
    await browser.sees('.names', /alice/);
    assert.deepEqual(await offered(), ['List keys', 'Open key']);
    await page.getByRole('link', { name: 'alice' }).click();
    await browser.sees('#key-answer', /Querying the replicas needs an API key with the scope 'admin'/);
    assert.deepEqual(await offered(), ['Indented', 'Raw', 'Reload', 'Download']);
    await browser.shoot('object-of-a-reader');
    assert.deepEqual(browser.complaints, []);
  }],
  ['a key that may only read opens a key by its name', async () => {
    await signIn(await cluster.newKey('getter', 'read', 'cart*'));
    await browser.openKeys('/carts');
    await cluster.until('offered what works', async () => (await offered()).join() === 'Open key');
    await page.getByLabel('Key or prefix').fill('alice');
    await page.keyboard.press('Enter');
    await browser.sees('.sibling pre', /"book": 1/);
  }],
  ['a key that may only write creates objects, after a warning that they may exist', async () => {
    await signIn(await cluster.newKey('writer', 'write', 'cart*'));
    await browser.openKeys('/carts');
    await browser.sees('#key-list', /Listing keys needs an API key with the scope 'list'/);
    await cluster.until('offered what works', async () => (await offered()).join() === 'New object');
    await browser.shoot('bucket-of-a-writer');
    for (const type of ['plain', 'counter']) {
      await create(type, type);
      await browser.sees('#editor-trouble', /^Not saved: without the scope 'read', this API key cannot check whether the key exists/);
      await browser.shoot('new-object-of-a-writer');
      await browser.press('Store it anyway');
      await browser.sees('#key-answer .note.ok', /^Saved\. Showing the value needs an API key with the scope 'read'/);
      assert.equal((await cluster.atoll('get', 'carts', type)).trim(), '7');
    }
    assert.deepEqual(browser.complaints, []);
  }],
  ['a key with a rate limit works, without an alarm', async () => {
    await signIn(await cluster.newKey('slow', 'read,list,write', '*', '--requests-per-s', '2'));
    await page.evaluate(() => {
      window.alarms = new Set();
      const record = () => {
        for (const one of document.querySelectorAll('.note.bad, .note.warn, .state.bad, #editor-trouble:not(:empty)')) window.alarms.add(one.textContent);
      };
      new MutationObserver(record).observe(document.body, { childList: true, subtree: true });
    });
    await assertCalm(OF_ALL);
    await browser.sees('#freshness', /slowed by a rate limit/);
    await browser.shoot('key-with-a-limit', {});
    for (const key of ['first', 'second', 'third']) {
      await create(key);
      await browser.press('Edit');
      await page.locator('#editor [name=text]').fill('8');
      await browser.press('Save');
      await browser.sees('.sibling pre', /^8$/);
    }
    assert.deepEqual(await page.evaluate(() => [...window.alarms]), []);
    browser.forgive();
  }],
  ['a revoked key is named, and the edit survives the next sign-in', async () => {
    await signIn(await cluster.newKey('editor', 'read,write', 'cart*'));
    await assertCalm(OF_ALL);
    await browser.openKeys('/carts/alice');
    await browser.press('Edit');
    await page.locator('#editor [name=text]').fill('{"book":2}');
    await cluster.atoll('keys', 'revoke', 'editor', '--version', '1');
    await browser.sees('dialog[open]', /This API key has been revoked/);
    await page.keyboard.press('Escape');
    await browser.sees('#alarms', /This API key has been revoked/);
    assert.ok(await page.locator('#content').isHidden());
    await browser.shoot('key-revoked');
    await signIn(await cluster.adminKey());
    await browser.press('Save');
    await browser.sees('.sibling pre', /"book": 2/);
    await assertCalm(OF_ADMIN);
    browser.forgive();
  }],
  ['the banner of a key with some buckets speaks only of those', async () => {
    await signIn(await cluster.newKey('carts', 'read', 'cart*'));
    await cluster.dev('stop', '1', '--service', 'storage-node');
    await browser.sees('#alarms li', /In all buckets of this API key: reads and writes fail/);
    await browser.shoot('outage-of-a-reader', {});
    browser.forgive();
  }],
];

await run(browser, cluster, steps);
