// The change that takes a counter, set, register or map from one value to another. Changes of
// others that it has not seen still count. Values are trees of json.js, changes are JSON text.

import { compact, fieldsOf } from './json.js';

const isWhole = (node) => /^-?\d+$/.test(node.text ?? '');
const isStrings = (node) => node.items?.every((item) => item.text?.startsWith('"')) ?? false;

// The type of a new field of a map, by the rule of `convert`.
function typeOf(node) {
  if (isWhole(node) && BigInt.asIntN(64, BigInt(node.text)) === BigInt(node.text)) return 'counter';
  return isStrings(node) ? 'set' : 'register';
}

function counter(before, after, subject) {
  if (!isWhole(after)) throw new RangeError(`${subject} is a counter, and takes a whole number`);
  const amount = BigInt(after.text) - BigInt(before?.text ?? 0);
  return before && amount === 0n ? null : `{"increment":${amount}}`;
}

function set(before, after, subject) {
  if (!isStrings(after)) throw new RangeError(`${subject} is a set, and takes a list of strings`);
  const [old, wanted] = [before, after].map((node) => new Set(node?.items.map((item) => JSON.parse(item.text))));
  const add = [...wanted].filter((member) => !old.has(member));
  const remove = [...old].filter((member) => !wanted.has(member));
  const change = { ...((add.length > 0 || !before) && { add }), ...(remove.length > 0 && { remove }) };
  return Object.keys(change).length > 0 ? JSON.stringify(change) : null;
}

const register = (before, after) => (before && compact(before) === compact(after) ? null : `{"set":${compact(after)}}`);

function map(before, after, subject, fieldTypes) {
  if (!after.fields) throw new RangeError(`${subject} is a map, and takes an object`);
  const old = before ? fieldsOf(before) : new Map();
  const wanted = fieldsOf(after);
  if (wanted.size < after.fields.length) throw new RangeError('a field is named twice');
  const update = [...wanted].flatMap(([name, value]) => {
    const type = old.has(name) ? (fieldTypes.get(name) ?? typeOf(old.get(name))) : typeOf(value);
    const change = BY_TYPE[type](old.get(name), value, `the field '${name}'`);
    return change === null ? [] : `${JSON.stringify(name)}:${change}`;
  });
  const drop = [...old.keys()].filter((name) => !wanted.has(name));
  const parts = [(update.length > 0 || !before) && `"update":{${update}}`, drop.length > 0 && `"drop":${JSON.stringify(drop)}`].filter(Boolean);
  return parts.length > 0 ? `{${parts}}` : null;
}

const BY_TYPE = { counter, set, register, map };

// Null if nothing changes. `before` is null for a new object. Throws a RangeError if `after` does not fit the type.
export const changeBetween = (type, before, after, fieldTypes = new Map()) => BY_TYPE[type](before, after, 'this', fieldTypes);

// The types of a map's fields, from the answer to `?as_change`.
export const fieldTypesOf = (change) => new Map(Object.entries(change.update ?? {}).map(([name, words]) =>
  [name, 'increment' in words ? 'counter' : 'set' in words ? 'register' : 'set']));
