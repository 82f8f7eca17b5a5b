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

export function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && kindOf(value) === 'Uint8Array';
}

/** Returns `value`, or throws if it would lose content. */
export function checkContent<T>(name: string, value: T): T {
  const lost = lostKind(value);
  if (lost !== undefined) refuse(name, lost);
  return value;
}

/** A replacer for one call of `JSON.stringify`. It gets what `toJSON` returns, which is null for an invalid date. */
export function checkingReplacer(): (this: Record<string, unknown>, name: string, value: unknown) => unknown {
  const paths = new Map<unknown, string>();
  return function (name, value) {
    const lost = value === null && isInvalidDate(this[name]) ? 'invalid Date' : lostKind(value);
    if (lost === undefined && typeof value !== 'object') return value;
    const parent = paths.get(this);
    const step = parent ? `.${name}` : name;
    const path = (parent ?? '') + (Array.isArray(this) ? `[${name}]` : step);
    if (lost !== undefined) refuse(path, lost);
    paths.set(value, path);
    return value;
  };
}

function isInvalidDate(value: unknown): boolean {
  return kindOf(Object(value)) === 'Date' && Number.isNaN(Number(value));
}

function refuse(path: string, lost: string): never {
  const place = path === '' ? 'the value' : `the property ${JSON.stringify(path)}`;
  const isNumber = ['NaN', 'Infinity', '-Infinity'].includes(lost);
  const kinds = isNumber ? 'a finite number' : 'an array, a plain object';
  throw invalid(`${place} (${lost}) cannot be stored; convert it to ${kinds}, a string or null`);
}

function lostKind(value: unknown): string | undefined {
  if (typeof value === 'symbol') return 'Symbol';
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : String(value);
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined;
  const kind = kindOf(value);
  if (kind === 'Object' && !(Symbol.iterator in value)) return undefined;
  if ((kind === 'Map' || kind === 'Set') && Object(value).size === 0) return undefined;
  if (OPAQUE.has(kind)) return kind;
  if (kind === 'Number') return lostKind(Number(value));
  if (kind === 'String' || kind === 'Boolean' || ArrayBuffer.isView(value)) return undefined;
  const names = Object.keys(value);
  if (kind === 'Error' && Object(value).message && !names.includes('message')) return kind;
  // Such as `Headers`, `URLSearchParams`, an iterator, or a collection with private fields.
  if (names.length === 0) return kind === 'Object' ? 'iterable' : kind;
  return undefined;
}
