// Reads and writes of one object. A write replaces only the content that a person has seen.

import { Failure, ask, askJson, objectPath } from './api.js';
import { fieldTypesOf } from './changes.js';
import { lacks, scopesIn } from './cluster.js';
import { treeOf } from './json.js';

const META = 'x-atoll-meta-';

// Siblings beyond this size are not fetched. Puts keep a key below 8 MiB; base64 adds a third.
const READ_BYTES_MAX = 12 * 1024 * 1024;

// Long, because waiting is better than an unknown outcome. Below TIMEOUT_MS of api.js.
const PATIENCE_MS = 6000;
export const PATIENCE = `timeout_ms=${PATIENCE_MS}`;

// A write is refused if the key is renewed between its read and its put, and then begins again.
const ROUNDS_MAX = 5;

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
// number if they are too large to fetch. `confirmsAbsence`: it fails if the key may be on hosts that are down.
export async function read(bucket, key, confirmsAbsence = false) {
  const path = `${objectPath(bucket, key)}?${PATIENCE}${confirmsAbsence ? '&notfound_ok=false' : ''}`;
  const response = await ask(path, { accept: [404] });
  const { headers, status } = response;
  const found = {
    bucket, key, versions: [], count: Number(headers.get('X-Atoll-Siblings')), deleted: headers.has('X-Atoll-Deleted'),
    context: headers.get('X-Atoll-Context'), etag: headers.get('ETag')?.replace(/^W\//, ''), hasCustomExpiry: headers.has('X-Atoll-Custom-Expiry'),
  };
  try {
    if (status === 404 || Number(headers.get('Content-Length')) > READ_BYTES_MAX) await response.body.cancel();
    else if (status === 300) found.versions = (await response.json()).siblings.map(ofSibling).sort((one, other) => other.written - one.written);
    else found.versions = [ofResponse(response, new Uint8Array(await response.arrayBuffer()))];
  } catch {
    throw new Failure('the response was interrupted');
  }
  if (found.count === 1 && found.versions[0]?.type === 'map') found.fieldTypes = fieldTypesOf(await askJson(`${path}&as_change`));
  return found;
}

// What a delete does to the writes of others since `found` was read: 'deletes' them, 'stops' at them, or 'keeps' them.
export async function deleteRule(found) {
  const { props, delete_wins: isSession } = await askJson(`v1/buckets/${encodeURIComponent(found.bucket)}`);
  if (isSession) return 'deletes';
  return props.reconciliation === 'lww' && !found.versions[0]?.type ? 'stops' : 'keeps';
}

// The expiry of a value that replaces the versions: the latest, and none if one has none.
export const expiryOf = ({ versions }) => (versions.length > 0 && versions.every((one) => one.expires)
  ? versions.map((one) => one.expires).toSorted((one, other) => Date.parse(one) - Date.parse(other)).at(-1) : null);

// The key is no longer what the person has seen. `canMerge`: it is a CRDT, which can still take the edit.
export class Conflict extends RangeError {
  constructor(message, canMerge = false) {
    super(message);
    this.canMerge = canMerge;
  }
}

// Writes that follow the read `found`. Each reads the key again, and is conditional on that read. A renewal changes the
// ETag, so it is not overwritten.
export class Writer {
  // Whether a change of a CRDT is sent although others have changed it too.
  merges = false;
  // Whether a new object is stored although its key may exist.
  isUnchecked = false;
  // The write that may have been applied: its `edit` as text, and its `requests`. A retry repeats them.
  #sent = null;

  constructor(found) {
    this.found = found;
  }

  // `edited` has `contentType` and `meta` only if they were edited. Otherwise version number `index` keeps its own.
  // `ttl`: 'keep', 'never', or a duration such as '30m'.
  put(bytes, edited, index, ttl) {
    return this.#write([bytes.toString(), edited, ttl], async () => {
      const now = await this.#reread(Object.keys(edited));
      const { contentType, meta } = { ...now.versions[index], ...edited };
      const headers = { ...basedOn(now), ...(contentType && { 'Content-Type': contentType }), ...Object.fromEntries(meta.map(([name, value]) => [META + name, value])) };
      const kept = now.count > 0 ? { expiry: expiryOf(now) ?? 'never', ...(!now.hasCustomExpiry && { sliding: true }) } : {};
      const query = ttl === 'keep' ? kept : ttl === 'never' ? { expiry: ttl } : { ttl_s: ttl };
      return [{ method: 'PUT', query, headers, body: bytes }];
    });
  }

  // `change` is null if only the expiry changes.
  change(change, ttl) {
    if (change === null && ttl === 'keep') throw new RangeError('the value was not edited');
    return this.#write([change, ttl], async () => {
      const now = await this.#reread([]);
      const touch = { method: 'PATCH', query: ttl === 'never' ? { expiry: ttl } : { ttl_s: ttl } };
      if (change === null) return [{ ...touch, headers: { 'If-Match': now.etag } }];
      const post = { method: 'POST', headers: basedOn(now), body: change };
      if (ttl === 'never') return [post, touch];
      return [{ ...post, query: ttl === 'keep' ? { keep_expiry: now.count > 0 } : touch.query }];
    });
  }

  // `rule` is that of `deleteRule`.
  delete(rule) {
    return this.#write([], async () => {
      const headers = rule === 'stops' ? basedOn(await this.#reread([])) : rule === 'keeps' ? { 'X-Atoll-Context': this.found.context } : {};
      return [{ method: 'DELETE', headers }];
    });
  }

  // The read that a write builds on. Throws a Conflict if the content, or one of these `fields`, is not what was seen.
  async #reread(fields) {
    const { found } = this;
    if (this.isUnchecked) return { ...found, isUnchecked: true };
    if (found.count === 0 && lacks(await scopesIn(found.bucket), 'read')) throw new Failure("without the scope 'read', this API key cannot check whether the key exists", { code: 'absence_unconfirmed' });
    const now = await read(found.bucket, found.key, found.count > 0);
    const content = ({ count, versions }) => JSON.stringify([count, versions.map((one) => [one.type, one.text ?? [...one.bytes], fields.map((name) => one[name])])]);
    const canMerge = now.count === 1 && Boolean(now.versions[0]?.type) && now.versions[0].type === found.versions[0]?.type;
    if (canMerge && this.merges) return { ...found, etag: '*' };
    if (content(now) === content(found)) return now;
    if (found.count === 0) throw new Conflict('this key exists');
    if (now.count === 0) throw new Conflict('the key has expired or was deleted since this page read it');
    throw new Conflict(`${now.count < found.count ? 'a sibling has expired, or ' : ''}another client has changed this key since this page read it`, canMerge);
  }

  async #write(parts, prepare) {
    const edit = JSON.stringify(parts);
    if (this.#sent && this.#sent.edit !== edit) throw new RangeError('the previous attempt may have been applied. Retry it unchanged, or reload the key');
    for (let round = 0; round < ROUNDS_MAX; round += 1) {
      const isRepeated = this.#sent !== null;
      this.#sent ??= { edit, requests: (await prepare()).map((request) => ({ ...request, name: crypto.getRandomValues(new Uint32Array(4)).join('-') })) };
      let done = 0;
      try {
        for (; done < this.#sent.requests.length; done += 1) await this.#send(this.#sent.requests[done], isRepeated);
        return;
      } catch (error) {
        // The retry of a write that was applied passes its condition.
        const isRefused = done === 0 && (isRepeated ? error.status === 412 : error.problem && error.problem.outcome !== 'unknown');
        if (isRefused) this.#sent = null;
        if (!isRefused || error.status !== 412) throw Object.assign(error, { uncertain: !isRefused });
      }
    }
    throw new Conflict('another client keeps writing this key', Boolean(this.found.versions[0]?.type));
  }

  #send({ method, query, headers, body, name }, isRepeated) {
    const path = `${objectPath(this.found.bucket, this.found.key)}?${new URLSearchParams({ ...query, timeout_ms: PATIENCE_MS })}`;
    return ask(path, { method, body, headers: { ...headers, 'Idempotency-Key': name, ...(isRepeated && { 'X-Atoll-Repeated': 'true' }) } });
  }
}

// The headers of a write that succeeds only while the key is as in this read.
const basedOn = ({ count, etag, context, isUnchecked }) => ({
  ...(count > 0 ? { 'If-Match': etag } : !isUnchecked && { 'If-None-Match': '*' }), ...(context && { 'X-Atoll-Context': context }),
});

// The error message for a failed write.
export const refusalWords = (error, done = 'saved') => (error.uncertain
  ? `The write may have been applied: ${error.message}. Retry it unchanged: it is applied only once.`
  : `Not ${done}: ${error.message}.`);
