// The console of a cluster that speaks TLS and asks its clients for API keys.

import assert from 'node:assert/strict';
import { Browser } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { operatorSteps } from './operators.mjs';
import { binary, run, tools } from './script.mjs';

const cluster = await Cluster.start(binary, 3, 0, { secure: true });
const browser = await Browser.open(tools, cluster.router(), { ignoreHTTPSErrors: true });
const { page } = browser;

// Types a key where one is asked for.
async function use(key) {
  await page.locator('dialog[open] input').fill(key);
  await page.keyboard.press('Enter');
}

const steps = [
  ['without a key nothing is shown, and one is asked for', async () => {
    await page.goto(`${browser.origin}/console/#overview`);
    await browser.sees('dialog[open]', /requires an API key/);
    assert.equal(await page.locator('#nodes tbody tr', { hasText: /host-/ }).count(), 0);
    await browser.sees('#freshness', /not signed in/);
    assert.equal(await page.locator('.bad:visible').count(), 0);
    await browser.shoot('key-asked');
    await use('atoll_nobody_nothing');
    await browser.sees('dialog[open]', /wrong, expired or revoked/);
    browser.forgive();
  }],
  ['a key is taken, sent, and kept for the tab', async () => {
    await use(await cluster.adminKey());
    await browser.sees('.tile', /Healthy/);
    await browser.sees('#nodes tbody tr', /host-3/);
    await page.reload();
    await browser.sees('.tile', /Healthy/);
    await browser.goTo('movement');
    await browser.sees('#exchanges tbody tr', /host-3/);
    await browser.sees('#behind', /All replicas were in sync/);
    assert.equal(await page.locator('dialog[open]').count(), 0);
    browser.forgive();
    const other = await browser.context.newPage();
    await other.goto(`${browser.origin}/console/`);
    await other.locator('dialog[open]', { hasText: /requires an API key/ }).waitFor();
    await other.close();
  }],
  ...operatorSteps(browser, cluster),
];

await run(browser, cluster, steps);
