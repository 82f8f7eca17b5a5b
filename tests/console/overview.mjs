// Steps of console.mjs: the figures, hosts and charts of the overview.

import assert from 'node:assert/strict';

// Hues of the colour wheel that mean trouble, from crimson to yellow.
const isWarning = (hue) => hue > 340 || hue < 120;

export async function assertNoHostWarns(page, count) {
  const hues = await page.locator('#ring-picture .slices').evaluateAll((all) => all.map((slices) => Number(slices.getAttribute('fill').match(/([\d.]+)\)$/)[1])));
  assert.equal(hues.length, count);
  assert.deepEqual(hues.filter(isWarning), []);
}

export function overviewSteps(browser, cluster) {
  const { page, complaints } = browser;
  const chart = (title) => page.locator('.chart', { hasText: title });
  const rateOf = async (name) => Number.parseFloat(await chart('Whole cluster').locator('li', { hasText: name }).locator('b').textContent());
  const answers = (path) => {
    const times = [];
    page.on('response', (answer) => answer.ok() && answer.url().endsWith(path) && times.push(Date.now()));
    return times;
  };
  const [regions, peers] = [answers('/v1/regions'), answers('/v1/cluster/peers')];

  return [
    ['the overview leads with capacity, objects and releases', async () => {
      const release = (await cluster.atoll('--version')).split(/\s/)[1];
      assert.equal(await page.locator('main > section').first().getAttribute('id'), 'hosts');
      await browser.sees('.figure', /Capacity[\d.,]+ .iB free of [\d.,]+ .iBfullest: host-\d, \d+ %$|Capacity.*▲ fullest: host-\d, \d+ %$/);
      await browser.sees('.figure', /Objects[1-9][\d,]* with [\d.]+ .iBin \d buckets/);
      await browser.sees('.figure', `Release${release}`);
      await browser.sees('.figure', /on every host/);
      for (const host of [1, 2, 3]) await browser.sees('#hosts tbody tr', new RegExp(`host-${host}.*reachable${release}.*\\d+ % of .*iB.*iB[1-9]\\d*$`));
      await browser.sees('#hosts th', /Disk, used or reserved/);
      await assertNoHostWarns(page, 3);
    }],
    ['charts have the requests of all routers, and a time axis', async () => {
      await page.getByRole('button', { name: 'by operation' }).click();
      // The load hardly deletes, and this router none of these.
      await cluster.until('showing the deletes of another router', async () => {
        await Promise.all(Array.from({ length: 5 }, (_, index) => cluster.request(`/v1/kv/nothing/${index}`, { method: 'DELETE', host: 3 })));
        return await rateOf('Deletes') > 2;
      });
      await page.getByRole('button', { name: 'by host' }).click();
      await cluster.until('with a rate of each host', async () => (await Promise.all([1, 2, 3].map((host) => rateOf(`host-${host}`)))).every((rate) => rate > 0));
      await chart('p99').locator('li', { hasText: /host-3 [\d.]+ m?s/ }).waitFor();
      for (const title of ['Whole cluster', 'p99']) {
        const times = await chart(title).locator('.times span').allTextContents();
        assert.ok(times.length >= 2 && times.every((time) => /^\d\d:\d\d(:\d\d)?$/.test(time)), `the time axis of ${title}: ${times}`);
      }
      const plot = chart('Whole cluster').locator('.plot');
      await plot.hover({ position: { x: (await plot.boundingBox()).width - 3, y: 20 } });
      await browser.sees('.chart h3', / at \d\d:\d\d:\d\d/);
      await page.mouse.move(0, 0);
      await browser.sees('#requests-head', /none fail at 3 routers/);
      await browser.sees('#router-requests tr', /^Reads[1-9]/);
      await browser.sees('#nodes', /operations/);
      // The picture of the docs has a full minute.
      if (process.env.ATOLL_DOCS_IMAGES) await page.waitForTimeout(65_000);
      await page.evaluate(() => scrollTo(0, 0));
      await browser.illustrate('console', page, { fullPage: true, clip: await browser.downTo('.columns') });
      await browser.shootBoth('overview');
      await page.emulateMedia({ colorScheme: 'dark' });
      const ground = await page.evaluate(() => getComputedStyle(document.body).backgroundColor.match(/\d+/g).slice(0, 3).map(Number));
      assert.ok(Math.max(...ground) < 60, `the ground is dark: ${ground}`);
      await page.emulateMedia({ colorScheme: 'light' });
      assert.deepEqual(complaints, []);
    }],
    ['a cluster without regions shows none, and is rarely asked for them', async () => {
      await cluster.until('asked for some seconds', () => regions.length > 0 && peers.length > 2);
      assert.ok(regions.length <= 1 + (Date.now() - regions[0]) / 30_000, `asked at ${regions}`);
      assert.ok(await page.locator('#regions').isHidden());
    }],
  ];
}
