// Builds elements and patches the DOM in place, preserving focus, selection and expanded sections. Text is never parsed
// as HTML.

const SVG = 'http://www.w3.org/2000/svg';
const SVG_TAGS = new Set(['svg', 'g', 'path', 'circle', 'line', 'rect', 'text', 'pattern', 'defs', 'polyline', 'title']);

// An element: `h('td.num', {title: 'x'}, 'text', node, [more])`. Functions become listeners
// (`onclick`), `style` an object of CSS properties, false and null attributes are left out.
export function h(spec, attributes = {}, ...children) {
  const [tag, ...classes] = spec.split('.');
  const element = SVG_TAGS.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
  if (classes.length > 0) element.setAttribute('class', classes.join(' '));
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (typeof value === 'function') element[name] = value;
    else if (name === 'style') for (const [key, text] of Object.entries(value)) element.style.setProperty(key, text);
    else if (name === 'class') element.classList.add(...value.split(' ').filter(Boolean));
    else element.setAttribute(name, value === true ? '' : value);
  }
  element.append(...flat(children));
  return element;
}

const flat = (children) => children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);

// Makes `children` the content of `parent`, keeping every element that need not change.
export function put(parent, ...children) {
  const fresh = flat(children).map((child) => (child instanceof Node ? child : document.createTextNode(String(child))));
  fresh.forEach((node, index) => {
    const old = parent.childNodes[index];
    if (old === undefined) parent.append(node);
    else if (old !== node) settle(parent, old, node);
  });
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
}

const key = (node) => node.dataset?.key;

function settle(parent, old, fresh) {
  if (old.nodeType !== fresh.nodeType || old.nodeName !== fresh.nodeName || key(old) !== key(fresh)) {
    // A list that grew or shrank in the middle: reuse the element if it is further down.
    const later = key(fresh) && [...parent.children].find((child) => key(child) === key(fresh) && follows(old, child));
    if (!later) return void parent.insertBefore(fresh, old);
    parent.insertBefore(later, old);
    return settle(parent, later, fresh);
  }
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return undefined;
  }
  if (old.isEqualNode(fresh)) return undefined;
  attributes(old, fresh);
  for (const listener of ['onclick', 'onsubmit', 'onchange', 'oninput', 'onpointerenter', 'onpointerleave', 'onfocus', 'onblur']) {
    if (fresh[listener] || old[listener]) old[listener] = fresh[listener];
  }
  if (!('own' in old.dataset)) put(old, ...fresh.childNodes);
  return undefined;
}

const follows = (first, second) => (first.compareDocumentPosition(second) & Node.DOCUMENT_POSITION_FOLLOWING) !== 0;

// Preserve user state: open details and field contents.
const THEIRS = new Set(['open', 'value', 'style']);

function attributes(old, fresh) {
  for (const { name, value } of fresh.attributes) {
    if (!THEIRS.has(name) && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const { name } of [...old.attributes]) {
    if (!THEIRS.has(name) && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  // The content security policy forbids style attributes, but allows the CSSOM.
  if (fresh.style && old.style.cssText !== fresh.style.cssText) old.style.cssText = fresh.style.cssText;
  if (fresh.nodeName === 'PROGRESS' && old.value !== fresh.value) old.value = fresh.value;
}

// A table with real rows and cells; on narrow screens each row becomes a block of labelled lines.
// `columns`: {head, label?, num?, sort?, shown?}; `rows`: {key, cells, attributes?}.
export function table({ caption, columns, rows, empty, sorted, onsort, compact }) {
  const isShown = (_, index) => columns[index].shown?.() ?? true;
  const head = columns.map((column, index) => {
    const direction = sorted?.column === index ? (sorted.down ? 'descending' : 'ascending') : column.sort ? 'none' : null;
    const label = column.sort && onsort
      ? h('button.sort', { type: 'button', onclick: () => onsort(index) }, column.head, h('span', { 'aria-hidden': 'true' }, { ascending: ' ▲', descending: ' ▼', none: '' }[direction]))
      : column.head;
    return h('th', { scope: 'col', role: 'columnheader', 'aria-sort': direction, class: column.num ? 'num' : '' }, label);
  }).filter(isShown);
  const body = rows.map(({ key: rowKey, cells, attributes: more }) =>
    h('tr', { role: 'row', 'data-key': rowKey, ...more },
      cells.map((cell, index) => h('td', { role: 'cell', class: columns[index].num ? 'num' : '', 'data-label': columns[index].label ?? columns[index].head }, cell)).filter(isShown)));
  if (rows.length === 0) body.push(h('tr', { role: 'row' }, h('td.quiet', { role: 'cell', colspan: head.length }, empty ?? 'Nothing.')));
  return h('table', { role: 'table', class: compact ? 'cards compact' : 'cards' },
    h('caption', { class: 'visually-hidden' }, caption),
    h('thead', { role: 'rowgroup' }, h('tr', { role: 'row' }, head)),
    h('tbody', { role: 'rowgroup' }, body));
}

// The order of a table that is sorted by its column heads: up, down, and as it came. Columns have `by(item)`.
export class Order {
  sorted = null;

  constructor(columns) {
    this.columns = columns.map((column) => ({ ...column, sort: true }));
  }

  sort(list) {
    if (!this.sorted) return list;
    const { by } = this.columns[this.sorted.column];
    const compare = (a, b) => (typeof by(a) === 'string' ? by(a).localeCompare(by(b), 'en', { numeric: true }) : by(a) - by(b));
    return list.toSorted((a, b) => (this.sorted.down ? -compare(a, b) : compare(a, b)));
  }

  // The arguments of `table` that concern its head.
  head(rerender) {
    const onsort = (column) => {
      this.sorted = this.sorted?.column === column ? (this.sorted.down ? null : { column, down: true }) : { column, down: false };
      rerender();
    };
    return { columns: this.columns, sorted: this.sorted, onsort };
  }
}

// Attributes of a field for names and values, which browsers must not correct.
export const VERBATIM = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };

export const swatch = (color, hollow) => h('span.swatch', { 'aria-hidden': 'true', class: hollow ? 'hollow' : '', style: { '--c': color } });

// A status label with a distinct icon, so that it does not rely on colour alone.
const MARKS = { ok: '●', warn: '▲', bad: '■', wait: '◌', none: '–' };
export const state = (kind, text, title) =>
  h('span.state', { class: kind, title }, h('span', { 'aria-hidden': 'true' }, MARKS[kind]), ' ', text);

export const note = (kind, ...content) => h('div.note', { class: kind }, h('p', {}, content));
