// The console of a cluster that is linked with another region. Both ask for API keys.

import assert from 'node:assert/strict';
import { Browser, DESKTOP, PHONE } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { binary, run, tools } from './script.mjs';

const cluster = await Cluster.start(binary, 2, 0, { secure: true, regions: 2 });
const browser = await Browser.open(tools, cluster.router(), { ignoreHTTPSErrors: true });
const { page } = browser;

const ROW = '#regions tbody tr';
const put = (bucket, key) => cluster.until('written', () => cluster.atoll('put', bucket, key, '{"book":1}').then(() => true));
const regionsOf = async (bucket) => JSON.parse(await cluster.atoll('bucket', 'get', bucket, '--json')).regions ?? 'all';
const linked = async () => JSON.parse(await cluster.atoll('region', 'list', '--json'))[0].cluster !== null;

async function use(key) {
  await page.evaluate((text) => sessionStorage.setItem('atoll.key', text), key);
  await page.reload();
}

// Wide and light, then narrow and dark.
async function shoot(name) {
  await browser.shoot(name, {});
  await page.setViewportSize(PHONE);
  await page.emulateMedia({ colorScheme: 'dark' });
  await browser.shoot(`phone-${name}`);
  assert.ok(await page.evaluate(() => document.scrollingElement.scrollWidth <= innerWidth), `${name} fits a phone`);
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize(DESKTOP);
}

async function chooseRegions(choice, warning) {
  await browser.press('Properties …');
  await page.locator('dialog [name=regions]').selectOption(choice);
  await browser.sees('#property-notes', warning);
  await browser.press('Save');
}

const steps = [
  ['the overview shows the other region', async () => {
    await page.goto(`${browser.origin}/console/#overview`);
    await use(await cluster.adminKey());
    await browser.sees(ROW, /^region-2● up\d+ ms0.* ago0Forget …$/);
    await browser.seesNo('#alarms li', /region-2/);
    browser.forgive();
  }],
  ['a link that is cut is reported as a problem on every page, until it is healed', async () => {
    await cluster.dev('cut');
    for (const key of ['alice', 'bob']) await put('carts', key);
    await browser.sees(ROW, /^region-2▲ downhost-\d: \w/);
    await browser.sees(`${ROW} td[data-label="Keys queued"]`, /^[2-9]$/);
    await shoot('region-down');
    await browser.goTo('keys');
    await browser.sees('#alarms li', /The link to region-2 is down: \d keys queued/);
    await cluster.dev('heal');
    await browser.seesNo('#alarms li', /region-2/);
  }],
  ['a missing link is shown with the command that makes it', async () => {
    const status = { ...JSON.parse(await cluster.atoll('region', 'list', '--json'))[0], mismatched_links: { missing_there: ['ap'] } };
    await page.route('**/v1/regions', (route) => route.fulfill({ json: [status] }));
    await browser.goTo('overview');
    await browser.sees(ROW, /▲ links differIt is not linked with ap\. Run atoll region link ap URL in region-2\./);
    await page.unroute('**/v1/regions');
  }],
  ['a bucket is made region-local, and replicated again after a warning', async () => {
    await browser.openKeys('/drafts');
    await chooseRegions('none', /no longer replicated to or from other regions/);
    await browser.sees('#key-words', /region-local/);
    assert.equal(await regionsOf('drafts'), 'none');
    await cluster.atoll('bucket', 'set', 'drafts', '--reconciliation', 'lww');
    await put('drafts', 'letter');
    await page.reload();
    await browser.sees('#key-words', /the last write wins · region-local/);
    await browser.sees('.names tr', /^letter/);
    await shoot('bucket-at-home');
    await page.getByRole('link', { name: 'letter' }).click();
    await browser.sees('.sibling pre', /"book": 1/);
    await browser.sees('#key-answer', /n = 2,/);
    await browser.goTo('movement');
    await browser.sees('#exchanges tbody tr', /host-2/);
    await browser.sees('#moves', /has exactly the partitions assigned to it/);
    await browser.goTo('keys');
    await browser.sees('#bucket-table tr', /^drafts.*region-local$/);
    await browser.sees('#bucket-table tr', /^carts.*all$/);
    await page.getByRole('link', { name: 'drafts' }).click();
    await chooseRegions('all', /deleted objects can come back/);
    await browser.sees('#key-words', /replicated to all regions/);
    assert.equal(await regionsOf('drafts'), 'all');
    assert.deepEqual(browser.complaints, []);
  }],
  ['a bucket with other properties there is reported as a problem', async () => {
    // Changes in both regions during a cut conflict, so each region keeps its own.
    await cluster.dev('cut');
    await cluster.atoll('bucket', 'set', 'notes', '--ttl-s', '1h');
    await cluster.second().atoll('bucket', 'set', 'notes', '--regions', 'none');
    await cluster.dev('heal');
    await browser.sees('#alarms li', /region-2: these buckets have different properties there: notes/);
  }],
  ['a region that refuses records is reported as a problem', async () => {
    await put('notes', 'monday');
    await browser.goTo('overview');
    await browser.sees('#alarms li', /region-2 refuses some records/);
    await browser.sees(ROW, /● up · ▲ refusing/);
  }],
  ['a key without the scope admin sees the regions, and is offered no changes', async () => {
    const reader = await cluster.newKey('reader', 'read', 'carts');
    await browser.openKeys('/carts');
    await use(reader);
    await browser.sees('#key-words', /replicated to all regions/);
    assert.equal(await page.locator('#bucket-home button').count(), 0);
    await browser.goTo('overview');
    await browser.sees(ROW, /^region-2/);
    assert.equal(await page.locator('#regions button').count(), 0);
    await use(await cluster.adminKey());
    browser.forgive();
  }],
  ['a region is forgotten only after a confirmation', async () => {
    await browser.press('Forget region-2 …');
    await browser.sees('dialog[open]', /cannot be undone.*will never be replicated here/);
    await shoot('region-forget');
    await browser.press('Cancel');
    assert.ok(await linked());
    await browser.press('Forget region-2 …');
    await browser.press('Forget');
    await browser.sees('#regions .note', /region-2 is forgotten/);
    await browser.sees(ROW, /^region-2▲ forgotten/);
    await browser.sees('#alarms li', /region-2 is forgotten, but is still in the worker settings/);
    assert.equal(await page.locator('#regions button').count(), 0);
    assert.ok(!await linked());
    assert.deepEqual(browser.complaints, []);
  }],
  ['hosts whose figures are missing are named', async () => {
    await cluster.dev('stop', '2');
    await browser.sees(ROW, /No response from host-2: its figures are missing/);
    browser.forgive();
  }],
];

await run(browser, cluster, steps);
