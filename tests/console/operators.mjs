// The busiest keys, and the properties of a bucket. The cluster has TLS and API keys.

import assert from 'node:assert/strict';
import { DESKTOP, PHONE } from './browser.mjs';

// Runs in the page: sends a batch every 300 ms.
function sendBatches() {
  const items = [['carts', 'carol', 1], ['carts', 'eu/zoë', 2], ['orders', '2027/1041', 3], ['carts', 'bob', 5]];
  let turn = 0;
  return setInterval(() => {
    turn += 1;
    const lines = items.filter(([, , every]) => turn % every === 0)
      .map(([bucket, key]) => JSON.stringify({ bucket, key, ...(turn % 4 === 2 ? { op: 'put', value: '{"book":1}', content_type: 'application/json' } : { op: 'get' }) }));
    fetch('../v1/batch', { method: 'POST', body: lines.join('\n'), headers: { Authorization: `Bearer ${sessionStorage.getItem('atoll.key')}` } });
  }, 300);
}

async function shootAll(browser, name) {
  await browser.shootBoth(name);
  await browser.page.setViewportSize(PHONE);
  assert.ok(await browser.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await browser.shoot(`${name}-phone`);
  await browser.page.setViewportSize(DESKTOP);
}

export function operatorSteps(browser, cluster) {
  const { page } = browser;
  const field = (name) => page.locator(`dialog [name=${name}]`);
  const stored = async () => JSON.parse(await cluster.atoll('bucket', 'get', 'sessions', '--json'));
  const save = async () => {
    await browser.press('Save');
    await page.locator('dialog[open]').waitFor({ state: 'detached' });
    await browser.sees('#bucket-outcome', /properties are saved/);
  };
  return [
    ['the busiest keys are ranked, and a router that is down is named', async () => {
      await browser.goTo('traffic');
      await browser.sees('#top-keys', /No recent requests/);
      const timer = await page.evaluate(sendBatches);
      await browser.sees('#top-keys', /carts\/carol.*carts\/eu\/zoë.*orders\/2027.*carts\/bob/);
      await browser.sees('#top-buckets', /carts.*orders/);
      await browser.sees('#top-api_keys tbody', /^dev100 %/);
      await browser.sees('#traffic', /at 3 routers/);
      await shootAll(browser, 'traffic');
      await browser.illustrate('console-traffic', page, { fullPage: true });
      await cluster.dev('stop', '3', '--service', 'router');
      await browser.sees('#traffic .note', /Not included: host-3 \(no response\)/);
      await page.evaluate((id) => clearInterval(id), timer);
      await page.getByRole('link', { name: 'zoë' }).click();
      await browser.sees('.sibling pre', /"book": 1/);
    }],
    ['properties are set; a refusal keeps the form, and the changes of others stay', async () => {
      await browser.openKeys('/sessions');
      await browser.press('Properties …');
      await field('r').fill('Quorum');
      await browser.press('Save');
      await browser.sees('#property-notes', /Not saved: property 'r': expected a number/);
      await field('r').fill('9');
      await browser.press('Save');
      await browser.sees('#property-notes', /Not saved: r: /);
      assert.equal((await stored()).own, false);
      await field('regions').selectOption('none');
      await field('conflicts').selectOption('delete_wins');
      await browser.press('Save');
      await browser.sees('#property-notes', /Not saved: r: /);
      assert.equal((await stored()).own, false);
      await field('r').fill('1');
      await field('ttl_s').fill('30m');
      await browser.sees('#property-notes', /Only the latest concurrent version is kept/);
      await shootAll(browser, 'properties');
      await cluster.atoll('bucket', 'set', 'sessions', '--pw', '3');
      await save();
      const { props, delete_wins: wins, regions } = await stored();
      assert.deepEqual([props.r, props.ttl_s, props.reconciliation, props.pr, props.pw, wins, regions], [1, 1800, 'lww', 2, 3, true, 'none']);
      await browser.sees('#key-words', /deletes win/);
      await browser.shoot('properties-saved');
      await browser.press('Properties …');
      assert.equal(await field('conflicts').inputValue(), 'delete_wins');
      await field('conflicts').selectOption('lww');
      await field('regions').selectOption('all');
      await save();
      const after = await stored();
      assert.deepEqual([after.props, after.delete_wins, after.regions], [props, undefined, undefined]);
      browser.forgive();
    }],
    ['without a majority, properties are saved only on request', async () => {
      for (const host of ['2', '3']) await cluster.dev('stop', host, '--service', 'membership');
      await browser.press('Properties …');
      await field('ttl_s').fill('1h');
      await browser.press('Save');
      await browser.sees('#property-notes', /Not saved: only 1 of 3 hosts.*or select "Save without a majority" below/);
      await page.setViewportSize({ width: 1280, height: 850 });
      assert.ok(await page.locator('dialog').evaluate((dialog) => dialog.scrollHeight <= dialog.clientHeight), 'the buttons are in view');
      await browser.shoot('properties-without-majority', {});
      await page.setViewportSize(DESKTOP);
      await field('force').check();
      await save();
      await browser.sees('#bucket-outcome', /not a majority/);
      assert.equal((await stored()).props.ttl_s, 3600);
      for (const host of ['2', '3']) await cluster.dev('start', host, '--service', 'membership');
      await browser.goTo('movement');
      browser.forgive();
    }],
  ];
}
