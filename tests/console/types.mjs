// Steps of console.mjs: an operator looks at and changes counters, sets, registers and maps.

import assert from 'node:assert/strict';

const CHANGES = {
  // More than a number of JavaScript can hold.
  counter: ['{"increment":9007199254740993}', /^9007199254740993$/],
  map: ['{"update":{"book":{"increment":2},"coupon":{"set":"SPRING"}}}', /"book": 2,\s+"coupon": "SPRING"/],
  register: ['{"set":{"theme":"dark"}}', /"theme": "dark"/],
  set: ['{"add":["b","a"]}', /"a",\s+"b"/],
};

export function typeSteps(browser, cluster) {
  const { page, complaints } = browser;
  const fact = (name) => page.locator(`.sibling dt:text-is("${name}") + dd`);
  const write = (method, key, body, query = '') => cluster.request(`/v1/kv/typed/${key}${query}`, { method, body });
  const open = (address) => browser.openKeys(`/typed${address}`);
  const field = (name) => page.locator(`#editor [name=${name}]`);

  async function edit(key, text) {
    await open(`/${key}`);
    await browser.press('Edit');
    await field('text').fill(text);
  }

  // Saves, and returns the change that makes the value then. It shows the types, too.
  async function saved(key, button = 'Save', message = /^Saved\.$/) {
    await browser.press(button);
    await browser.sees('#key-message', message);
    return (await cluster.request(`/v1/kv/typed/${key}?as_change`)).text();
  }

  // The same after another client has changed the key.
  async function merged(key) {
    await browser.press('Save');
    return saved(key, 'Merge my edits with theirs', /^Saved\. The result includes/);
  }

  return [
    ['each type is listed, and shown with its value and expiry', async () => {
      for (const [type, [change]] of Object.entries(CHANGES)) await write('POST', type, change, type === 'map' ? '?ttl_s=3600' : '');
      for (const [type, [, value]] of Object.entries(CHANGES)) {
        await open('');
        await page.locator('.names').getByRole('link', { name: type, exact: true }).click();
        await browser.sees('#versions-title', `A ${type}`);
        await browser.sees('.sibling pre', value);
        assert.equal(await fact('Type').textContent(), type);
        assert.match(await fact('Expires').textContent(), type === 'map' ? /^in / : /^never$/);
        if (type === 'map') await browser.shoot('map');
      }
      await write('POST', 'large', JSON.stringify({ set: 'x'.repeat(70_000) }));
      await open('/large');
      await browser.sees('#versions-title', 'A register');
      await browser.sees('.sibling', /The first 64 KiB of 70,002 bytes/);
      assert.deepEqual(complaints, []);
    }],
    ['an edit is sent as a change, so what others did meanwhile counts', async () => {
      await write('POST', 'map', '{"update":{"zip":{"set":150},"tags":{"add":["a","b"]}}}');
      const expires = async () => (await cluster.request('/v1/kv/typed/map')).headers.get('x-atoll-expires-at');
      const before = await expires();
      await edit('map', '{"book":"many"}');
      await browser.press('Save');
      await browser.sees('#editor-trouble', /the field 'book' is a counter/);
      await field('text').fill('{"book":5,"tags":["b","c"],"zip":5003,"price":1.10}');
      await browser.sees('#editor', '"book":{"set":5}');
      await browser.shoot('edit-map');
      await write('POST', 'map', '{"update":{"book":{"increment":10},"tags":{"add":["a"]}}}');
      assert.equal(await merged('map'), '{"update":{"book":{"increment":15},"price":{"set":1.10},"tags":{"add":["a","b","c"]},"zip":{"set":5003}}}');
      assert.equal(await expires(), before);
      await browser.press('Edit');
      await field('expiry').selectOption('never');
      await saved('map');
      assert.equal(await expires(), null);
      await edit('set', '["b","c"]');
      assert.equal(await saved('set'), '{"add":["b","c"]}');
      await edit('register', '{"theme":12345678901234567890}');
      assert.equal(await saved('register'), '{"set":{"theme":12345678901234567890}}');
      assert.deepEqual(complaints, []);
    }],
    ['an edit whose response is lost counts once', async () => {
      await edit('counter', '9007199254740995');
      await page.route('**/v1/kv/typed/counter?keep_expiry*', async (route) => {
        await route.fetch();
        await route.abort();
      }, { times: 1 });
      await browser.press('Save');
      await browser.sees('#editor-trouble', /The write may have been applied/);
      await field('text').fill('9007199254740996');
      await browser.press('Save');
      await browser.sees('#editor-trouble', /the previous attempt may have been applied/);
      await field('text').fill('9007199254740995');
      assert.equal(await saved('counter'), '{"increment":9007199254740995}');
      browser.forgive();
    }],
    ['a map is created, and its delete takes only what was seen', async () => {
      await open('?new=cart');
      await field('type').selectOption('map');
      await field('text').fill('{"book":2,"tags":[],"note":"gift"}');
      assert.equal(await saved('cart', 'Create'), '{"update":{"book":{"increment":2},"note":{"set":"gift"},"tags":{"add":[]}}}');
      await write('POST', 'cart', '{"update":{"book":{"increment":1}}}');
      await browser.press('Delete …');
      await browser.press('Delete');
      await browser.sees('#key-message', /written concurrently, and remains/);
      await browser.sees('.sibling pre', /^\{\s+"book": 1\s+\}$/);
      browser.forgive();
    }],
    ['nested maps are created, shown and edited field by field', async () => {
      await open('?new=lines');
      await field('type').selectOption('map');
      await field('text').fill('{"a":{"b":{"c":{"d":{"e":1}}}},"shirt":{"gift":true,"quantity":5}}');
      const deep = '"a":{"update":{"b":{"update":{"c":{"update":{"d":{"set":{"e":1}}}}}}}}';
      assert.equal(await saved('lines', 'Create'), `{"update":{${deep},"shirt":{"update":{"gift":{"set":true},"quantity":{"increment":5}}}}}`);
      assert.equal(await fact('Fields').textContent(), 'a.b.c.d registershirt.gift registershirt.quantity counter');
      await edit('lines', '{"shirt":{"quantity":"many"}}');
      await browser.sees('#editor', /the field 'shirt.quantity' is a counter/);
      await field('text').fill('{"shirt":{"quantity":3}}');
      // Somebody else enters the same quantity.
      await write('POST', 'lines', '{"update":{"shirt":{"update":{"quantity":{"set":3},"size":{"set":"M"}}}}}');
      assert.equal(await merged('lines'), '{"update":{"shirt":{"update":{"quantity":{"increment":3},"size":{"set":"M"}}}}}');
      browser.forgive();
    }],
    ['the assignment of a busy counter keeps the increments since its read', async () => {
      // In many steps, so that the read has seen a part of each coordinator's share.
      for (let count = 0; count < 25; count += 1) await write('POST', 'busy', '{"increment":4}');
      await edit('busy', '0');
      for (let count = 0; count < 60; count += 1) await write('POST', 'busy', '{"increment":1}');
      assert.equal(await merged('busy'), '{"increment":60}');
      assert.deepEqual(complaints, []);
    }],
    ['a map with a plain value beside it is not offered for a merge', async () => {
      const context = (await cluster.request('/v1/kv/typed/map')).headers.get('x-atoll-context');
      await write('POST', 'map', '{"update":{"book":{"increment":1}}}');
      await cluster.request('/v1/kv/typed/map', { method: 'PUT', body: '{"pen":1}', headers: { 'X-Atoll-Context': context } });
      await open('/map');
      await browser.sees('.sibling pre', /"pen": 1/);
      await browser.sees('.sibling pre', /"book": \d+/);
      await browser.sees('#key-answer', /a plain value as a sibling of a map/);
      assert.equal(await page.getByRole('button', { name: /Merge|Edit|Start from/ }).count(), 0);
      await browser.shoot('type-beside-plain');
      assert.deepEqual(complaints, []);
    }],
  ];
}
