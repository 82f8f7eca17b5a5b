// The failure cases that all clients share, on the two ways through `fetch`.

import './clock.js';
import { describe, test } from 'node:test';
import { check } from './contract.js';
import { cases } from './scripted.js';

const builtIn = fetch;
globalThis.fetch = (...all) => builtIn(...all);

describe('retry-cases.json', { concurrency: 16 }, () => {
  for (const one of cases) {
    test(`${one.name}, with a wrapper of fetch`, (t) => check(t, one, undefined));
    // The client cannot close the idle connections of the application's dispatcher.
    if (!one.forgotten) test(`${one.name}, with the application's dispatcher`, (t) => check(t, one, false));
  }
});
