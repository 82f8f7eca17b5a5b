// The fast paths return what the plain ones do, for random inputs from a fixed seed.

import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib';
import { Client } from 'atoll-client';
import { listen } from './balancer.js';
import { PATIENT_MS, times } from './cluster.js';

const CASES = 2000;
let state = 1;

function below(bound) {
  state = (state * 48_271) % 2_147_483_647;
  return state % bound;
}

const oneOf = (choices) => choices[below(choices.length)];
const someBytes = (max) => Uint8Array.from(times(below(max), () => below(256)));
const someText = (characters, max) => times(below(max), () => oneOf(characters)).join('');

const { keyPath, percentDecode, percentEncode, withQuery } = await import(
  './node_modules/atoll-client/dist/encoding.js'
);

test('a key is escaped like its bytes, into a path that a URL leaves as it is', () => {
  for (let n = 0; n < CASES; n++) {
    const key = someText([...'aZ0_.~/-..//', ...(n % 2 ? '' : ' %2e?#\\\né😀')], 8);
    const bytes = new TextEncoder().encode(key);
    assert.equal(percentEncode(key), percentEncode(bytes));
    assert.deepEqual(percentDecode(percentEncode(key)), bytes);
    if (['', '.', '..'].includes(key)) continue;
    const url = withQuery(`http://router/v1/kv/b/${keyPath(key)}`, { prefix: key });
    assert.equal(new URL(url).href, url);
  }
});

function someResponse() {
  const [coding, encode] = oneOf([
    [undefined, (bytes) => bytes],
    ['gzip', gzipSync],
    ['deflate', deflateSync],
    ['br', brotliCompressSync],
  ]);
  const headers = {
    'X-Atoll-Context': 'c1',
    ...oneOf([{}, { ETag: 'W/"e1"', 'Last-Modified': new Date(below(1e9) * 1000).toUTCString() }]),
    ...oneOf([{}, { 'x-atoll-meta-b': someText([...'a,;é'], 6), 'X-Atoll-Meta-A': ['1', '2'] }]),
    ...(coding && { 'content-encoding': coding }),
  };
  return { status: oneOf([200, 200, 200, 300, 404, 500]), headers, body: encode(someBytes(oneOf([3, 3000]))) };
}

test('a read without fetch is the read through a wrapper of fetch', async (t) => {
  let next;
  let hasUsedFetch;
  const server = createServer((request, response) => {
    hasUsedFetch = 'sec-fetch-mode' in request.headers;
    response.writeHead(next.status, next.headers).write(next.body.subarray(0, 2));
    response.end(next.body.subarray(2));
  });
  const endpoints = [`http://127.0.0.1:${await listen(t, server)}`];
  const bucket = new Client({ endpoints, timeoutMs: PATIENT_MS }).bucket('b');
  const builtIn = fetch;
  t.after(() => Object.assign(globalThis, { fetch: builtIn }));
  for (let n = 0; n < 60; n++) {
    next = someResponse();
    const reads = [];
    for (const send of [builtIn, (...all) => builtIn(...all)]) {
      globalThis.fetch = send;
      reads.push(await bucket.get('k').catch(({ code }) => code));
      assert.equal(hasUsedFetch, send !== builtIn);
    }
    assert.deepEqual(reads[0], reads[1]);
  }
});
