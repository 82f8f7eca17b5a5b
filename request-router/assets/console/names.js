// Names of keys. A key is bytes: in this page a string with one character for each byte.

// Characters that cannot be seen, or that change the direction of what follows.
const UNSEEN = /[\p{Cc}\p{Zl}\p{Zp}\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/u;

// Characters of a name in a list. The middle of longer names is left out.
const SHOWN_CHARACTERS = 160;

export const fromText = (text) => Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join('');

// Reads percent-encoded text, as in a path.
export const decode = (escaped) => fromText(escaped).replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));

// '/' is escaped, too: browsers take '.' and '..' between slashes apart.
export const encode = (name) => name.replace(/[^\w.~-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`);

// The name as text, or null if a person could not read or type it.
export function textOf(name) {
  try {
    const bytes = Uint8Array.from(name, (byte) => byte.charCodeAt(0));
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return UNSEEN.test(text) ? null : text;
  } catch {
    return null;
  }
}

// What is shown of a name: text, or else percent-encoded bytes.
export const shown = (name) => textOf(name) ?? encode(name).replaceAll('%2F', '/');

export function shortened(name) {
  const characters = Array.from(shown(name));
  if (characters.length <= SHOWN_CHARACTERS) return characters.join('');
  const half = SHOWN_CHARACTERS / 2;
  return `${characters.slice(0, half).join('')} … ${characters.slice(-half).join('')}`;
}

// The part of a name up to its last '/'.
export const folderOf = (name) => name.slice(0, name.lastIndexOf('/') + 1);

// The address in this page of all buckets, of one, of the keys with a prefix, of a key, or of the
// form that creates one.
export const address = (bucket, { key = '', prefix = '', create = null } = {}) =>
  `#keys/${encodeURIComponent(bucket)}${key && `/${encode(key)}`}${prefix && `?prefix=${encode(prefix)}`}${create === null ? '' : `?new=${encode(create)}`}`;

// Reads an address.
export function placeOf(hash) {
  const [path, query = ''] = hash.split('?');
  const [, bucket = '', ...key] = path.split('/');
  const parameter = (name) => (query.startsWith(`${name}=`) ? decode(query.slice(name.length + 1)) : null);
  return { bucket: decode(bucket), key: decode(key.join('/')), prefix: parameter('prefix') ?? '', create: parameter('new') };
}
