// One version of an object: its facts, and its value as JSON, text, picture or bytes.

import { h } from './dom.js';
import { ago, bytes, expiry, plural } from './format.js';
import { lines } from './json.js';

// Of a larger value only the beginning is shown.
const SHOWN_BYTES_MAX = 64 * 1024;

// Bytes of a value that is not text, as shown.
const HEX_BYTES = 256;
const HEX_LINE = 16;

// Of a map with more fields, their types are not listed.
const TYPED_FIELDS_MAX = 12;

const PICTURE = /^image\/(png|jpeg|gif|webp|avif|bmp)\b/;

// Pixels of the longer side of a picture.
const PICTURE_SIDE = 640;

export const isIndented = (version) => version.tree !== null && version.bytes.length <= SHOWN_BYTES_MAX;

// The path and the type of each field. A nested map is listed by its fields, if it has any.
const typesByPath = (fieldTypes, prefix = '') => [...fieldTypes].flatMap(([name, field]) =>
  (field.fieldTypes.size > 0 ? typesByPath(field.fieldTypes, `${prefix}${name}.`) : [[prefix + name, field.type]]));

// `others`: all siblings. A fact in which they differ is marked.
export function facts(version, others, fieldTypes) {
  const marked = (content, textOf) => (others.some((other) => textOf(other) !== textOf(version)) ? h('mark', {}, content) : content);
  const fact = (name, content) => h('div', {}, h('dt', {}, name), h('dd', {}, content));
  const pairs = (entries) => entries.map(([name, text]) => h('span.pair-of', {}, h('code', {}, name), ' ', text));
  const typeOf = (one) => one.type ?? one.contentType;
  const fields = typesByPath(fieldTypes ?? []);
  return h('dl.facts', {},
    fact('Type', marked(typeOf(version), typeOf)),
    fact('Size', bytes(version.bytes.length)),
    fact('Written', ago(version.written)),
    fact('Expires', expiry(version.expires)),
    fact('ETag', h('code', {}, version.etag)),
    version.meta.length > 0 && fact('Metadata', marked(pairs(version.meta), (one) => JSON.stringify(one.meta))),
    fields.length > 0 && fields.length <= TYPED_FIELDS_MAX && fact('Fields', pairs(fields)));
}

// `marks`: what merge.js has found to differ. `raw`: JSON keeps the spaces that it was stored with.
export function value(version, { marks = new Set(), raw = false } = {}) {
  const { text, tree } = version;
  const size = version.bytes.length;
  if (size === 0) return h('p.quiet', {}, 'An empty value.');
  const block = (content, kind = '') => h('pre', { tabindex: 0, class: kind, 'aria-label': 'Value' }, content);
  const rest = (shown) => size > shown && h('p.quiet.small', {}, `The first ${bytes(shown)} of ${plural(size, 'byte')}. Download it for the full value.`);
  if (text === null) {
    const dump = h('div.dump', {}, block(hex(version.bytes), 'hex'), rest(HEX_BYTES));
    if (PICTURE.test(version.contentType)) replaceByPicture(dump, version.bytes);
    return dump;
  }
  if (size > SHOWN_BYTES_MAX) return [block(new TextDecoder().decode(version.bytes.subarray(0, SHOWN_BYTES_MAX), { stream: true })), rest(SHOWN_BYTES_MAX)];
  const line = (content, marked, index) => [index > 0 && '\n', marked ? h('mark', {}, content) : content];
  if (tree && !raw) return block(lines(tree, marks).map((one, index) => line(jsonLine(one), one.marked, index)));
  return block(marks.size === 0 ? text : text.split('\n').map((one, index) => line(one, marks.has(one), index)));
}

function jsonLine({ indent, label, token, comma }) {
  const isScalar = !/^["[\]{}]/.test(token);
  return [indent, label && [h('span.json-name', {}, label), ': '], isScalar ? h('span.json-scalar', {}, token) : token, comma];
}

function hex(content) {
  const rows = [];
  for (let from = 0; from < Math.min(content.length, HEX_BYTES); from += HEX_LINE) {
    const row = [...content.subarray(from, from + HEX_LINE)];
    const digits = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '·')).join('');
    rows.push(`${from.toString(16).padStart(4, '0')}  ${digits.padEnd(HEX_LINE * 3)} ${letters}`);
  }
  return rows.join('\n');
}

// On a canvas, because the policy of the page allows no address of a blob.
async function replaceByPicture(dump, content) {
  const picture = await createImageBitmap(new Blob([content])).catch(() => null);
  if (!picture) return;
  const scale = Math.min(1, PICTURE_SIDE / Math.max(picture.width, picture.height));
  const [width, height] = [picture.width, picture.height].map((side) => Math.ceil(side * scale));
  const canvas = h('canvas', { width, height, role: 'img', 'aria-label': 'The value as an image' });
  canvas.getContext('2d').drawImage(picture, 0, 0, width, height);
  dump.replaceChildren(canvas, h('p.quiet.small', {}, `${picture.width} × ${picture.height} pixels`));
  picture.close();
}

export function download(version, name) {
  const href = URL.createObjectURL(new Blob([version.bytes], { type: 'application/octet-stream' }));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
