import { bucketPath, parseObject, textOf } from './encoding.js';
import { AtollError, badAnswer } from './error.js';
import { FEED_PAUSE_MS } from './limits.js';
import type { FeedOptions } from './options.js';
import { pause } from './pause.js';
import { type Entry, entriesOf } from './results.js';
import { checkSpelling } from './spelling.js';
import { type CallSpan, traced } from './tracing.js';
import type { ApiRequest, Transport } from './transport.js';

export interface FeedPage {
  /** The latest state of each changed key. A state may come again in a later page. */
  readonly changes: readonly Entry[];
  /** Save it after handling the changes, also if there are none. An old one expires. */
  readonly cursor: string;
  /** False once the consumer has caught up. */
  readonly more: boolean;
  /** The time by which the cursor is behind. */
  readonly lagSeconds: number;
}

export async function* feedPages(transport: Transport, bucket: string, options: FeedOptions) {
  checkSpelling.feed(options);
  const path = bucketPath(bucket).replace('/kv/', '/feeds/');
  const query = { cursor: options.cursor ?? undefined, shard: options.shard, limit: options.pageSize };
  const request: ApiRequest = { method: 'GET', path, query, kind: 'batch' };
  let hasReachedRouter = false;
  for (;;) {
    let page: FeedPage;
    try {
      page = await traced({ name: 'feed', bucket }, (span) => poll(transport, request, options, span));
    } catch (error) {
      if (!(error instanceof AtollError && error.retryable)) throw error;
      hasReachedRouter ||= error.requestId !== undefined;
      if (!hasReachedRouter) throw error;
      transport.warnings.report('feed', bucket, error);
      await pause(Math.max(error.retryAfterMs ?? 0, FEED_PAUSE_MS), options.signal);
      continue;
    }
    hasReachedRouter = true;
    query.cursor = page.cursor;
    yield page;
    if (!page.more) await pause(FEED_PAUSE_MS, options.signal);
  }
}

async function poll(
  transport: Transport,
  request: ApiRequest,
  options: FeedOptions,
  span?: CallSpan,
): Promise<FeedPage> {
  const page = parseObject<FeedPage & { lag_s: number }>(textOf((await transport.send(request, options, span)).body));
  if (typeof page?.cursor !== 'string') throw badAnswer('the response is not a page of a feed');
  const { changes, cursor, more = false, lag_s = 0 } = page;
  return { changes: entriesOf(changes), cursor, more, lagSeconds: lag_s };
}
