// The test puts the README's fixture, which defines `Client`, `url` and `client`, before this text.

const { execFileSync } = require('node:child_process');
const { createServer } = require('node:http');
const { agent } = require('supertest');

jest.setTimeout(120_000);
afterEach(() => jest.useRealTimers());

test('a session and a checkout', async () => {
  process.env.ATOLL_ENDPOINT = url;
  const env = { ...process.env, ATOLL_TIMEOUT_MS: '60000' };
  execFileSync('atoll', ['bucket', 'set', 'sessions', '--delete-wins'], { env });
  while (!(await (await fetch(`${url}/v1/buckets/sessions`)).text()).includes('"delete_wins":true')) {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  const visitor = agent(require('./app.js'));
  await visitor.get('/cart').expect(401);
  await visitor.post('/login').send({ user: 'femi' }).expect(200);
  for (const click of ['first', 'first', 'second']) await visitor.post('/add').send({ quantity: 2, click }).expect(200);
  await visitor.get('/cart').expect(200, { book: 4 });
  const { order } = (await visitor.post('/checkout').expect(200)).body;
  const cart = await client.bucket('carts').get('femi', { timeoutMs: 60_000 });
  expect(cart.json().orders).toEqual([`${order} 4 book`]);
  await visitor.get('/cart').expect(200, {});
  await visitor.post('/logout').expect(200);
  await visitor.get('/cart').expect(401);
});

describe.each([false, true])('under fake timers, with bypassProxy %s', (bypassProxy) => {
  const notesAt = (endpoint) => new Client({ endpoints: [endpoint], timeoutMs: 60_000, bypassProxy }).bucket('notes');
  beforeEach(() => jest.useFakeTimers());

  test('more calls than connections finish', async () => {
    const notes = notesAt(url);
    await notes.put(`bytes-${bypassProxy}`, Buffer.from('rain'));
    const reads = await Promise.all(Array.from({ length: 100 }, () => notes.get(`bytes-${bypassProxy}`)));
    expect(reads.map((read) => read.text())).toEqual(Array(100).fill('rain'));
  });

  test('a write to a closed port is retried, and not applied', async () => {
    const server = createServer();
    await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
    const closed = `http://127.0.0.1:${server.address().port}`;
    await new Promise((resolve) => server.close(resolve));
    await expect(notesAt(closed).put('k', 'v')).rejects.toMatchObject({ code: 'unreachable', outcome: 'not_applied' });
  });
});
