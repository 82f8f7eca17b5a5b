// The options of calls. Each may be `undefined`, which is the same as leaving it out.

import type { ReadResult } from './results.js';

/** A number of replicas. The default is the bucket's. */
export type Quorum = number | 'one' | 'quorum' | 'all';

export interface CallOptions {
  /** Timeout for the call, retries included: 1 to 60,000. The default is the client's. */
  timeoutMs?: number | undefined;
  /** Aborts the call, which then throws the signal's reason. A write may have happened. */
  signal?: AbortSignal | undefined;
}

export interface GetOptions extends CallOptions {
  /** Replies to wait for. */
  r?: Quorum | undefined;
  /** Replies to wait for from the key's primaries. */
  pr?: Quorum | undefined;
  /** Report an object as missing even if too few replicas confirm that. */
  notfoundOk?: boolean | undefined;
}

export interface WriteOptions extends CallOptions {
  /** Acknowledgements to wait for. */
  w?: Quorum | 'any' | undefined;
  /** Acknowledgements to wait for from the key's primaries. */
  pw?: Quorum | undefined;
  durability?: 'fsync' | 'buffered' | undefined;
  /** Identifies the write, so that it is applied only once if you retry the call. The default is random. */
  idempotencyKey?: string | undefined;
}

export interface DeleteOptions extends WriteOptions {
  /**
   * A read, or its context. The write replaces the versions of that read. A delete refuses a read that found nothing.
   * After such a read, a change with `set` requires that the object is still missing.
   */
  context?: ReadResult | string | undefined;
  /**
   * Write only if the object is as this read found it, has this `etag`, or with `*` if it exists. This is not a lock.
   * After a read that found nothing, the object must still be missing, and a delete or touch is refused.
   */
  ifMatch?: ReadResult | string | undefined;
  /** Write only if the object does not have this `etag`, or with `*` if it is missing. This is not a lock. */
  ifNoneMatch?: string | undefined;
}

/** Metadata stored with a value. */
export interface ValueOptions {
  /** The default follows from the value: JSON, text in UTF-8, or bytes. */
  contentType?: string | undefined;
  /** Names are stored in lower case. Values are printable ASCII. */
  meta?: Record<string, string> | undefined;
  /** Time to live, in whole seconds. */
  ttlSeconds?: number | undefined;
  /** The exact expiry. It overrides the bucket's TTL, and `ttlSeconds` overrides it. */
  expiresAt?: Date | 'never' | undefined;
}

export interface PutOptions extends DeleteOptions, ValueOptions {}

export interface ChangeOptions extends DeleteOptions {
  /** A read, or its context. It limits `remove`, `drop` and the assignment of a counter to what that read has shown. */
  context?: ReadResult | string | undefined;
  /** Time to live of the whole object, in whole seconds. If omitted, only an expiry from the bucket's TTL is renewed. */
  ttlSeconds?: number | undefined;
  /** First converts plain JSON: an integer to a counter, an array of strings to a set, an object to a map. */
  convert?: boolean | undefined;
}

export interface TouchOptions extends Omit<DeleteOptions, 'context' | 'ifNoneMatch'> {
  /** Time to live, in whole seconds. The default is the bucket's TTL. */
  ttlSeconds?: number | undefined;
  /** Removes the expiry. `ttlSeconds` overrides it. */
  expiresAt?: 'never' | undefined;
}

/** `timeoutMs` is for each read and each write of the update. */
export interface UpdateOptions
  extends GetOptions,
    Omit<WriteOptions, 'idempotencyKey'>,
    Omit<ValueOptions, 'expiresAt'> {}

/** `timeoutMs` is for each request. */
export interface ListOptions extends CallOptions {
  /** Only keys with this prefix. */
  prefix?: string | Uint8Array | undefined;
  /** Only keys from this one on. */
  start?: string | Uint8Array | undefined;
  /** Only keys before this one. */
  end?: string | Uint8Array | undefined;
  /** The same keys, from the last one. */
  reverse?: boolean | undefined;
  /** Keys in one request: 1 to 1,000, which is the default. */
  pageSize?: number | undefined;
  r?: Quorum | undefined;
}

/** `timeoutMs` is for each poll. */
export interface FeedOptions extends CallOptions {
  /** That of the last page that was handled. Without one, the feed starts with all existing keys. */
  cursor?: string | null | undefined;
  /** `2/8` is the second of eight parts of the keys. Each has its own cursor. */
  shard?: string | undefined;
  /** Most changes in a page: 1 to 1,000, which is the default. */
  pageSize?: number | undefined;
}

/** `timeoutMs` is for the initial state only. */
export interface WatchOptions extends GetOptions {
  /** A read, or its context. The watch skips the current state if that read already returned it. */
  context?: ReadResult | string | undefined;
}
