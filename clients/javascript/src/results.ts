// The results of reads and writes, from single responses and from the JSON of siblings and batches.

import type { ValueType } from './change.js';
import { checkContent } from './content.js';
import { type Bytes, parseObject, percentDecode, textOf, utf8 } from './encoding.js';
import { badAnswer, invalid } from './error.js';
import type { Answer, AnswerHeaders } from './network.js';

const META = 'x-atoll-meta-';
/** Precedes the token in the context of a read that found nothing. */
export const ABSENT_MARK = '~';

/** A version as JSON has it. */
export interface VersionFields {
  value?: string;
  value_base64?: string;
  type?: ValueType | undefined;
  content_type?: string | undefined;
  meta?: Record<string, string>;
  etag?: string | undefined;
  last_modified?: string | undefined;
  expires_at?: string | undefined;
}

/** One stored value. */
export class Version {
  readonly bytes: Bytes;
  /** `undefined` for a plain value. A value with a type is JSON, and `change` writes it. */
  readonly type: ValueType | undefined;
  readonly contentType: string | undefined;
  readonly meta: Record<string, string>;
  readonly etag: string | undefined;
  readonly lastModified: Date | undefined;
  /** `undefined` if it never expires. */
  readonly expiresAt: Date | undefined;

  constructor(fields: VersionFields, bytes = bytesOf(fields)) {
    this.bytes = bytes;
    this.type = fields.type;
    this.contentType = fields.content_type;
    this.meta = fields.meta ?? {};
    this.etag = unquoted(fields.etag);
    this.lastModified = fields.last_modified ? new Date(fields.last_modified) : undefined;
    this.expiresAt = fields.expires_at ? new Date(fields.expires_at) : undefined;
  }

  /** Throws `bad_value` if the bytes are not UTF-8. */
  text(): string {
    const text = textOf(this.bytes);
    if (text === undefined) throw invalid('the value is not UTF-8', 'bad_value');
    return text;
  }

  /** Throws `bad_value` if the bytes are not JSON. Nothing checks that they are a `T`. */
  json<T = unknown>(): T {
    const text = this.text();
    try {
      return JSON.parse(text);
    } catch {
      throw invalid('the value is not JSON', 'bad_value');
    }
  }
}

/** The state of a key: no value, one value, or several concurrent siblings. */
export class ReadResult {
  /** All values. It is empty if the object is missing. */
  readonly siblings: readonly Version[];
  /** Identifies these siblings to a write that replaces them. */
  readonly context: string;
  /** Identifies this state of the key. It is `''` if the object is missing, and for siblings from a batch, listing or feed. */
  readonly etag: string;

  constructor(siblings: readonly Version[], token: string | undefined, etagOfSiblings?: string) {
    this.siblings = siblings;
    // As an option, `undefined` would make a write unconditional.
    this.context = token && siblings.length === 0 ? ABSENT_MARK + token : (token ?? '');
    this.etag = (siblings.length === 1 ? siblings[0]?.etag : etagOfSiblings) ?? '';
  }

  /** The latest expiry of the siblings. `undefined` if one never expires, or if there are none. */
  get expiresAt(): Date | undefined {
    const latest = Math.max(...this.siblings.map((version) => version.expiresAt?.getTime() ?? Infinity));
    return Number.isFinite(latest) ? new Date(latest) : undefined;
  }

  /** The only value, or `undefined` if the object is missing. Throws `siblings` if there are several. */
  only(): Version | undefined {
    const count = this.siblings.length;
    if (count > 1) throw invalid(`the key has ${count} concurrent values; merge them with update`, 'siblings');
    return this.siblings[0];
  }

  /** The text of {@link only}. */
  text(): string | undefined {
    return this.only()?.text();
  }

  /** The JSON of {@link only}. */
  json<T = unknown>(): T | undefined {
    return this.only()?.json<T>();
  }
}

interface EntryFields extends VersionFields {
  key: string;
  status: number;
  context?: string;
  siblings?: unknown;
  expired?: boolean;
}

/** A key with its state, from a feed or a listing. It has no siblings if the key was deleted or has expired. */
export class Entry extends ReadResult {
  readonly keyBytes: Bytes;
  readonly expired: boolean;

  constructor(fields: EntryFields) {
    const { status } = fields;
    super(status === 404 ? [] : versionsOf(status === 300 ? fields.siblings : [fields], undefined), fields.context);
    this.keyBytes = percentDecode(fields.key);
    this.expired = fields.expired ?? false;
  }

  /** Throws `bad_value` if the key is not UTF-8. */
  get key(): string {
    const key = textOf(this.keyBytes);
    if (key === undefined) throw invalid('the key is not UTF-8; use keyBytes', 'bad_value');
    return key;
  }
}

export function entriesOf(entries: unknown): Entry[] {
  try {
    return (entries as EntryFields[]).map((fields) => new Entry(fields));
  } catch {
    throw badAnswer('the entries in the response cannot be parsed');
  }
}

export interface WriteResult {
  /** Covers this write and the context that came with it. After a change, it covers only the latter. */
  readonly context: string | undefined;
  /** For `ifMatch`. Deletes, changes, lines of a batch and writes that leave siblings may have none. */
  readonly etag: string | undefined;
}

export function contextOf(answer: Answer): string | undefined {
  return answer.headers.get('x-atoll-context') ?? undefined;
}

/** With a key, `answer` is the response to a write that returns the value. */
export function readResult(answer: Answer, idempotencyKey?: string): ReadResult {
  const context = contextOf(answer);
  // A change that leaves no object returns 204.
  if (answer.status === 404 || answer.status === 204) return new ReadResult([], context);
  if (context === undefined) throw badAnswer('response has no context', idempotencyKey);
  if (answer.status !== 300) return new ReadResult([new Version(headerFields(answer.headers), answer.body)], context);
  const siblings = parseObject<{ siblings: unknown }>(textOf(answer.body))?.siblings;
  return new ReadResult(versionsOf(siblings, idempotencyKey), context, unquoted(answer.headers.get('etag')));
}

export function writeResult(answer: Answer, idempotencyKey: string): WriteResult {
  const context = contextOf(answer);
  if (answer.status !== 204 && context === undefined) throw badAnswer('response has no context', idempotencyKey);
  return { context, etag: unquoted(answer.headers.get('etag')) };
}

/** True if the key has a value. */
export function touchResult({ status }: Answer, idempotencyKey: string): boolean {
  if (status !== 204 && status !== 404) throw badAnswer(`a touch returned status ${status}`, idempotencyKey);
  return status === 204;
}

/** With a key, `siblings` came in the response to that write. */
export function versionsOf(siblings: unknown, idempotencyKey: string | undefined): Version[] {
  try {
    return (siblings as VersionFields[]).map((fields) => new Version(fields));
  } catch {
    throw badAnswer('the versions in the response cannot be parsed', idempotencyKey);
  }
}

function headerFields(headers: AnswerHeaders): VersionFields {
  const header = (name: string) => headers.get(name) ?? undefined;
  const meta: [string, string][] = [];
  for (const [name, value] of headers) if (name.startsWith(META)) meta.push([name.slice(META.length), value]);
  return {
    type: header('x-atoll-type') as ValueType | undefined,
    content_type: header('content-type'),
    meta: Object.fromEntries(meta),
    etag: header('etag'),
    last_modified: header('last-modified'),
    expires_at: header('x-atoll-expires-at'),
  };
}

export function metaHeaders(meta: Record<string, string> = {}): Record<string, string> {
  return Object.fromEntries(Object.entries(checkContent('meta', meta)).map(([name, value]) => [META + name, value]));
}

function bytesOf({ value, value_base64 }: VersionFields): Bytes {
  if (value !== undefined) return utf8(value);
  if (value_base64 !== undefined) return Uint8Array.fromBase64(value_base64);
  throw badAnswer('a version has no value');
}

/** An entity tag without its quotes. Proxies that compress mark it as weak. */
export function unquoted(etag: string | null | undefined): string | undefined {
  return etag?.replace(/^W\/|"/g, '');
}
