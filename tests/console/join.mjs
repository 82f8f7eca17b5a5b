// A host joins a cluster without zones, and the console follows its transfers.

import assert from 'node:assert/strict';
import { Browser } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { binary, run, tools } from './script.mjs';

const FINISHED = /has exactly the partitions assigned to it/;

const cluster = await Cluster.start(binary, 3, 1);
const browser = await Browser.open(tools, cluster.router());
const { page } = browser;

const assertNoZones = async (part = '#content') => assert.doesNotMatch(await page.locator(part).innerText(), /zone/i);

const steps = [
  ['nothing is said of zones', async () => {
    await page.goto(`${browser.origin}/console/#overview`);
    await page.getByText('The ring as a table').click();
    await browser.sees('#ring-table tbody', /host-3/);
    await browser.sees('#nodes tbody tr', /host-3/);
    await assertNoZones();
    await browser.openKeys('/carts/alice');
    await browser.sees('#key-answer table', /primary/);
    await assertNoZones();
    await browser.goTo('movement');
    await browser.sees('#moves', FINISHED);
    await cluster.dev('add-host');
    await browser.goTo('membership');
    await browser.press('Stage');
    await browser.sees('#plan', /host-4 joins/);
    await assertNoZones('#plan');
  }],
  ['the link to the transfers stays, and they are not called finished before they are', async () => {
    // As if the workers had not heard of the new ring yet.
    const before = await cluster.json('/v1/transfers');
    await page.route('**/v1/transfers', (route) => route.fulfill({ json: before }));
    await cluster.movement(4, 'pause');
    await browser.press('Commit …');
    await browser.press('Commit');
    await browser.sees('#membership-message', /Committed/);
    await browser.sees('.tile', /Pending transfers\s*[1-9]/);
    await page.waitForResponse('**/v1/cluster/health');
    await page.locator('#membership-message').getByRole('link', { name: 'View transfers' }).click();
    await browser.sees('#moves', /Transfers are pending/);
    assert.doesNotMatch(await browser.text('#moves'), /no transfers/);
    await page.unroute('**/v1/transfers');
    await browser.sees('#moves tbody tr', /host-4[\s\S]*waiting/);
    await cluster.movement(4, 'resume');
    await browser.sees('.tile', /Pending transfers\s*0/);
    browser.forgive();
  }],
];

await run(browser, cluster, steps);
