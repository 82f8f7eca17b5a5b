import type { Change } from './change.js';
import { conditionHeaders, type Effect } from './conditions.js';
import { isBytes } from './content.js';
import {
  bucketPath,
  encodeExpiry,
  encodeValue,
  expiryFields,
  type Key,
  keyPath,
  randomName,
  stringify,
  textOf,
  touchFields,
  utf8,
  type Value,
} from './encoding.js';
import { AtollError, invalid } from './error.js';
import { type FeedPage, feedPages } from './feed.js';
import { UPDATE_RESENDS, UPDATE_ROUNDS } from './limits.js';
import { listKeys, listValues } from './list.js';
import type { Answer } from './network.js';
import type {
  ChangeOptions,
  DeleteOptions,
  FeedOptions,
  GetOptions,
  ListOptions,
  PutOptions,
  TouchOptions,
  UpdateOptions,
  ValueOptions,
  WatchOptions,
} from './options.js';
import { backoffMs, pause } from './pause.js';
import {
  type Entry,
  metaHeaders,
  type ReadResult,
  readResult,
  touchResult,
  type Version,
  type WriteResult,
  writeResult,
} from './results.js';
import { checkSpelling } from './spelling.js';
import { type Operation, traced } from './tracing.js';
import type { ApiRequest, Transport } from './transport.js';
import { watchStates } from './watch.js';

/** Marks a `MergeAction` of any copy of this module. Bundlers and frameworks may load several. */
const MERGE_ACTION = Symbol.for('atoll-client.MergeAction');

/** JSON's own content type, and those that refine it, such as `application/ld+json`. */
const JSON_TYPE = /^(application\/|[^;]*\+)json\s*(;|$)/i;

const OTHER_CHARSET = /(;\s*charset=)(?!"?utf-8\b)("[^"]*"|[^;"]*)/gi;

/** Too few replicas responded. A condition is checked with the bucket's quorums, which may exceed the caller's. */
const UNCHECKED = ['quorum_unavailable', 'absence_unconfirmed'];

/** A result of a merge that is not a value. TypeScript would widen a symbol that an async merge returns. */
class MergeAction {
  // Private, so that no other object has this type.
  constructor(private readonly action: string) {
    Object.defineProperty(this, MERGE_ACTION, { value: action });
  }

  toString(): string {
    return this.action;
  }
}

/** A merge returns this to delete the siblings that it was shown. */
export const DELETE = new MergeAction('delete');
/** A merge returns this to write nothing. */
export const KEEP = new MergeAction('keep');

type Merged = Value | MergeAction;

/** Merges the siblings of a key into one value. It may be called more than once. */
export type Merge = (siblings: readonly Version[]) => Merged | Promise<Merged>;

type Write = Omit<ApiRequest, 'path'> & { effect: Effect };

/** What a put says about its expiry, apart from a TTL. */
interface Expiry {
  /** A time or `never`. It overrides the bucket's TTL. */
  exact: string | undefined;
  /** The time from a read. It yields to the bucket's TTL, so a session keeps sliding. */
  kept?: string | undefined;
}

/** The objects of one bucket. A bucket need not be created. */
export class Bucket {
  readonly name: string;
  readonly #path: string;
  readonly #transport: Transport;

  constructor(transport: Transport, name: string) {
    this.name = name;
    this.#path = bucketPath(name);
    this.#transport = transport;
  }

  /** Reads an object. A missing one is not an error: it has no siblings. */
  async get(key: Key, options: GetOptions = {}): Promise<ReadResult> {
    checkSpelling.get(options);
    return this.#get(key, options, readResult);
  }

  async #get<Result>(key: Key, options: GetOptions, parse: (answer: Answer) => Result): Promise<Result> {
    const request = this.#getRequest(key, options);
    const operation: Operation = { name: 'get', bucket: this.name };
    return traced(operation, async (span) => parse(await this.#transport.send(request, options, span)));
  }

  /** Stores a value. Without the `context` of a read, an existing value is kept as a sibling. */
  async put(key: Key, value: Value, options: PutOptions = {}): Promise<WriteResult> {
    checkSpelling.put(options);
    return this.#put(key, value, options, { exact: encodeExpiry(options.expiresAt) });
  }

  #put(key: Key, value: Value, options: Omit<PutOptions, 'expiresAt'>, expiry: Expiry): Promise<WriteResult> {
    const { bytes, contentType } = encodeValue(value);
    const headers = {
      'content-type': options.contentType ?? contentType,
      'x-atoll-expires-at': expiry.kept,
      ...metaHeaders(options.meta),
    };
    const query = expiryFields(options.ttlSeconds, expiry.exact);
    return this.#write(key, { effect: 'put', method: 'PUT', query, headers, body: bytes }, options, writeResult);
  }

  /** Deletes the versions of `context`, or without one all that a read finds. */
  async delete(key: Key, options: DeleteOptions = {}): Promise<WriteResult> {
    checkSpelling.delete(options);
    return this.#delete(key, options);
  }

  #delete(key: Key, options: DeleteOptions): Promise<WriteResult> {
    return this.#write(key, { effect: 'delete', method: 'DELETE', query: {} }, options, writeResult);
  }

  /** Updates a CRDT: a counter, set, register or map. Concurrent updates merge, and the first determines the type. */
  async change(key: Key, change: Change, options: ChangeOptions = {}): Promise<WriteResult> {
    return this.#write(key, changeRequest(change, options), options, writeResult);
  }

  /** Like {@link change}, but returns the new value with its context. */
  async changeAndGet(key: Key, change: Change, options: ChangeOptions = {}): Promise<ReadResult> {
    return this.#write(key, changeRequest(change, options, true), options, readResult);
  }

  /**
   * Sets the expiry and nothing else, and returns `false` if the key has no value. It never undoes a delete or a newer
   * write. A plain value can be touched only in a `lww` bucket.
   */
  async touch(key: Key, options: TouchOptions = {}): Promise<boolean> {
    checkSpelling.touch(options);
    const query = touchFields(options);
    return this.#write(key, { effect: 'touch', method: 'PATCH', query }, options, touchResult);
  }

  /** Like {@link touch}, but returns what {@link get} would. */
  async touchAndGet(key: Key, options: TouchOptions = {}): Promise<ReadResult> {
    checkSpelling.touch(options);
    const query = { ...touchFields(options), return_body: true };
    return this.#write(key, { effect: 'touch', method: 'PATCH', query }, options, readResult);
  }

  /**
   * Reads an object, and replaces its siblings with the result of `merge`. The result keeps their expiry, and one that
   * came from the bucket's TTL is renewed. It keeps the metadata and the content type of the newest sibling, but JSON
   * keeps only a JSON type, and only JSON keeps one. This is not a lock: a concurrent write becomes a sibling, or in an
   * `lww` bucket makes `merge` run again. Throws `wrong_type` for a counter, set, register or map.
   */
  async update(key: Key, merge: Merge, options: UpdateOptions = {}): Promise<WriteResult> {
    checkSpelling.update(options);
    // Unlike the spread below, this also finds a condition that is inherited or a getter of a class.
    const { ifMatch, ifNoneMatch }: DeleteOptions = options;
    const state: UpdateState = { key, options, condition: { ifMatch, ifNoneMatch }, resends: 0 };
    for (let round = 1; ; round++) {
      const found = await this.#get(key, options, readForUpdate);
      const { read } = found;
      const { siblings, etag } = read;
      const type = siblings.find((version) => version.type)?.type;
      if (type)
        throw invalid(`the key has a ${type}, and update would turn it into a plain value; use change`, 'wrong_type');
      const merged = await merge(siblings);
      const action = Object(merged)[MERGE_ACTION];
      // A delete without a context would remove a value that the merge has not seen.
      if (action === 'keep' || (action === 'delete' && siblings.length === 0)) return { context: read.context, etag };
      const described = description(siblings, merged, options);
      const result = await this.#store(state, found, (write, expiry) =>
        action === 'delete'
          ? this.#delete(key, write)
          : this.#put(key, merged as Value, { ...write, ...described }, expiry),
      );
      if (!(result instanceof AtollError)) return result;
      if (round === UPDATE_ROUNDS) throw result;
      await pause(backoffMs(round), options.signal);
    }
  }

  /** Writes the result of one merge, and repeats that while the value is unchanged. A returned error needs a new merge. */
  async #store(
    state: UpdateState,
    merged: Found,
    send: (options: DeleteOptions, expiry: Expiry) => Promise<WriteResult>,
  ): Promise<WriteResult | AtollError> {
    const { key, options, condition } = state;
    const hasCondition = condition.ifMatch !== undefined || condition.ifNoneMatch !== undefined;
    const hasQuorum = options.r !== undefined || options.w !== undefined;
    let found = merged;
    let isGuardWaived = false;
    for (;;) {
      const { read, expiry, isLww, content } = found;
      if (content.length > 0) state.foundContext = read.context;
      // The context of a read that has seen a logout would create the session again. An earlier one gets `key_deleted`.
      const context = state.foundContext ?? read.context;
      // In an `lww` bucket, the later write wins whatever its context.
      const isGuarded = isLww && !isGuardWaived && guardImplies(condition, read);
      const sent = isGuarded ? { ifMatch: read.etag, ifNoneMatch: undefined } : condition;
      try {
        return await send({ ...options, ...sent, context, idempotencyKey: undefined }, expiry);
      } catch (error) {
        // If the write may have been applied, another one could apply the merge twice.
        if (!(error instanceof AtollError) || error.outcome === 'unknown') throw error;
        if (['too_many_siblings', 'conflict'].includes(error.code)) return error;
        const isUnchecked = hasQuorum && !hasCondition && UNCHECKED.includes(error.code);
        if (!isGuarded || !(isUnchecked || error.code === 'precondition_failed')) throw error;
        found = await this.#get(key, options, readForUpdate);
        if (isUnchecked && found.read.etag === read.etag) isGuardWaived = true;
        else if (state.resends < UPDATE_RESENDS && isSameContent(found.content, merged.content)) state.resends++;
        else return error;
      }
    }
  }

  /** Lists keys in byte order. It is not a snapshot. Throws `bad_value` at a key that is not UTF-8. */
  async *list(options: ListOptions = {}): AsyncGenerator<string, void> {
    for await (const bytes of this.listBytes(options)) {
      const key = textOf(bytes);
      if (key === undefined) throw invalid('a key is not UTF-8; use listBytes', 'bad_value');
      yield key;
    }
  }

  /** Like {@link list}, for binary keys. */
  listBytes(options: ListOptions = {}): AsyncGenerator<Uint8Array, void> {
    return listKeys(this.#transport, this.name, options);
  }

  /** Like {@link list}, with the state of each key. Each key of a page costs a read, so set `pageSize` for a few. */
  listValues(options: ListOptions = {}): AsyncGenerator<Entry, void> {
    return listValues(this.#transport, this.name, options);
  }

  /**
   * Yields the pages of the change feed, indefinitely. Once it has caught up, there is one a second, which may be empty.
   * After `cursor_expired`, start again with an empty copy. Once a router has responded, transient failures are
   * retried, and reported to the client's `onWarning`.
   */
  feed(options: FeedOptions = {}): AsyncGenerator<FeedPage, void> {
    return feedPages(this.#transport, this.name, options);
  }

  /**
   * Yields the current state of an object, then each update. Updates may be coalesced, but the last is never missed.
   * After the first state, host and connection failures are retried, and reported to the client's `onWarning`.
   */
  watch(key: Key, options: WatchOptions = {}): AsyncGenerator<ReadResult, void> {
    return watchStates(this.#transport, this.name, () => this.#getRequest(key, options), options);
  }

  #getRequest(key: Key, { r, pr, notfoundOk }: GetOptions): ApiRequest {
    return { method: 'GET', path: `${this.#path}/${keyPath(key)}`, query: { r, pr, notfound_ok: notfoundOk } };
  }

  async #write<Result>(
    key: Key,
    { effect, ...write }: Write,
    options: DeleteOptions,
    parse: (answer: Answer, idempotencyKey: string) => Result,
  ): Promise<Result> {
    const { w, pw, durability, idempotencyKey = randomName() } = options;
    const request = {
      ...write,
      path: `${this.#path}/${keyPath(key)}`,
      query: { ...write.query, w, pw, durability },
      headers: { ...write.headers, ...conditionHeaders(effect, options) },
      idempotencyKey,
      // An earlier call may have sent it. A change (POST) looks for that anyway, and a counter remembers only a few
      // retries, which first attempts must not displace.
      isRepeated: options.idempotencyKey !== undefined && write.method !== 'POST',
    };
    const operation: Operation = { name: typeof effect === 'string' ? effect : 'change', bucket: this.name };
    return traced(operation, async (span) => parse(await this.#transport.send(request, options, span), idempotencyKey));
  }
}

/** What lasts through the rounds of one update. */
interface UpdateState {
  key: Key;
  options: UpdateOptions;
  /** The caller's own condition. */
  condition: Pick<DeleteOptions, 'ifMatch' | 'ifNoneMatch'>;
  /** The context of the last read that found a value. */
  foundContext?: string | undefined;
  resends: number;
}

/** A read, and what a put must know to replace it. */
interface Found {
  read: ReadResult;
  expiry: Expiry;
  isLww: boolean;
  /** All that a touch leaves unchanged. It is a copy, because a merge may alter the siblings in place. */
  content: { bytes: Uint8Array; attributes: string }[];
}

function readForUpdate(answer: Answer): Found {
  const read = readResult(answer);
  const exact = answer.headers.get('x-atoll-custom-expiry') ?? undefined;
  const isLww = answer.headers.get('x-atoll-reconciliation') === 'lww';
  const content = read.siblings.map(({ bytes, type, contentType, meta }) => ({
    bytes: new Uint8Array(bytes),
    attributes: JSON.stringify([type, contentType, Object.entries(meta).sort()]),
  }));
  return { read, expiry: { exact, kept: encodeExpiry(read.expiresAt) }, isLww, content };
}

function isSameContent(left: Found['content'], right: Found['content']): boolean {
  if (left.length !== right.length) return false;
  return left.every(({ bytes, attributes }, index) => {
    const other = right[index];
    if (other?.attributes !== attributes || other.bytes.length !== bytes.length) return false;
    return bytes.every((byte, offset) => byte === other.bytes[offset]);
  });
}

/** A write has only one condition, so the ETag of the read can replace the caller's condition only if it implies that. */
function guardImplies({ ifMatch, ifNoneMatch }: UpdateState['condition'], read: ReadResult): boolean {
  if (ifNoneMatch === undefined) return ifMatch === undefined || (ifMatch === '*' && read.etag !== '');
  return ifMatch === undefined && typeof ifNoneMatch === 'string' && !['', '*', read.etag].includes(ifNoneMatch);
}

/** The metadata and the content type of a merged value. */
function description(siblings: readonly Version[], merged: Merged, options: UpdateOptions): ValueOptions {
  const timeOf = (version: Version) => version.lastModified?.getTime() ?? 0;
  const newest = [...siblings].sort((a, b) => timeOf(a) - timeOf(b)).at(-1);
  const keptType = suits(newest?.contentType ?? '', merged) ? newest?.contentType : undefined;
  return { meta: options.meta ?? newest?.meta, contentType: options.contentType ?? withCharsetOf(merged, keptType) };
}

function suits(contentType: string, merged: Merged): boolean {
  if (typeof merged !== 'string' && !isBytes(merged)) return JSON_TYPE.test(contentType);
  try {
    if (JSON_TYPE.test(contentType)) JSON.parse(isBytes(merged) ? (textOf(merged) ?? '') : merged);
    return true;
  } catch {
    return false;
  }
}

/** The client encodes text and JSON as UTF-8, whatever the charset of the old value. */
function withCharsetOf(merged: Merged, contentType: string | undefined): string | undefined {
  return isBytes(merged) ? contentType : contentType?.replace(OTHER_CHARSET, '$1utf-8');
}

function changeRequest(change: Change, options: ChangeOptions, returnBody?: true): Write {
  checkSpelling.change(options);
  return {
    effect: { change },
    method: 'POST',
    query: { ttl_s: options.ttlSeconds, return_body: returnBody, convert: options.convert ? true : undefined },
    headers: { 'content-type': 'application/json' },
    body: utf8(stringify(change)),
  };
}
