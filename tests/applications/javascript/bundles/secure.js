import { readFileSync } from 'node:fs';
import { Client } from 'atoll-client';

const [endpoint, data] = process.argv.slice(2);
const ca = readFileSync(`${data}/ca.crt`, 'utf8');
const apiKey = readFileSync(`${data}/admin-key`, 'utf8');
const notes = new Client({ endpoints: [endpoint], ca, apiKey, timeoutMs: 60_000 }).bucket('notes');
notes
  .changeAndGet(crypto.randomUUID(), { increment: 7 })
  .then((read) => console.log(read.text()));
