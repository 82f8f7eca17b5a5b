// What a shop does with the client. It imports nothing else, so that it runs in every runtime.

import { Client } from 'atoll-client';

/** Returns what it has seen. `STORY_RESULT` in real-runtimes.js is the right result. */
export async function story(options) {
  const client = new Client({ timeoutMs: 60_000, ...options });
  const shop = client.bucket('shop');
  const note = crypto.randomUUID();
  const visits = crypto.randomUUID();
  const absent = await shop.get(note);
  await shop.put(note, 'rain', { ifMatch: absent.etag, meta: { owner: 'dana' } });
  const watched = shop.watch(note, { context: await shop.get(note) }).next();
  await shop.update(note, ([version]) => `${version.text()} and sun`);
  const version = (await watched).value.only();

  const visit = { increment: 1 };
  async function count(idempotencyKey) {
    try {
      await shop.change(visits, visit, { idempotencyKey });
    } catch (error) {
      // On a busy machine the router sheds a part of this burst.
      if (error.code !== 'overloaded' || error.httpStatus !== 429) throw error;
      await new Promise((resolve) => setTimeout(resolve, 1000));
      await count(idempotencyKey);
    }
  }
  await Promise.all(Array.from({ length: 100 }, () => count(crypto.randomUUID())));
  const operations = [visits, note].map((key) => ({ op: 'change', bucket: 'shop', key, change: visit }));
  const failed = await client.batch(operations).catch((error) => error);
  const tooLarge = await shop.put(note, new Uint8Array(2 ** 20 + 1)).catch((error) => error);
  return [version.text(), version.meta.owner, (await shop.get(visits)).json(), failed.code, tooLarge.code];
}
