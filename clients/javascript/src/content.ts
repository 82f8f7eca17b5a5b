// Refuses values whose content JSON would lose without an error.

import { invalid } from './error.js';

/** Their content is not in their properties, even if they have some. */
const OPAQUE = new Set([
  'Map',
  'Set',
  'WeakMap',
  'WeakSet',
  'Promise',
  'RegExp',
  'ArrayBuffer',
  'DataView',
  'Blob',
  'File',
]);

/** The built-in kind of an object, such as `Map`. Unlike `instanceof`, it also works for objects of another realm. */
export function kindOf(value: object): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/** Returns `value`, or throws if it would lose content. As the replacer of `JSON.stringify`, it gets what `toJSON` returns. */
export function checkContent<T>(name: string, value: T): T {
  const lost = lostKind(value);
  if (lost === undefined) return value;
  const place = name === '' ? 'the value' : `the property ${JSON.stringify(name)}`;
  throw invalid(`${place} (${lost}) cannot be stored; convert it to an array, a plain object, a string or null`);
}

function lostKind(value: unknown): string | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : String(value);
  if (typeof value === 'symbol') return 'Symbol';
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined;
  const kind = kindOf(value);
  if (kind === 'Object' && !(Symbol.iterator in value)) return undefined;
  if (OPAQUE.has(kind)) return kind;
  if (kind === 'Number') return lostKind(Number(value));
  if (kind === 'String' || kind === 'Boolean' || ArrayBuffer.isView(value)) return undefined;
  const names = Object.keys(value);
  if (kind === 'Error' && Object(value).message && !names.includes('message')) return kind;
  // Such as `Headers`, `URLSearchParams`, an iterator, or a collection with private fields.
  if (names.length === 0) return kind === 'Object' ? 'iterable' : kind;
  return undefined;
}
