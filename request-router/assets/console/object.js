// The view of one key: its versions, what can be done with them, and its replicas.

import { Failure, askJson, objectPath } from './api.js';
import { lacks, scopesIn } from './cluster.js';
import { confirm } from './dialog.js';
import { h, note, put } from './dom.js';
import { Editor } from './editor.js';
import { plural } from './format.js';
import { differingFields, differingLines } from './merge.js';
import { address, encode, folderOf, shortened, shown, textOf } from './names.js';
import { seen } from './poll.js';
import { placement } from './replicas.js';
import { Conflict, PATIENCE, Writer, deleteRule, read, refusalWords } from './stored.js';
import { download, facts, isIndented, value } from './value.js';

// Siblings of which the values are shown.
const SHOWN_SIBLINGS_MAX = 12;

// Fields that are named above siblings. All are marked.
const NAMED_FIELDS_MAX = 12;

// By the rule of `deleteRule`.
const OTHER_WRITES = {
  keeps: 'Writes made after this page read the key are kept.',
  stops: 'If another client has changed the value since this page read it, nothing is deleted.',
  deletes: 'In this session bucket, saves made since this page read the key, and concurrent saves, are deleted too.',
};

const button = (text, onclick, kind = '') => h('button', { type: 'button', class: kind, onclick }, text);

// The response, or the Failure.
const settled = (promise) => promise.catch((error) => {
  if (!(error instanceof Failure)) console.error(error);
  return error;
});

// What the read after a write shows.
function outcomeNote(done, { count }) {
  if (done === 'deleted') return count === 0 ? note('ok', 'Deleted.') : note('warn', 'The version you saw was deleted. This version was written concurrently, and remains.');
  if (count === 0) return note('warn', 'Saved, but it has expired or was deleted since.');
  if (done === 'merged') return note('ok', 'Saved. The result includes the changes of the other client.');
  return count > 1 ? note('warn', 'Saved. Another client wrote the key concurrently, and its version is kept as a sibling.') : note('ok', 'Saved.');
}

export class ObjectView {
  element = h('div', { id: 'key-answer' });
  #message = h('div', { id: 'key-message', role: 'status', tabindex: -1 });
  #versions = h('section.card', { 'aria-labelledby': 'versions-title' });
  #editor = h('div');
  #raw = false;
  #scopes = [];

  constructor(bucket, key) {
    Object.assign(this, { bucket, key });
  }

  // Reads the key and shows it. `done`: 'saved', 'merged' or 'deleted', after a write.
  async load(done) {
    const { bucket, key, element } = this;
    if (key === '.' || key === '..') {
      element.replaceChildren(note('warn', 'This key cannot be used in a URL. To read it:', h('code', {}, `atoll get --mode partition-aware ${bucket} ${key}`)));
      return;
    }
    const hadFocus = element.contains(document.activeElement);
    element.replaceChildren(h('p.quiet', {}, 'Asking …'));
    await seen();
    this.#scopes = await scopesIn(bucket);
    if (lacks(this.#scopes, 'read')) {
      element.replaceChildren(note(done ? 'ok' : '', done && 'Saved. ', "Showing the value needs an API key with the scope 'read'."));
      return;
    }
    const mayExplain = this.#scopes.includes('admin');
    // The explanation comes first: the read would repair the replicas that it is to show.
    const [place, explained] = await Promise.all([
      settled(askJson(`v1/ring/preference?bucket=${encodeURIComponent(bucket)}&key=${encode(key)}`)),
      mayExplain ? settled(askJson(`${objectPath(bucket, key)}?explain=true&${PATIENCE}`)) : null,
    ]);
    const found = await settled(read(bucket, key));
    const failed = found instanceof Error;
    if (failed) this.#fail(`${done ? `It is ${done}, but the` : 'The'} key cannot be read: ${found.message}.`, found, () => this.load(done));
    else {
      this.found = found;
      put(this.#message, done && outcomeNote(done, found));
      this.#editor.replaceChildren();
      this.#versions.hidden = false;
      this.#draw();
    }
    const replicas = place instanceof Error ? '' : placement(place, explained instanceof Error ? null : explained, mayExplain);
    element.replaceChildren(this.#message, ...(failed ? [] : [this.#versions, this.#editor]), replicas);
    if (done || (failed && hadFocus)) this.#message.focus();
    else if (hadFocus) this.#versions.querySelector('.buttons > button').focus();
  }

  #fail(words, error, again) {
    const remedy = error.wantsKey ? h('button', { type: 'button', 'data-act': 'key' }, 'Use another key') : again && button('Try again', again);
    this.#message.replaceChildren(h('div.note.bad', {}, h('p', {}, words), remedy));
  }

  #draw() {
    const { count, versions, context, fieldTypes } = this.found;
    const listed = versions.slice(0, SHOWN_SIBLINGS_MAX);
    const { marks, paths } = differences(listed);
    const [title, words] = heading(this.found);
    const more = paths.length - NAMED_FIELDS_MAX;
    const article = (version, index) => h('article.sibling', { class: count > 1 ? '' : 'only', 'aria-label': `Version ${index + 1}` },
      count > 1 && h('div.card-head', {}, h('h3', {}, `Version ${index + 1}`), h('p.quiet.small', {}, index === 0 ? 'the latest' : ''),
        h('div.buttons', {}, this.#downloadButton(version), this.#canMerge && button('Start from this', () => this.#edit(version), 'plain'))),
      facts(version, listed, fieldTypes),
      value(version, { marks, raw: this.#raw }));
    this.#versions.replaceChildren(...[
      h('div.card-head', {}, h('h2', { id: 'versions-title' }, title), h('p.quiet.small', {}, words), h('div.buttons', {}, this.#actions())),
      paths.length > 0 && h('p.small.differences', {}, 'They differ in ', paths.slice(0, NAMED_FIELDS_MAX).map((path) => [h('mark', {}, h('code', {}, path)), ' ']), more > 0 && `and ${plural(more, 'other field')}`),
      listed.length > 0 && h('div.siblings', {}, listed.map(article)),
      count > listed.length && note('warn', listed.length > 0 ? `${plural(count - listed.length, 'further sibling')} not shown.` : 'Too large to show here.',
        ' To merge them all, read them with', h('code', {}, 'atoll get --json'), ', and write the result with', h('code', {}, 'atoll put --context'), '.'),
      context && h('details', {}, h('summary', {}, 'Causal context'), h('code.block', {}, context)),
    ].filter(Boolean));
  }

  // Not unseen versions, and no counter, set, register or map: a put would make it a plain value.
  get #canMerge() {
    const { count, versions } = this.found;
    return this.#scopes.includes('write') && count === versions.length && count <= SHOWN_SIBLINGS_MAX && versions.every((version) => !version.type);
  }

  #downloadButton(version) {
    return button('Download', () => download(version, shown(this.key.slice(folderOf(this.key).length)) || 'value'), 'plain');
  }

  #actions() {
    const { count, versions: [latest] } = this.found;
    const only = count === 1 && latest;
    const mayWrite = this.#scopes.includes('write');
    const form = (raw, text) => h('button', {
      type: 'button', 'aria-pressed': String(this.#raw === raw),
      onclick: () => {
        this.#raw = raw;
        this.#draw();
        this.#versions.querySelector('[aria-pressed=true]').focus();
      },
    }, text);
    return [
      only && isIndented(only) && h('div.choice', { role: 'group', 'aria-label': 'JSON format' }, form(false, 'Indented'), form(true, 'Raw')),
      button('Reload', () => this.load(), 'plain'),
      only && this.#downloadButton(only),
      count > 0 && this.#scopes.includes('delete') && button('Delete …', () => this.#delete(), 'plain'),
      only && mayWrite && button('Edit', () => this.#edit(only), 'main'),
      count > 1 && this.#canMerge && button('Merge', () => this.#edit(latest), 'main'),
      count === 0 && mayWrite && textOf(this.key) !== null && h('a.button.main', { href: address(this.bucket, { create: this.key }) }, 'Create it'),
    ];
  }

  #edit(version) {
    const { found } = this;
    const editor = new Editor({ found, version, ondone: ({ merges }) => this.load(merges ? 'merged' : 'saved'), oncancel: () => this.load() });
    this.#message.replaceChildren();
    this.#editor.replaceChildren(editor.form);
    // Siblings stay in view, to take from.
    this.#versions.hidden = found.count === 1;
    editor.focus();
  }

  async #delete() {
    const { found, bucket, key } = this;
    const rule = await settled(deleteRule(found));
    if (rule instanceof Error) return this.#fail(`Could not load the bucket properties: ${rule.message}.`, rule, () => this.#delete());
    const what = found.count > 1 ? `the ${plural(found.count, 'version')}` : `the ${found.versions[0]?.type ?? 'value'}`;
    const words = [
      h('p', {}, `This deletes ${what} of `, h('code.block', {}, h('bdi', {}, shortened(key))), ' in ', h('code', {}, bucket), '. It cannot be undone.'),
      h('p.quiet.small', {}, OTHER_WRITES[rule])];
    if (!(await confirm('Delete this object?', words, 'Delete', 'danger'))) return undefined;
    const writer = new Writer(found);
    const attempt = async () => {
      try {
        await writer.delete(rule);
      } catch (error) {
        const isOutdated = error instanceof Conflict || error.status === 409;
        return this.#fail(`${refusalWords(error, 'deleted')}${isOutdated ? ' Reload to see it as it is now.' : ''}`, error, isOutdated ? null : attempt);
      }
      return this.load('deleted');
    };
    return attempt();
  }
}

function differences(versions) {
  if (versions.length > 1 && versions.every(isIndented)) return differingFields(versions.map((version) => version.tree));
  if (versions.length > 1 && versions.every((version) => version.text !== null)) return differingLines(versions.map((version) => version.text));
  return { marks: new Set(), paths: [] };
}

function heading({ count, versions, deleted }) {
  const type = versions.find((version) => version.type)?.type;
  if (count === 0) return deleted ? ['Deleted', 'The key was deleted or has expired.'] : ['Nothing is stored', 'None of the queried replicas has this key.'];
  if (count === 1) return type ? [`A ${type}`, 'Concurrent changes merge automatically.'] : ['Value', ''];
  return [plural(count, 'sibling'), type
    ? `A put created a plain value as a sibling of a ${type}. Changes are refused until the key is deleted.`
    : 'These versions were written concurrently.'];
}
