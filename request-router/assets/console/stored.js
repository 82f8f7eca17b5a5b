// Reads and writes of one object. Every write carries the context of the read that a person saw.

import { Failure, ask, askJson, objectPath } from './api.js';
import { fieldTypesOf } from './changes.js';
import { treeOf } from './json.js';

const META = 'x-atoll-meta-';

// Siblings beyond this size are not fetched. Puts keep a key below 8 MiB; base64 adds a third.
const READ_BYTES_MAX = 12 * 1024 * 1024;

// Long, because waiting is better than an unknown outcome. Below TIMEOUT_MS of api.js.
export const PATIENCE = 'timeout_ms=6000';

// The bytes as text, or null if they are no UTF-8 or have control characters.
export function textOfValue(bytes) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[^\P{Cc}\t\n\r\u007f-\u009f]/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

// `type` is that of a counter, set, register or map, and null for a plain value.
function version({ bytes, type, contentType, meta, etag, written, expires }) {
  const text = textOfValue(bytes);
  return { bytes, text, tree: treeOf(text), type: type ?? null, contentType, meta, etag, written: Date.parse(written), expires: expires ?? null };
}

const ofSibling = (one) => version({
  bytes: one.value === undefined ? Uint8Array.from(atob(one.value_base64), (byte) => byte.charCodeAt(0)) : new TextEncoder().encode(one.value),
  type: one.type, contentType: one.content_type, meta: Object.entries(one.meta), etag: one.etag, written: one.last_modified, expires: one.expires_at,
});

const ofResponse = ({ headers }, bytes) => version({
  bytes, type: headers.get('X-Atoll-Type'), contentType: headers.get('Content-Type'),
  meta: [...headers].filter(([name]) => name.startsWith(META)).map(([name, value]) => [name.slice(META.length), value]),
  etag: headers.get('ETag')?.replace(/^W\/|"/g, ''), written: headers.get('Last-Modified'), expires: headers.get('X-Atoll-Expires-At'),
});

// One read: its `context`, and its `versions` with the latest first. `count` is larger than their
// number if they are too large to fetch.
export async function read(bucket, key) {
  const path = `${objectPath(bucket, key)}?${PATIENCE}`;
  const response = await ask(path, { accept: [404], quiet: true });
  const { headers, status } = response;
  const found = {
    bucket, key, versions: [], count: Number(headers.get('X-Atoll-Siblings')), deleted: headers.has('X-Atoll-Deleted'),
    context: headers.get('X-Atoll-Context'), etag: headers.get('ETag')?.replace(/^W\//, ''),
    clockAhead: (Date.parse(headers.get('Date')) || Date.now()) - Date.now(),
  };
  try {
    if (status === 404 || Number(headers.get('Content-Length')) > READ_BYTES_MAX) await response.body.cancel();
    else if (status === 300) found.versions = (await response.json()).siblings.map(ofSibling).sort((one, other) => other.written - one.written);
    else found.versions = [ofResponse(response, new Uint8Array(await response.arrayBuffer()))];
  } catch {
    throw new Failure('the response was interrupted');
  }
  if (found.count === 1 && found.versions[0]?.type === 'map') found.fieldTypes = fieldTypesOf(await askJson(`${path}&as_change`, { quiet: true }));
  return found;
}

// The properties that this router applies to a bucket right now.
export async function propsOf(bucket) {
  const { defaults, buckets } = await askJson('v1/ring');
  return { ...defaults, ...(Object.hasOwn(buckets, bucket) && buckets[bucket]) };
}

// The expiry of a value that replaces the versions: the latest, and none if one has none.
export const expiryOf = ({ versions }) => (versions.length > 0 && versions.every((one) => one.expires)
  ? versions.map((one) => one.expires).toSorted((one, other) => Date.parse(one) - Date.parse(other)).at(-1) : null);

// Writes that follow one read. Retries share an idempotency key, so a write is applied once.
export class Writer {
  #names = new Map();
  // A write that has or may have happened.
  #sent = null;

  constructor(found, props) {
    Object.assign(this, { found, props });
  }

  // `ttl`: 'keep', 'never', or a duration such as '30m'.
  async put({ bytes, contentType, meta, ttl }) {
    const kept = ttl === 'keep' && expiryOf(this.found);
    const headers = {
      ...this.#condition(), ...(contentType && { 'Content-Type': contentType }), ...(kept && { 'X-Atoll-Expires-At': kept }),
      ...Object.fromEntries(meta.map(([name, value]) => [META + name, value])),
    };
    await this.#send('PUT', ttl, headers, bytes);
  }

  // `change` is null if only the expiry changes.
  async change(change, ttl) {
    const touches = ttl === 'never' || (change === null && ttl !== 'keep');
    if (change === null && !touches) throw new RangeError('the value was not edited');
    if (change !== null) await this.#send('POST', ttl, this.found.count === 0 ? this.#condition() : {}, change);
    if (touches) await this.#send('PATCH', ttl, {});
  }

  async delete() {
    await this.#send('DELETE', 'never', this.found.versions[0]?.type ? {} : this.#condition());
  }

  // A new key must be absent. In a `lww` bucket a context protects no newer value, but a condition does.
  #condition() {
    if (this.found.count === 0) return { 'If-None-Match': '*' };
    return this.props.reconciliation === 'lww' ? { 'If-Match': this.found.etag } : {};
  }

  // The time to live of a bucket would win against a kept expiry, so the seconds that are left are sent.
  #seconds(method, ttl) {
    if (ttl === 'never') return method === 'PATCH' ? 0 : null;
    if (ttl !== 'keep') return ttl;
    const kept = expiryOf(this.found);
    return kept && this.props.ttl_s > 0 ? Math.max(1, Math.round((Date.parse(kept) - Date.now() - this.found.clockAhead) / 1000)) : null;
  }

  async #send(method, ttl, more, body) {
    const { bucket, key, context } = this.found;
    const write = JSON.stringify([method, ttl, more, body?.toString()]);
    // A second difference from the same read would count twice.
    if (method === 'POST' && this.#sent && this.#sent !== write) throw new RangeError('the previous attempt may have been applied. Retry it unchanged, or reload the key');
    const repeated = this.#names.has(write);
    if (!repeated) this.#names.set(write, crypto.getRandomValues(new Uint32Array(4)).join('-'));
    const headers = {
      ...more, 'Idempotency-Key': this.#names.get(write), ...(repeated && { 'X-Atoll-Repeated': 'true' }),
      ...(context && method !== 'PATCH' && { 'X-Atoll-Context': context }),
    };
    const seconds = this.#seconds(method, ttl);
    const query = seconds === null ? PATIENCE : `${PATIENCE}&ttl_s=${encodeURIComponent(seconds)}`;
    try {
      await ask(`${objectPath(bucket, key)}?${query}`, { method, headers, body, quiet: true });
      this.#sent ??= write;
    } catch (error) {
      if (!error.problem || error.problem.outcome === 'unknown') this.#sent ??= write;
      throw Object.assign(error, { uncertain: this.#sent !== null });
    }
  }
}

// The error message for a failed write.
export function refusalWords(error, found) {
  if (error.status === 412) return found?.count ? 'Nothing is changed: another client has written this key since it was read. Reload it to see the new value.' : 'Nothing is changed: this key exists.';
  return error.uncertain ? `The write may have been applied: ${error.message}. Retry it unchanged: it is applied only once.` : `Nothing is changed: ${error.message}.`;
}
