// The change that takes a counter, set, register or map from one value to another. Changes of
// others that it has not seen still count. Values are trees of json.js, changes are JSON text.

import { compact, fieldsOf } from './json.js';

const isWhole = (node) => /^-?\d+$/.test(node.text ?? '') && BigInt.asIntN(64, BigInt(node.text)) === BigInt(node.text);
const isStrings = (node) => node.items?.every((item) => item.text?.startsWith('"')) ?? false;

// Maps nest this deep, including the object. The router refuses more.
const MAP_DEPTH_MAX = 4;

// The type of a new field that is inside `depth` maps.
function typeOf(node, depth) {
  if (isWhole(node)) return 'counter';
  if (node.fields && depth < MAP_DEPTH_MAX) return 'map';
  return isStrings(node) ? 'set' : 'register';
}

const subjectOf = (path) => (path.length > 0 ? `the field '${path.join('.')}'` : 'this');

function counter(before, after, { path, assigns }) {
  if (!isWhole(after)) throw new RangeError(`${subjectOf(path)} is a counter, and must be a 64-bit integer`);
  const amount = BigInt(after.text) - BigInt(before?.text ?? 0);
  if (before && amount === 0n) return null;
  return before && assigns ? `{"set":${BigInt(after.text)}}` : `{"increment":${amount}}`;
}

function set(before, after, { path }) {
  if (!isStrings(after)) throw new RangeError(`${subjectOf(path)} is a set, and must be a list of strings`);
  const [old, wanted] = [before, after].map((node) => new Set(node?.items.map((item) => JSON.parse(item.text))));
  const add = [...wanted].filter((member) => !old.has(member));
  const remove = [...old].filter((member) => !wanted.has(member));
  const change = { ...((add.length > 0 || !before) && { add }), ...(remove.length > 0 && { remove }) };
  return Object.keys(change).length > 0 ? JSON.stringify(change) : null;
}

const register = (before, after) => (before && compact(before) === compact(after) ? null : `{"set":${compact(after)}}`);

function map(before, after, { path, fieldTypes, assigns }) {
  if (!after.fields) throw new RangeError(`${subjectOf(path)} is a map, and must be an object`);
  const old = before ? fieldsOf(before) : new Map();
  const wanted = fieldsOf(after);
  if (wanted.size < after.fields.length) throw new RangeError('duplicate field name');
  const update = [...wanted].flatMap(([name, value]) => {
    const known = old.has(name) ? fieldTypes?.get(name) : undefined;
    const type = known?.type ?? typeOf(old.get(name) ?? value, path.length + 1);
    const change = BY_TYPE[type](old.get(name), value, { path: [...path, name], fieldTypes: known?.fieldTypes, assigns });
    return change === null ? [] : `${JSON.stringify(name)}:${change}`;
  });
  const drop = [...old.keys()].filter((name) => !wanted.has(name));
  const parts = [(update.length > 0 || !before) && `"update":{${update}}`, drop.length > 0 && `"drop":${JSON.stringify(drop)}`].filter(Boolean);
  return parts.length > 0 ? `{${parts}}` : null;
}

const BY_TYPE = { counter, set, register, map };

// Null if nothing changes. `before` is null for a new object. Throws a RangeError if `after` does not fit the type.
// With `assigns` a counter is set to its new value, and otherwise incremented by the difference.
export const changeBetween = (type, before, after, { fieldTypes, assigns }) => BY_TYPE[type](before, after, { path: [], fieldTypes, assigns });

const TYPE_OF_WORD = { increment: 'counter', add: 'set', set: 'register', update: 'map' };

// The `type` and the nested `fieldTypes` of each field of a map, from the response to `?as_change`.
export const fieldTypesOf = (change) => new Map(Object.entries(change.update ?? {}).map(([name, words]) =>
  [name, { type: TYPE_OF_WORD[Object.keys(words)[0]], fieldTypes: fieldTypesOf(words) }]));
