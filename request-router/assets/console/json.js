// JSON as it was written. JSON.parse rounds numbers, reorders names and drops repeated ones, so
// this tree keeps the text of every token: {text}, {items} or {fields: [{name, label, value}]}.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}"]+/g;

// Deeper JSON is treated as plain text: its indentation would be larger than its content.
const DEPTH_MAX = 64;

// The tree of a text. Throws a SyntaxError.
export function parse(text) {
  JSON.parse(text);
  const tokens = text.match(TOKEN).values();
  const next = () => tokens.next().value;
  const read = (token, depth) => {
    if (depth > DEPTH_MAX) throw new SyntaxError(`more than ${DEPTH_MAX} levels`);
    if (token === '[') {
      const items = [];
      for (let item = next(); item !== ']'; item = next()) items.push(read(item, depth + 1));
      return { items };
    }
    if (token === '{') {
      const fields = [];
      for (let label = next(); label !== '}'; label = next()) fields.push({ name: JSON.parse(label), label, value: read(next(), depth + 1) });
      return { fields };
    }
    return { text: token };
  };
  return read(next(), 0);
}

// The tree of a text, or null if it is no JSON.
export function treeOf(text) {
  try {
    return text === null ? null : parse(text);
  } catch {
    return null;
  }
}

export const fieldsOf = (node) => new Map(node.fields.map(({ name, value }) => [name, value]));

// The text without spaces between tokens.
export function compact(node) {
  if (node.items) return `[${node.items.map(compact).join(',')}]`;
  if (node.fields) return `{${node.fields.map(({ label, value }) => `${label}:${compact(value)}`).join(',')}}`;
  return node.text;
}

// One field or item a line: {indent, label, token, comma, marked}. The nodes in `marks` are marked whole.
export function lines(root, marks = new Set()) {
  const all = [];
  const add = (node, label, indent, comma, inMarked) => {
    const marked = inMarked || marks.has(node);
    const children = node.fields ?? node.items?.map((value) => ({ value }));
    if (!children?.length) {
      all.push({ indent, label, token: compact(node), comma, marked });
      return;
    }
    all.push({ indent, label, token: node.items ? '[' : '{', comma: '', marked });
    for (const [index, child] of children.entries()) add(child.value, child.label, `${indent}  `, index + 1 < children.length ? ',' : '', marked);
    all.push({ indent, token: node.items ? ']' : '}', comma, marked });
  };
  add(root, undefined, '', '', false);
  return all;
}

export const indented = (root) => lines(root).map(({ indent, label, token, comma }) => `${indent}${label ? `${label}: ` : ''}${token}${comma}`).join('\n');
