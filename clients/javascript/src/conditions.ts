// The context and the condition of a write, which may be given as the result of a read.
//
// A read that found nothing has an empty ETag, and often an empty context. Either stands for that read.

import { stringify } from './encoding.js';
import { invalid } from './error.js';
import type { DeleteOptions } from './options.js';
import { ReadResult } from './results.js';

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

/** Turns the empty context or ETag of a read that found nothing back into such a read. */
function seenIn(option: DeleteOptions['context'], context = ''): DeleteOptions['context'] {
  return option === '' ? new ReadResult([], context) : option;
}

/** The context to send. Throws if the write could then remove something that the read did not see. */
function contextFor(effect: Effect, option: DeleteOptions['context']): string | undefined {
  const seen = seenIn(option);
  if (!isRead(seen)) return seen;
  if (effect === 'touch') throw invalid('a context does not limit a touch; pass the read to bucket.touch as ifMatch');
  if (seen.siblings.length === 0) checkAfterAbsentRead(effect, seen);
  return seen.context || undefined;
}

export function conditionHeaders(effect: Effect, options: DeleteOptions): Record<string, string | undefined> {
  const { ifNoneMatch } = options;
  // The server would take `true` for an ETag that nothing has, and so write in any case.
  if (ifNoneMatch && typeof ifNoneMatch !== 'string') throw invalid("ifNoneMatch must be '*' or an etag");
  if (ifNoneMatch === '') throw invalid("ifNoneMatch is empty; to write only if the key is missing, pass '*'");
  const context = contextFor(effect, options.context);
  const noneMatch = needsAbsentKey(effect, options.context) ? '*' : quoted(ifNoneMatch);
  const headers = { 'x-atoll-context': context, 'if-none-match': noneMatch };
  const ifMatch = seenIn(options.ifMatch, context);
  if (!isRead(ifMatch)) return { ...headers, 'if-match': quoted(ifMatch) };
  if (ifMatch.siblings.length === 0) {
    checkAfterAbsentRead(effect, ifMatch);
    // A condition is not a lock, so a removal also needs the context.
    const limit = isRemoval(effect) ? ifMatch.context : undefined;
    return { 'x-atoll-context': context ?? limit, 'if-none-match': '*' };
  }
  if (!ifMatch.etag) throw invalid('the read in ifMatch has no etag; read the key with get');
  return { ...headers, 'if-match': quoted(ifMatch.etag) };
}

/**
 * The context of a deleted key limits the removals of a change. It does not limit a touch, or a delete in a `lww` bucket,
 * and the client does not know the kind of the bucket.
 */
function checkAfterAbsentRead(effect: Effect, read: ReadResult): void {
  if (effect === 'delete' || effect === 'touch') throw invalid(`the read found nothing to ${effect}`);
  if (!read.context && isRemoval(effect)) throw invalid('the read found nothing to drop or remove');
}

/** Without a context, `set` would erase the increments that a counter has received since the read. */
function needsAbsentKey(effect: Effect, context: DeleteOptions['context']): boolean {
  if (isRead(context) ? context.context : context !== '') return false;
  return typeof effect === 'object' && assigns(JSON.parse(stringify(effect.change)));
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
