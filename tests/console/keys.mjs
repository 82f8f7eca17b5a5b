// Steps of console.mjs: an operator looks through buckets and keys.

import assert from 'node:assert/strict';

const LONG = `x${'y'.repeat(1000)}`;

// Two folders, more keys than a page has, and names that are hard to show.
const NAMES = [
  ...Array.from({ length: 120 }, (_, index) => `2026/11/${String(index).padStart(3, '0')}.jpg`),
  '2026/12/dog%3F.jpg',
  ...Array.from({ length: 130 }, (_, index) => `user-${String(index).padStart(3, '0')}`),
  `${LONG}1`, `${LONG}2`, 'z%FF%0A',
];

// The buckets that all steps find: photos, orders, and visits, which has properties and no objects.
export async function fillBuckets(cluster) {
  for (const [bucket, props] of Object.entries({ visits: { reconciliation: 'lww', ttl_s: 86_400 }, sessions: { delete_wins: true, touch_interval_s: '10m' }, web_logins: { delete_wins: true, feed_s: '1d' } })) {
    await cluster.request(`/v1/buckets/${bucket}`, { method: 'PUT', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(props) });
  }
  const order = (key, more) => ({ op: 'put', bucket: 'orders', key, content_type: 'application/json', value: JSON.stringify({ order: key, note: 'x'.repeat(key.at(-1) * 90) }), ...more });
  const lines = [
    ...NAMES.map((key) => ({ op: 'put', bucket: 'photos', key, value: `value of ${key}` })),
    order('2025/order-7'), order('order-1001'), order('order-1002'), order('order-1003', { ttl_s: 7200 }), order('order-1004'),
    { op: 'put', bucket: 'orders', key: 'readme.txt', content_type: 'text/plain', value: 'One key for each order.' },
    { op: 'change', bucket: 'orders', key: 'total', change: { increment: 4 } },
  ].map((line, index) => JSON.stringify({ ...line, idempotency_key: `fill-${index}` }));
  await cluster.until('filled', async () => {
    const response = await cluster.request('/v1/batch', { method: 'POST', body: lines.join('\n') });
    return (await response.text()).trim().split('\n').filter((line) => JSON.parse(line).status === 204).length === lines.length;
  });
  await cluster.request('/v1/kv/orders/order-1002', { method: 'PUT', headers: { 'Content-Type': 'application/json' }, body: '{}' });
}

export function keySteps(browser) {
  const { page, complaints } = browser;
  const name = (text) => page.locator('.names a').filter({ hasText: text }).first();
  const focused = () => page.evaluate(() => document.activeElement.textContent);
  const open = (address) => browser.openKeys(address);

  return [
    ['the page opens on the buckets, and a listing has size, age, expiry and siblings', async () => {
      await browser.goTo('keys');
      await browser.sees('#bucket-table tr', /^photos2547(\.\d)? KiB3quorum, quorumsiblingsfsyncunlimitedoffoff$/);
      await browser.sees('#bucket-table tr', /^visits00 B3.*last write wins.*24 hoffoff$/);
      await browser.sees('#bucket-table tr', /^web_logins.*last write wins, deletes win.*off24 h$/);
      await browser.sees('#bucket-table tr', /^sessions.*10 minoff$/);
      await browser.shoot('buckets');
      await browser.illustrate('console-buckets', page, { fullPage: true, clip: await browser.downTo('#key-view', '.place') });
      await browser.press('Objects');
      await browser.sees('#bucket-table tbody tr:first-child', /^visits/);
      await page.getByLabel('Find a bucket').fill('orders');
      await page.keyboard.press('Enter');
      await browser.sees('#key-words', /about 7 objects/);
      await browser.sees('.names tr', /^order-1001application\/json122 B.* agonevernone$/);
      await browser.sees('.names tr', /^order-1002application\/json214 B.* agonever2$/);
      await browser.sees('.names tr', /^order-1003.* agoin (2 h|1 h \d+ min)none$/);
      await browser.sees('.names tr', /^totalcounter/);
      await browser.shootBoth('listing');
      await browser.illustrate('console-listing', page, { fullPage: true, clip: await browser.downTo('#key-view', '.place') });
      assert.deepEqual(complaints, []);
    }],
    ['a bucket is looked through by folder and page', async () => {
      const next = () => page.getByRole('button', { name: 'Next' }).first().click();
      const previous = () => page.getByRole('button', { name: 'Previous' }).first().click();
      await open('/photos');
      await browser.sees('#key-list', /1 folder, 49 keys on page 1/);
      await browser.sees('.names tr', /^user-048.*17 B/);
      await browser.shoot('keys', {});
      await next();
      await browser.sees('#key-list', /50 keys on page 2/);
      await next();
      await browser.sees('#key-list', /34 keys on page 3/);
      await browser.sees('.names tr', /^z%FF%0A.*16 B/);
      await name('z%FF%0A').click();
      await browser.sees('.sibling pre', 'value of z%FF%0A');
      await page.goBack();
      await browser.sees('#key-list', /34 keys on page 3/);
      await previous();
      await browser.sees('#key-list', /on page 2/);
      await previous();
      await name('2026/').click();
      await browser.sees('#key-list', /2 folders/);
      assert.deepEqual(await page.locator('.names a').allTextContents(), ['11/', '12/']);
      assert.match(page.url(), /#keys\/photos\?prefix=2026%2F$/);
      await page.reload();
      await browser.sees('.names', /12\//);
      assert.deepEqual(complaints, []);
    }],
    ['keys are found by their beginning', async () => {
      await page.getByLabel('Key or prefix').fill('user-12');
      await page.keyboard.press('Enter');
      await browser.sees('#key-list', /10 keys/);
      await page.getByLabel('Key or prefix').fill('nobody');
      await page.keyboard.press('Enter');
      await browser.sees('#key-list', /No key begins with nobody/);
      await open('/nothing-here');
      await browser.sees('#key-list', /This bucket has no keys/);
      await open('/Wrong');
      await browser.sees('#key-list .note', /a bucket is 1 to 64 of/);
      browser.forgive();
    }],
    ['the keyboard walks through keys, and comes back to the last one', async () => {
      await open('/photos?prefix=2026%2F');
      await browser.sees('.names', /12\//);
      await name('11/').focus();
      for (const key of ['ArrowDown', 'ArrowDown', 'Enter']) await page.keyboard.press(key);
      await browser.sees('.names', /dog/);
      assert.equal(await focused(), 'dog?.jpg');
      await page.keyboard.press('Enter');
      await browser.sees('.sibling pre', 'value of 2026/12/dog%3F.jpg');
      assert.equal(await focused(), 'dog?.jpg', 'the place has the focus');
      assert.match(await browser.text('#key-place'), /photos.*2026\/.*12\/.*dog/);
      await page.goBack();
      await name('dog').waitFor();
      assert.equal(await page.evaluate(() => document.activeElement.closest('.names') !== null), true);
      assert.deepEqual(complaints, []);
    }],
    ['details are complete although their pages end early', async () => {
      const withDetails = (url) => url.searchParams.has('details');
      await page.route(withDetails, (route) => route.continue({ url: route.request().url().replace(/limit=\d+/, 'limit=20') }));
      await open('/photos?prefix=2026%2F11%2F');
      await browser.sees('.names tbody tr:last-child', /049\.jpg.*never/s);
      assert.doesNotMatch(await browser.text('#key-list'), /not read|could not be read/);
      await page.unroute(withDetails);
    }],
    ['a listing that is refused says why, and what to do', async () => {
      const cases = [
        [503, 'absence_unconfirmed', /keys could be missing/], [503, 'not_ready', /not built yet/],
        [403, 'forbidden', /cannot be listed: forbidden/],
      ];
      for (const [status, code, words] of cases) {
        await page.route('**/v1/kv/photos?*', (route) => (route.request().url().includes('notfound_ok=true')
          ? route.fulfill({ json: { bucket: 'photos', keys: ['one'], details: [{ key: 'one', siblings: 0 }], complete: false } })
          : route.fulfill({ status, contentType: 'application/problem+json', body: JSON.stringify({ status, code, detail: code }) })));
        await open(`/photos?prefix=${code}`);
        await browser.sees('#key-list .note', words);
        if (code === 'absence_unconfirmed') {
          await browser.shoot('keys-refused');
          await page.getByRole('button', { name: 'List them anyway' }).click();
          await browser.sees('#key-list .note', /Keys may be missing/);
          await browser.sees('.names', /one/);
        }
        await page.unroute('**/v1/kv/photos?*');
      }
      assert.equal(await page.locator('dialog[open]').count(), 0);
      browser.forgive();
    }],
    ['no keys are listed while nobody looks, and a phone shows long ones', async () => {
      await page.evaluate(() => Object.defineProperty(document, 'hidden', { configurable: true, get: () => true }));
      const asked = [];
      const note = (request) => request.url().includes('/v1/kv/') && asked.push(request.url());
      page.on('request', note);
      await open('/photos?prefix=x');
      await browser.sees('#key-list', /Loading keys/);
      await page.waitForTimeout(500);
      assert.deepEqual(asked, []);
      const size = page.viewportSize();
      await page.setViewportSize({ width: 360, height: 780 });
      await page.evaluate(() => {
        delete document.hidden;
        document.dispatchEvent(new Event('visibilitychange'));
      });
      await browser.sees('#key-list', /2 keys/);
      page.off('request', note);
      assert.equal(await page.evaluate(() => document.scrollingElement.scrollWidth), 360);
      assert.match(await name(/2$/).textContent(), /^xy+ … y+2$/);
      await browser.shoot('phone-keys-list');
      await page.setViewportSize(size);
      assert.deepEqual(complaints, []);
    }],
  ];
}
