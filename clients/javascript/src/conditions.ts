// The context and the condition of a write, which may be given as the result of a read.
//
// A read that found nothing has an empty ETag, and a context that is empty or marked. Either stands for that read.

import { stringify } from './encoding.js';
import { invalid } from './error.js';
import type { DeleteOptions } from './options.js';
import { ABSENT_MARK, type ReadResult } from './results.js';

/** What a write does to the key: a put, a delete, a touch, or this change. */
export type Effect = 'put' | 'delete' | 'touch' | { change: unknown };

/** Tests the shape, because a read may come from another copy of this module, or through `structuredClone`. */
export function isRead(value: unknown): value is ReadResult {
  return Array.isArray(Object(value).siblings);
}

/** The context of a batch operation, which cannot have a condition. */
export function contextInBatch(effect: Effect, context: DeleteOptions['context']): string | undefined {
  if (needsAbsentKey(effect, context)) {
    throw invalid('the read found nothing, so set needs a condition, which a batch cannot send; use bucket.change');
  }
  return contextFor(effect, context);
}

type Seen = DeleteOptions['context'];

function foundNothing(seen: Seen): boolean {
  if (typeof seen === 'string') return seen === '' || seen.startsWith(ABSENT_MARK);
  return isRead(seen) && seen.siblings.length === 0;
}

/** The token to send for a read or its context. */
export function tokenOf(seen: Seen): string | undefined {
  const context = isRead(seen) ? seen.context : seen;
  if (typeof context !== 'string') return context;
  return (context.startsWith(ABSENT_MARK) ? context.slice(ABSENT_MARK.length) : context) || undefined;
}

/** The context to send. Throws if the write could then remove something that the read did not see. */
function contextFor(effect: Effect, seen: Seen): string | undefined {
  if (effect === 'touch' && isRead(seen)) {
    throw invalid('a context does not limit a touch; pass the read to bucket.touch as ifMatch');
  }
  if (foundNothing(seen)) checkAfterAbsentRead(effect);
  return tokenOf(seen);
}

export function conditionHeaders(effect: Effect, options: DeleteOptions): Record<string, string | undefined> {
  const { ifMatch, ifNoneMatch } = options;
  // The server would take `true` for an ETag that nothing has, and so write in any case.
  if (ifNoneMatch && typeof ifNoneMatch !== 'string') throw invalid("ifNoneMatch must be '*' or an etag");
  if (ifNoneMatch === '') throw invalid("ifNoneMatch is empty; to write only if the key is missing, pass '*'");
  const context = contextFor(effect, options.context);
  const noneMatch = needsAbsentKey(effect, options.context) ? '*' : quoted(ifNoneMatch);
  const headers = { 'x-atoll-context': context, 'if-none-match': noneMatch };
  if (foundNothing(ifMatch)) {
    // A condition is not a lock, so a removal also needs a context that limits it.
    if (context === undefined || typeof effect === 'string') checkAfterAbsentRead(effect);
    return { ...headers, 'if-none-match': '*' };
  }
  if (!isRead(ifMatch)) return { ...headers, 'if-match': quoted(ifMatch) };
  if (!ifMatch.etag) throw invalid('the read in ifMatch has no etag; read the key with get');
  return { ...headers, 'if-match': quoted(ifMatch.etag) };
}

function checkAfterAbsentRead(effect: Effect): void {
  if (effect === 'delete' || effect === 'touch') throw invalid(`the read found nothing to ${effect}`);
  if (isRemoval(effect)) throw invalid('the read found nothing to drop or remove');
}

/** Without a condition, `set` would overwrite what was written since the read. */
function needsAbsentKey(effect: Effect, seen: Seen): boolean {
  return foundNothing(seen) && typeof effect === 'object' && assigns(JSON.parse(stringify(effect.change)));
}

function assigns(change: unknown): boolean {
  const { set, update } = Object(change);
  return set !== undefined || Object.values(update ?? {}).some(assigns);
}

function isRemoval(effect: Effect): boolean {
  return typeof effect === 'object' && removes(JSON.parse(stringify(effect.change)));
}

function removes(change: unknown): boolean {
  const { drop, remove, update } = Object(change);
  return drop?.length > 0 || remove?.length > 0 || Object.values(update ?? {}).some(removes);
}

function quoted(etag: string | undefined): string | undefined {
  return etag === undefined || etag === '*' ? etag : `"${etag}"`;
}
