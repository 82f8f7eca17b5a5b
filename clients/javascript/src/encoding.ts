// Wire encoding of keys and values.

import { checkingReplacer, isBytes, kindOf } from './content.js';
import { AtollError, invalid } from './error.js';
import type { TouchOptions } from './options.js';

/** 1 to 1,024 bytes. A string is encoded as UTF-8. */
export type Key = string | Uint8Array;

/** Text, bytes, or `{ json: … }` for what JSON can hold. A `Map` or `Set` with entries, for example, is refused. */
export type Value = string | Uint8Array | { json: unknown };

export type Bytes = Uint8Array<ArrayBuffer>;

const encoder = new TextEncoder();
// A byte order mark is part of the data.
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function utf8(text: string): Bytes {
  return encoder.encode(text);
}

/** The text of `bytes`, or `undefined` if they are not UTF-8. */
export function textOf(bytes: Uint8Array): string | undefined {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** The object in a JSON text, or `undefined` if it has none. */
export function parseObject<T extends object>(text: string | undefined): Partial<T> | undefined {
  try {
    const parsed: unknown = JSON.parse(text ?? '');
    return typeof parsed === 'object' && parsed !== null ? parsed : undefined;
  } catch {
    return undefined;
  }
}

function bytesOfLatin1(text: string): Bytes {
  const bytes = new Uint8Array(text.length);
  for (let index = 0; index < text.length; index++) bytes[index] = text.charCodeAt(index);
  return bytes;
}

/** Escapes a key for a path, a query or a batch. Slashes stay. */
export function percentEncode(key: Key): string {
  if (typeof key === 'string' && /^[\w.~/-]*$/.test(key)) return key;
  if (typeof key !== 'string' && !isBytes(key)) throw invalid('a key must be a string or a Uint8Array');
  // All lone surrogates have the same UTF-8, so different keys would name one object.
  if (typeof key === 'string' && /\p{Surrogate}/u.test(key)) throw invalid('the key has a lone surrogate');
  const escaped = Array.from(typeof key === 'string' ? utf8(key) : key, (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w.~/-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  });
  return escaped.join('');
}

export function percentDecode(text: string): Bytes {
  return bytesOfLatin1(text.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16))));
}

export function bucketPath(name: string): string {
  if (typeof name !== 'string' || !/^[a-z0-9][a-z0-9._-]{0,63}$/.test(name)) {
    throw invalid("a bucket is 1 to 64 of a-z, 0-9, '.', '_' and '-', and starts with a letter or digit", 'bad_bucket');
  }
  return `/v1/kv/${name}`;
}

/** A key as the end of a URL. `fetch` resolves the segments `.` and `..`, so a key with them becomes one segment. */
export function keyPath(key: Key): string {
  const text = percentEncode(key);
  if (text === '') throw invalid('a key must not be empty', 'empty_key');
  if (text === '.' || text === '..') throw invalid('the keys "." and ".." cannot be used in a URL; use a batch');
  return /(^|\/)\.\.?(\/|$)/.test(text) ? text.replaceAll('/', '%2F') : text;
}

export type Query = Record<string, Key | number | boolean | undefined>;

export function withQuery(path: string, query: Query): string {
  const pairs: string[] = [];
  for (const name of Object.keys(query)) {
    const value = query[name];
    if (value !== undefined) pairs.push(`${name}=${percentEncode(isBytes(value) ? value : String(value))}`);
  }
  return pairs.length === 0 ? path : `${path}?${pairs.join('&')}`;
}

/** The bytes of a value, and its default content type. Bytes are copied: a retry must send the same. */
export function encodeValue(value: Value): { bytes: Bytes; contentType: string } {
  if (typeof value === 'string') return { bytes: utf8(value), contentType: 'text/plain; charset=utf-8' };
  if (isBytes(value)) return { bytes: new Uint8Array(value), contentType: 'application/octet-stream' };
  // With other properties it is the application's own object, and they would be lost.
  if (Object.keys(value ?? {}).join() !== 'json')
    throw invalid('a value must be a string, a Uint8Array or { json: … }');
  return { bytes: utf8(stringify(value.json)), contentType: 'application/json' };
}

export function stringify(value: unknown): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value, checkingReplacer());
  } catch (error) {
    if (error instanceof AtollError) throw error;
    throw invalid(`the value is not JSON-serializable: ${error}`);
  }
  if (text === undefined) throw invalid(`the value is not JSON-serializable: it is ${typeof value}`);
  return text;
}

export function encodeExpiry(time: Date | 'never' | undefined): string | undefined {
  if (time === undefined || time === 'never') return time;
  if (kindOf(time) !== 'Date' || Number.isNaN(time.getTime()))
    throw invalid("expiresAt must be a valid Date or 'never'");
  return time.toISOString();
}

/** The parameters of a touch, or the fields of its line in a batch. */
export function touchFields({ ttlSeconds, expiresAt }: TouchOptions): Query {
  // A router takes 0 for no expiry until the upgrade from 0.10.0 is finalized.
  if (ttlSeconds != null && !(Number.parseFloat(String(ttlSeconds)) > 0)) {
    throw invalid("ttlSeconds must be more than 0; to remove the expiry, pass expiresAt: 'never'");
  }
  if (expiresAt != null && expiresAt !== 'never') {
    throw invalid("in a touch, expiresAt can only be 'never'; for a time, pass ttlSeconds");
  }
  return expiryFields(ttlSeconds, expiresAt);
}

/** The parameters of a put, or the fields of its line in a batch. A router refuses to get both, so the TTL wins here. */
export function expiryFields(ttlSeconds: number | undefined, expiry: string | undefined): Query {
  return { ttl_s: ttlSeconds, expiry: ttlSeconds == null ? expiry : undefined };
}

/** The headers that have a value. Errors do not show the value, which may be a secret. */
export function encodeHeaders(headers: Record<string, string | undefined>): Record<string, string> {
  const encoded: Record<string, string> = {};
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined) continue;
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) throw invalid(`${JSON.stringify(name)} is not a valid header name`);
    if (typeof value !== 'string' || !/^[\t -~]*$/.test(value)) throw invalid(`${name} must be printable ASCII text`);
    encoded[name] = value;
  }
  return encoded;
}

/** A random idempotency key. Pages without TLS have no `crypto.randomUUID`. */
export function randomName(): string {
  if (crypto.randomUUID) return crypto.randomUUID().replaceAll('-', '');
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');
}
