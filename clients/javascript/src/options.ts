// The options of calls. Each may be `undefined`, so that the context of a missing object can be passed as it is.

/** A number of replicas. The default is the bucket's. */
export type Quorum = number | 'one' | 'quorum' | 'all';

export interface CallOptions {
  /** Time for the call, retries included: 1 to 60,000. The default is the client's. */
  timeoutMs?: number | undefined;
  /** Ends the call, which then throws the signal's reason. A write may have happened. */
  signal?: AbortSignal | undefined;
}

export interface GetOptions extends CallOptions {
  /** Replies to wait for. */
  r?: Quorum | undefined;
  /** Replies to wait for from the key's own nodes. */
  pr?: Quorum | undefined;
  /** Report an object as missing even if too few replicas confirm that. */
  notfoundOk?: boolean | undefined;
}

export interface WriteOptions extends CallOptions {
  /** Acknowledgements to wait for. */
  w?: Quorum | 'any' | undefined;
  /** Acknowledgements to wait for from the key's own nodes. */
  pw?: Quorum | undefined;
  durability?: 'fsync' | 'buffered' | undefined;
  /** Names the write, so that it is applied once if you repeat the call. The default is a random name. */
  idempotencyKey?: string | undefined;
}

export interface DeleteOptions extends WriteOptions {
  /** The context of a read. The write replaces the versions of that read, and no others. */
  context?: string | undefined;
  /** Write only if the object has this `etag`, or with `*` if it exists. This is no lock. */
  ifMatch?: string | undefined;
  /** Write only if the object has not this `etag`, or with `*` if it is missing. This is no lock. */
  ifNoneMatch?: string | undefined;
}

/** What is stored beside a value. */
export interface ValueOptions {
  /** The default follows from the value: JSON, text in UTF-8, or bytes. */
  contentType?: string | undefined;
  /** Names are stored in lower case. Values are printable ASCII. */
  meta?: Record<string, string> | undefined;
  /** The value expires after so many whole seconds. */
  ttlSeconds?: number | undefined;
  /** Keeps the `expiresAt` of a read, unless `ttlSeconds` or the bucket sets another expiry. */
  expiresAt?: Date | undefined;
}

export interface PutOptions extends DeleteOptions, ValueOptions {}

export interface ChangeOptions extends DeleteOptions {
  /** The context of a read. It limits `remove`, `drop` and the assignment of a counter to what that read has shown. */
  context?: string | undefined;
  /** The whole object expires after so many whole seconds. Without it the expiry stays, unless the bucket has one. */
  ttlSeconds?: number | undefined;
  /** First takes over plain JSON: a whole number as a counter, an array of strings as a set, an object as a map. */
  convert?: boolean | undefined;
}

export interface TouchOptions extends Omit<DeleteOptions, 'context' | 'ifNoneMatch'> {
  /** The object expires after so many whole seconds, or with 0 never. The default is the bucket's. */
  ttlSeconds?: number | undefined;
}

/** `timeoutMs` is for each read and each write of the update. */
export interface UpdateOptions
  extends GetOptions,
    Omit<WriteOptions, 'idempotencyKey'>,
    Omit<ValueOptions, 'expiresAt'> {}

/** `timeoutMs` is for each request. */
export interface ListOptions extends CallOptions {
  /** Only keys that begin with this. */
  prefix?: string | Uint8Array | undefined;
  /** Only keys from this one on. */
  start?: string | Uint8Array | undefined;
  /** Only keys before this one. */
  end?: string | Uint8Array | undefined;
  /** Keys in one request: 1 to 1,000, which is the default. */
  pageSize?: number | undefined;
  r?: Quorum | undefined;
}

/** `timeoutMs` is for the present state only. */
export interface WatchOptions extends GetOptions {
  /** The context of a read. The watch leaves out the present state if that read has shown it. */
  context?: string | undefined;
}
