import { Client } from 'atoll-client';

globalThis.visit = async (endpoint, key) => {
  const settings = { endpoints: [endpoint], timeoutMs: 60_000 };
  const notes = new Client(settings).bucket('notes');
  await notes.put(key, 'rain');
  const read = await notes.get(key);
  const next = notes.watch(key, { context: read }).next();
  await notes.put(key, 'sun', { context: read });
  const reads = await Promise.all(Array.from({ length: 40 }, () => notes.get(key)));
  const refused = await new Client({ ...settings, bypassProxy: true }).bucket('notes').get(key).catch((error) => error);
  return [read.text(), (await next).value.text(), reads.at(-1).text(), refused.code];
};
