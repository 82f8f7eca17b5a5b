// Compiled against the installed package, and never run.

import { type Client, DELETE, KEEP, type ReadResult } from 'atoll-client';

export async function use(client: Client): Promise<ReadResult | undefined> {
  const bucket = client.bucket('b');
  client.isOnFallback satisfies boolean;
  // @ts-expect-error: the client decides that.
  client.isOnFallback = true;
  const read = await bucket.get('k');
  await bucket.put('k', { json: read.json<number[]>()?.length }, { context: read.context });
  await bucket.put('k', '', { context: read, ifMatch: read });
  await bucket.touch('k', { ifMatch: read.etag });
  await client.batch([{ op: 'delete', bucket: 'b', key: 'k', context: read }]);
  await bucket.update('k', (siblings) => (siblings.length > 1 ? DELETE : KEEP));
  await bucket.update('k', async () => DELETE);
  await bucket.put('k', '', { expiresAt: 'never' });
  // @ts-expect-error: no other text is an expiry.
  await bucket.put('k', '', { expiresAt: 'soon' });
  // @ts-expect-error: a read is no value.
  await bucket.put('k', read.siblings);
  // @ts-expect-error: a merge must say what to write.
  await bucket.update('k', () => {});
  await bucket.change('k', { update: { a: { increment: 1 }, b: { add: ['x'] }, c: { set: null } }, drop: ['d'] });
  (await bucket.changeAndGet('k', { remove: ['x'] }, { context: read.context })).only()?.type satisfies
    | string
    | undefined;
  // @ts-expect-error: a change has one type.
  await bucket.change('k', { increment: 1, add: ['x'] });
  await bucket.change('k', { update: { a: { update: { b: { update: { c: { increment: 1 } } } }, drop: ['d'] } } });
  // @ts-expect-error: a nested change has one type, too.
  await bucket.change('k', { update: { a: { update: { b: { increment: 1, drop: ['c'] } } } } });
  const [touched] = await client.batch([{ op: 'touch', bucket: 'b', key: 'k', ttlSeconds: 5 }]);
  touched.result satisfies boolean;
  const [got, put] = await client.batch([
    { op: 'get', bucket: 'b', key: 'k' },
    { op: 'put', bucket: 'b', key: 'l', value: '' },
  ]);
  // @ts-expect-error: a put reads nothing.
  put.result.siblings;
  return got.result;
}
