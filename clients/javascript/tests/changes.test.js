import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Cluster, NIGHTLY_ONLY } from './cluster.js';
import { losingProxy } from './proxy.js';

const cluster = await Cluster.start();
after(() => cluster.stop());
const client = cluster.client();
const bucket = client.bucket('changes');
const DAY = 86_400;
const daysLeft = (read) => read.expiresAt && Math.round((read.expiresAt - Date.now()) / 1000 / DAY);
const summary = (read) => [read.json(), read.only().type, daysLeft(read)];

const add = (item) => (carts, key) => carts.change(key, { update: { [item]: { increment: 1 } } });
const checkOut = (carts, key, context) => carts.delete(key, { context });
const dropBook = (carts, key, context) => carts.change(key, { drop: ['book'] }, { context });

for (const [name, one, other, expected] of [
  ['two books', add('book'), add('book'), { book: 3 }],
  ['checkout and pen', checkOut, add('pen'), { pen: 1 }],
  ['checkout and book', checkOut, add('book'), { book: 1 }],
  ['drop and pen', dropBook, add('pen'), { pen: 1 }],
]) {
  test(`two tabs change a cart at the same time: ${name}`, NIGHTLY_ONLY, async () => {
    const hosts = cluster.viaEachHost('carts');
    const play = async (round) => {
      const [first, second, third] = [0, 1, 2].map((step) => hosts[(round + step) % 3]);
      const key = `${name} ${round}`;
      await add('book')(third, key);
      const { context } = await first.get(key);
      await Promise.all([one(first, key, context), other(second, key, context)]);
      assert.deepEqual([key, (await third.get(key)).json()], [key, expected]);
    };
    for (let round = 0; round < 100; round += 4) await Promise.all([0, 1, 2, 3].map((step) => play(round + step)));
  });
}

test('each type is changed and read', async () => {
  for (const [type, first, second, expected] of [
    ['counter', { increment: 42 }, { increment: -2 }, 40],
    ['set', { add: ['é', 'b', 'a'] }, { remove: ['b'] }, ['a', 'é']],
    ['register', { set: 1 }, { set: { a: null } }, { a: null }],
    ['map', { update: { a: { set: 1 } } }, { update: { b: { add: ['x'] } }, drop: ['a'] }, { b: ['x'] }],
  ]) {
    await bucket.change(type, first, { ttlSeconds: DAY });
    assert.deepEqual(summary(await bucket.changeAndGet(type, second)), [expected, type, 1]);
    assert.deepEqual(summary(await bucket.get(type)), [expected, type, 1]);
  }
});

test('a quantity in a nested map is assigned', async () => {
  const book = (fields) => ({ update: { book: { update: fields } } });
  const { context } = await bucket.changeAndGet('lines', book({ quantity: { increment: 5 }, cover: { set: 'hard' } }));
  await bucket.change('lines', book({ quantity: { increment: 1 } }));
  await bucket.change('lines', book({ quantity: { set: 3 } }), { context });
  await bucket.change('lines', book({ quantity: { set: 3 } }), { context });
  assert.deepEqual((await bucket.get('lines')).json(), { book: { cover: 'hard', quantity: 4 } });
});

test('a removal from a missing object gives no value', async () => {
  assert.deepEqual((await bucket.changeAndGet('missing', { remove: ['a'] })).siblings, []);
});

test('a context limits a removal', async () => {
  const { context } = await bucket.changeAndGet('tags', { add: ['a'] });
  await bucket.change('tags', { add: ['b'] });
  await bucket.change('tags', { remove: ['a', 'b'] }, { context });
  assert.deepEqual((await bucket.get('tags')).json(), ['b']);
});

test('an increment whose answer is lost counts once', async (t) => {
  const [first, second] = [cluster.endpoint(0), cluster.endpoint(1)];
  const proxy = await losingProxy(t, first);
  const via = (...endpoints) => cluster.client({ endpoints });
  const error = await via(proxy.url)
    .bucket('changes')
    .change('lost', { increment: 1 }, { idempotencyKey: 'click' })
    .catch((thrown) => thrown);
  const marks = proxy.sent
    .split('POST ')
    .slice(1)
    .map((request) => request.includes('x-atoll-repeated: true'));
  assert.deepEqual([error.outcome, marks], ['unknown', [false, true, true]]);
  await via(second).bucket('changes').change('lost', { increment: 1 }, { idempotencyKey: error.idempotencyKey });
  const read = await via(proxy.url, second).bucket('changes').changeAndGet('lost', { increment: 10 });
  await via(proxy.url, second).batch([{ op: 'change', bucket: 'changes', key: 'lost', change: { increment: 100 } }]);
  assert.equal(proxy.sent.match(/POST /g).length, 5);
  assert.deepEqual([read.json(), (await bucket.get('lost', { r: 'all' })).json()], [11, 111]);
});

test('a touch sets only the expiry', async () => {
  await cluster.makeLww('sessions');
  const sessions = client.bucket('sessions');
  await sessions.put('k', { json: 'alice' }, { ttlSeconds: DAY });
  assert.equal(await sessions.touch('k', { ttlSeconds: 3 * DAY }), true);
  assert.equal(daysLeft(await sessions.get('k')), 3);
  await assert.rejects(sessions.touch('k', { ttlSeconds: 0 }), { code: 'invalid_argument' });
  const permanent = await sessions.touchAndGet('k', { expiresAt: 'never' });
  assert.deepEqual(summary(permanent), ['alice', undefined, undefined]);
  await sessions.delete('k');
  assert.equal(await sessions.touch('k', { ttlSeconds: DAY }), false);
  assert.deepEqual((await sessions.touchAndGet('k', { ttlSeconds: DAY })).siblings, []);
  assert.deepEqual((await sessions.get('k')).siblings, []);
});

test('a batch changes and touches', async () => {
  const batch = (...operations) => client.batch(operations.map((operation) => ({ bucket: 'batch', ...operation })));
  await batch(
    { op: 'change', key: 'a', change: { increment: 2 }, ttlSeconds: DAY },
    { op: 'change', key: 'b', change: { add: ['x'] } },
  );
  const { results } = await batch(
    { op: 'touch', key: 'b', ttlSeconds: 2 * DAY },
    { op: 'touch', key: 'missing', ttlSeconds: DAY },
    { op: 'change', key: 'a', change: { set: 'one' } },
  ).catch((error) => error);
  const [touched, missing, refused] = results;
  assert.deepEqual([touched.result, missing.result, refused.error.code], [true, false, 'wrong_type']);
  const [a, b] = await batch({ op: 'get', key: 'a' }, { op: 'get', key: 'b' });
  assert.deepEqual(summary(a.result), [2, 'counter', 1]);
  assert.deepEqual(summary(b.result), [['x'], 'set', 2]);
});

test('the error of a batch tells whether it has written, and how to repeat it', async () => {
  await client.bucket('partly').put('plain', 'secret');
  await client.bucket('partly').put('read', 'secret');
  const increment = (key) => ({ op: 'change', bucket: 'partly', key, change: { increment: 1 } });
  const failureOf = (operations, options) => client.batch(operations, options).then(assert.fail, (error) => error);
  const unwritten = await failureOf([increment('plain'), { op: 'get', bucket: 'partly', key: 'read' }]);
  assert.deepEqual([unwritten.code, unwritten.outcome, unwritten.retryable], ['batch_failed', 'not_applied', false]);
  assert.match(unwritten.message, /1 of 2 operations failed, the first with wrong_type/);
  assert.equal(unwritten.results[1].result.text(), 'secret');
  assert.ok(!Object.keys(unwritten).includes('results'));

  const operations = [increment('counter'), increment('plain')];
  const { outcome, idempotencyKey } = await failureOf(operations);
  assert.equal(outcome, 'unknown');
  await failureOf(operations, { idempotencyKey });
  assert.equal((await client.bucket('partly').get('counter')).json(), 1);
});

test('refusals change nothing', async () => {
  await bucket.change('one', { increment: 1 });
  await bucket.put('plain', 'v');
  for (const [code, call] of [
    ['wrong_type', () => bucket.update('one', () => assert.fail('the merge was called'))],
    ['wrong_type', () => bucket.change('one', { add: ['a'] })],
    ['wrong_type', () => bucket.put('one', 'v')],
    ['wrong_type', () => bucket.change('plain', { increment: 1 })],
    ['wrong_type', () => bucket.touch('plain', { ttlSeconds: DAY })],
    ['unprocessable', () => bucket.change('one', { increment: null })],
    ['invalid_argument', () => bucket.change('one', { increment: Number.NaN })],
    ['precondition_failed', () => bucket.change('one', { increment: 1 }, { ifNoneMatch: '*' })],
    ['bad_parameter', () => bucket.touch('one')],
    ['invalid_argument', () => bucket.change('one')],
  ]) {
    await assert.rejects(call, { code, outcome: 'not_applied' });
  }
  assert.deepEqual(summary(await bucket.get('one')), [1, 'counter', undefined]);
  assert.equal((await bucket.get('plain')).text(), 'v');
});

test('a change converts a plain value only if asked', async () => {
  for (const [type, json, change, expected] of [
    ['counter', 2, { increment: 1 }, 3],
    ['set', ['a'], { add: ['b'] }, ['a', 'b']],
    ['map', { book: 2 }, { update: { book: { increment: 1 } } }, { book: 3 }],
  ]) {
    const [one, other] = [`plain ${type} 1`, `plain ${type} 2`];
    for (const key of [one, other]) await bucket.put(key, { json }, { w: 'all' });
    await assert.rejects(bucket.change(one, change, { convert: false }), { code: 'wrong_type' });
    await bucket.change(one, change, { convert: true });
    for (const read of [await bucket.get(one), await bucket.changeAndGet(other, change, { convert: true })]) {
      assert.deepEqual(summary(read), [expected, type, undefined]);
    }
  }
});
