import { bucketPath, parseObject, percentDecode, textOf } from './encoding.js';
import { AtollError, badAnswer } from './error.js';
import { ROUNDS } from './limits.js';
import type { ListOptions } from './options.js';
import { backoffMs, pause } from './pause.js';
import { entriesOf } from './results.js';
import { checkSpelling } from './spelling.js';
import { type CallSpan, traced } from './tracing.js';
import type { ApiRequest, Transport } from './transport.js';

interface Page {
  keys: string[];
  values: unknown;
  /** Absent on the last page, and only there. */
  cursor: string | undefined;
}

export async function* listKeys(transport: Transport, bucket: string, options: ListOptions) {
  for await (const page of pages(transport, bucket, { method: 'GET', path: bucketPath(bucket), query: {} }, options)) {
    for (const key of page.keys) yield percentDecode(key);
  }
}

export async function* listValues(transport: Transport, bucket: string, options: ListOptions) {
  const request: ApiRequest = { method: 'GET', path: bucketPath(bucket), query: { values: true }, kind: 'batch' };
  for await (const page of pages(transport, bucket, request, options)) yield* entriesOf(page.values);
}

async function* pages(transport: Transport, bucket: string, request: ApiRequest, options: ListOptions) {
  checkSpelling.list(options);
  const { prefix, start, end, pageSize, r } = options;
  const reverse = options.reverse || undefined;
  // Some buckets permit pages with gaps unless told otherwise.
  const query = { ...request.query, prefix, start, end, reverse, limit: pageSize, r, notfound_ok: false };
  let cursor: string | undefined;
  do {
    const next = { ...request, query: { ...query, cursor } };
    const page: Page = await traced({ name: 'list', bucket }, (span) => fetchPage(transport, next, options, span));
    yield page;
    cursor = page.cursor;
  } while (cursor);
}

/** A long listing shall survive the restart of a host, so a page gets more attempts than a single call. */
async function fetchPage(
  transport: Transport,
  request: ApiRequest,
  options: ListOptions,
  span?: CallSpan,
): Promise<Page> {
  for (let round = 1; ; round++) {
    try {
      const page = parseObject<Page>(textOf((await transport.send(request, options, span)).body));
      if (!Array.isArray(page?.keys)) throw badAnswer('the response is not a page of keys');
      return { keys: page.keys, values: page.values, cursor: page.cursor };
    } catch (error) {
      if (!(error instanceof AtollError && error.retryable) || round === ROUNDS) throw error;
      await pause(backoffMs(round, error.retryAfterMs), options.signal);
    }
  }
}
