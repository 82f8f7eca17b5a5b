// The page of buckets and keys. Its address names what is shown: all buckets, the keys of one, a
// key, or the form for a new one.

import { bucketList, bucketTable, bucketWords, summaryWords } from './buckets.js';
import { isAdmin, scopesIn, sources } from './cluster.js';
import { VERBATIM, h, put } from './dom.js';
import { Editor } from './editor.js';
import { focusName, leave, list } from './listing.js';
import { address, folderOf, fromText, placeOf, shortened, textOf } from './names.js';
import { ObjectView } from './object.js';
import { propertiesButton, savedNotes } from './properties.js';

const part = (name) => document.getElementById(name);

// The address of a key that was created just now.
let created = null;

export function build(root) {
  root.append(
    h('div.place', {}, h('nav.crumbs', { id: 'key-place', 'aria-label': 'Breadcrumb' }), h('p.quiet.small', { id: 'key-words' }), h('div', { id: 'bucket-home' })),
    h('div.outcome', { id: 'bucket-outcome', role: 'status' }),
    h('div', { id: 'key-view' }));
  show();
}

// Only the numbers of buckets follow the cluster. Keys and values stay as they were read.
export function render() {
  const { bucket } = placeOf(location.hash);
  put(part('key-words'), bucket ? bucketWords(bucket) : summaryWords());
  put(part('bucket-home'), part('key-form') && isAdmin() && propertiesButton(bucket));
  put(part('bucket-outcome'), savedNotes());
  if (part('bucket-table')) put(part('bucket-table'), bucketTable(part('bucket-filter').value.trim().toLowerCase(), render));
  offer(bucket || bucketList()?.[0]?.bucket);
}

// Hides the controls that the API key may not use. A key has the same scopes in all its buckets.
async function offer(bucket) {
  const controls = part('key-view').querySelectorAll('[data-scope]');
  const held = await scopesIn(bucket ?? 'any');
  for (const control of controls) control.hidden = !held.some((scope) => control.dataset.scope.includes(scope)) && (Boolean(bucket) || held.length > 0);
}

// Shows what the address names. Ends when a list is there.
async function show() {
  const { bucket, key, prefix, create } = placeOf(location.hash);
  const view = part('key-view');
  const done = created === location.hash ? 'saved' : undefined;
  created = null;
  leave();
  put(part('key-place'), crumbs(bucket, key || prefix || folderOf(create ?? ''), key !== ''));
  let shown = null;
  if (create !== null) {
    const editor = newObject(bucket, create);
    view.replaceChildren(editor.form);
    editor.focus();
  } else if (!bucket) {
    view.replaceChildren(bucketsCard());
    sources.buckets.now();
  } else if (key) {
    const object = new ObjectView(bucket, key);
    view.replaceChildren(object.element);
    object.load(done);
  } else {
    // A form that is in use keeps the focus.
    if (part('key-form')?.dataset.bucket !== bucket) view.replaceChildren(keysCard(bucket));
    part('key-form').elements.key.value = textOf(prefix) ?? '';
    part('new-object').href = address(bucket, { create: folderOf(prefix) });
    shown = list(part('key-list'), bucket, prefix);
  }
  render();
  await shown;
}

// The address has changed while this page is in view.
export async function go() {
  const shown = show();
  keepFocus();
  await shown;
  keepFocus();
}

// The link that was followed may be gone, and the focus with it.
function keepFocus() {
  if (document.activeElement !== document.body) return;
  const target = part('bucket-filter') ?? part('key-place')?.querySelector('b[aria-current]');
  if (target) target.focus();
  else focusName();
}

// Reloads with another API key, preserving user input.
export function again() {
  if (part('key-view') && !part('editor')) show();
}

function open(wanted) {
  if (location.hash === wanted) show();
  else location.hash = wanted;
}

function newObject(bucket, name) {
  const ondone = ({ found }) => {
    created = address(found.bucket, { key: found.key });
    location.replace(created);
  };
  return new Editor({ bucket, key: textOf(name) ?? '', ondone, oncancel: () => location.replace(address(bucket, { prefix: folderOf(name) })) });
}

function bucketsCard() {
  const onsubmit = (event) => {
    event.preventDefault();
    const typed = part('bucket-filter').value.trim().toLowerCase();
    if (typed) open(address(typed));
  };
  return h('section.card', { 'aria-label': 'Buckets' },
    h('form.toolbar', { onsubmit },
      h('input', { id: 'bucket-filter', type: 'search', 'aria-label': 'Find a bucket', placeholder: 'Find a bucket', maxlength: 64, oninput: render, ...VERBATIM }),
      h('a.button.main', { href: address('', { create: '' }), 'data-scope': 'write' }, 'New object')),
    h('div.stack', { id: 'bucket-table' }));
}

function keysCard(bucket) {
  const onsubmit = (event) => {
    event.preventDefault();
    const name = fromText(event.target.elements.key.value);
    // Enter presses the first button, even if that is hidden.
    open(address(bucket, event.submitter?.name === 'open' || event.submitter?.hidden ? { key: name } : { prefix: name }));
  };
  return h('section.card', { 'aria-label': `Keys of ${bucket}` },
    h('form.toolbar', { id: 'key-form', 'data-bucket': bucket, onsubmit },
      h('input', { name: 'key', 'aria-label': 'Key or prefix', placeholder: 'Key or prefix', 'data-scope': 'list read', ...VERBATIM }),
      h('button', { type: 'submit', 'data-scope': 'list' }, 'List keys'),
      h('button', { type: 'submit', name: 'open', 'data-scope': 'read' }, 'Open key'),
      h('a.button.main', { id: 'new-object', 'data-scope': 'write' }, 'New object')),
    h('div.stack', { id: 'key-list' }));
}

// All buckets, the bucket, and each folder on the way to a key or a prefix.
function crumbs(bucket, name, isKey) {
  const folder = folderOf(name);
  const links = [h('a', { href: address('') }, 'Buckets')];
  if (bucket) links.push(h('a', { href: address(bucket) }, bucket));
  for (let from = 0; from < folder.length;) {
    const to = folder.indexOf('/', from) + 1;
    links.push(h('a', { href: address(bucket, { prefix: folder.slice(0, to) }) }, h('bdi', {}, shortened(folder.slice(from, to)))));
    from = to;
  }
  const rest = name.slice(folder.length);
  if (isKey) links.push(h('b', { 'aria-current': 'page', tabindex: -1 }, h('bdi', {}, shortened(rest || name))));
  else if (rest) links.push(h('span', {}, h('bdi', {}, shortened(rest)), '…'));
  return links.flatMap((link, index) => (index === 0 ? link : [h('span.quiet', { 'aria-hidden': 'true' }, '›'), link]));
}
