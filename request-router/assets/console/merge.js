// Where siblings differ. Nothing is combined here: only a person knows what belongs together.

import { compact, fieldsOf } from './json.js';

// Equal for values that differ only in the order of their fields.
function canonical(node) {
  if (node.items) return `[${node.items.map(canonical)}]`;
  if (node.fields) return `{${node.fields.map(({ name, value }) => `${JSON.stringify(name)}:${canonical(value)}`).sort()}}`;
  return compact(node);
}

// The entries of each list that some other list lacks.
function notInAll(lists, textOf) {
  const sets = lists.map((list) => new Set(list.map(textOf)));
  return lists.flat().filter((entry) => {
    const text = textOf(entry);
    return !sets.every((set) => set.has(text));
  });
}

// Of JSON trees: `marks` has the nodes that differ, and `paths` the names of their fields.
export function differingFields(trees) {
  const marks = new Set();
  const paths = [];
  const compare = (nodes, path) => {
    if (nodes.every(Boolean) && new Set(nodes.map(canonical)).size === 1) return;
    if (nodes.every((node) => node?.fields)) {
      const maps = nodes.map(fieldsOf);
      for (const name of new Set(maps.flatMap((map) => [...map.keys()]))) compare(maps.map((map) => map.get(name)), [...path, name]);
      return;
    }
    const items = nodes.every((node) => node?.items) ? notInAll(nodes.map((node) => node.items), canonical) : [];
    for (const node of items.length > 0 ? items : nodes) if (node) marks.add(node);
    if (path.length > 0) paths.push(path.join('.'));
  };
  compare(trees, []);
  return { marks, paths };
}

// Of other texts: `marks` has the lines that some text lacks.
export const differingLines = (texts) => ({ marks: new Set(notInAll(texts.map((text) => text.split('\n')), (line) => line)), paths: [] });
