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
  await browser.sees('#freshness', /live$/);
  await cluster.until('without an alarm', async () => await page.locator('#alarms .note, dialog[open]').count() === 0);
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
      await assertCalm(scope === 'admin' ? OF_ADMIN : OF_ALL);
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
  ['a refusal names the buckets of the key, or the scope that it lacks', async () => {
    await browser.goTo('keys');
    await browser.sees('#key-words', /^1 bucket with/);
    await browser.openKeys('/orders');
    await browser.sees('#key-list .note', /limited to the buckets 'cart\*', 'notes'/);
    await browser.openKeys('/orders/alice');
    await browser.sees('#key-message', /limited to the buckets 'cart\*', 'notes'/);
    await browser.openKeys('/carts');
    await page.getByRole('link', { name: 'alice' }).click();
    await browser.press('Edit');
    await page.locator('#editor [name=text]').fill('{"book":2}');
    await browser.press('Save');
    await browser.sees('#editor-trouble', /Nothing is changed: .*'write' here: it lacks this scope.*Use another key/);
    assert.equal(await page.locator('dialog[open]').count(), 0, 'the page says it, and nothing pops up');
    browser.forgive();
  }],
  ['a revoked key is named, and the edit survives the next sign-in', async () => {
    await cluster.atoll('keys', 'revoke', 'app', '--version', '1');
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
];

await run(browser, cluster, steps);
