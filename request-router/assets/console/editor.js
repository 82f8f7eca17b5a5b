// The form that creates an object, edits it, or replaces its siblings by one version.

import { Failure, clusterNow } from './api.js';
import { changeBetween } from './changes.js';
import { VERBATIM, h, put } from './dom.js';
import { bytes, duration, plural } from './format.js';
import { compact, indented, parse, treeOf } from './json.js';
import { fromText } from './names.js';
import { Conflict, Writer, expiryOf, refusalWords } from './stored.js';

const JSON_TYPE = /^application\/([^;]*\+)?json\s*(;|$)/i;

// What a new object can be, with an example of its value.
const EXAMPLES = { plain: '{"any": "JSON or text"}', counter: '0', set: '["a", "b"]', register: '{"any": "JSON"}', map: '{"display": {"theme": "dark"}, "visits": 2}' };

const UNCONFIRMED = 'If the key exists, your value counts as a concurrent write: it can replace the other value, merge with it, or become its sibling. ';

const NEW_VERSION = { bytes: new Uint8Array(), text: '', tree: null, type: null, contentType: 'application/json', meta: [] };

// The text to edit, and how it becomes the value again: compact JSON stays compact, and CRLF stays
// CRLF. Null for bytes and for mixed line ends, which a text field would change.
function draftOf({ text, tree, type }) {
  if (text === null) return null;
  if (tree && (type || compact(tree) === text)) {
    return { text: indented(tree), stored: (typed) => (treeOf(typed) ? compact(parse(typed)) : typed) };
  }
  if (!text.includes('\r')) return { text, stored: (typed) => typed };
  if (/\r(?!\n)|(?<!\r)\n/.test(text)) return null;
  return { text: text.replaceAll('\r\n', '\n'), stored: (typed) => typed.replaceAll('\n', '\r\n') };
}

function treeOfTyped(text) {
  try {
    return parse(text);
  } catch (error) {
    throw new RangeError(`invalid JSON. ${error.message}`);
  }
}

// Lines of `name: value`, which HTTP headers must be able to carry.
function metaOf(text) {
  const entries = text.split('\n').filter((line) => line.trim()).map((line) => {
    const parts = line.match(/^\s*([\w!#$%&'*+.^`|~-]+):\s*([\t -~]*)$/);
    if (!parts) throw new RangeError(`invalid metadata line '${line}': expected 'name: value' in ASCII`);
    return [parts[1].toLowerCase(), parts[2].trim()];
  });
  if (new Map(entries).size < entries.length) throw new RangeError('duplicate metadata name');
  return entries;
}

// The choice that keeps the expiry. It counts down, although another client may renew the key meanwhile.
function keepWords(found) {
  if (!found) return 'bucket default';
  const left = Date.parse(expiryOf(found)) - clusterNow();
  const when = Number.isNaN(left) ? 'never' : left > 0 ? `in ${duration(left)}` : 'expired, unless renewed';
  return `${found.count > 1 ? 'with the last sibling' : 'unchanged'} (${when})`;
}

export class Editor {
  #writer = null;
  #assigns = true;

  // To edit: `found` is the read, `version` the one to begin with.
  // To create: `bucket` and `key` are proposals. `ondone(writer)` follows a write.
  constructor({ found = null, version = NEW_VERSION, bucket = '', key = '', ondone, oncancel }) {
    Object.assign(this, { found, version, ondone, draft: draftOf(version) });
    if (found) this.#writer = new Writer(found);
    const several = found?.count > 1;
    const title = several ? `Merge, starting from version ${found.versions.indexOf(version) + 1}` : found ? `Edit the ${version.type ?? 'value'}` : 'New object';
    this.form = h('form.card.editor', { id: 'editor', 'aria-labelledby': 'editor-title', onsubmit: (event) => this.#submit(event), oninput: (event) => this.#update(event.target) },
      h('div.card-head', {}, h('h2', { id: 'editor-title' }, title),
        several && h('p.quiet.small', {}, 'This is one complete version. Add anything you want to keep from the others.')),
      !found && this.#placeFields(bucket, key),
      this.#valueFields(),
      this.#settingFields(),
      h('p.bad-text', { id: 'editor-trouble', role: 'alert' }),
      h('div.buttons', {},
        h('button.plain', { type: 'button', onclick: oncancel }, 'Cancel'),
        h('button.main', { type: 'submit', name: 'save' }, several ? `Replace the ${plural(found.count, 'version')} with this` : found ? 'Save' : 'Create')));
    this.fields = this.form.elements;
    this.fields.text.value = this.draft?.text ?? '';
    // As the field has it, so that an untouched value is recognized.
    this.untouched = this.fields.text.value;
    this.#update();
    const timer = setInterval(() => (this.form.isConnected ? put(this.fields.expiry.options[0], keepWords(found)) : clearInterval(timer)), 1000);
  }

  focus() {
    const { bucket, key, text, file } = this.fields;
    (this.found ? (this.draft ? text : file) : bucket.value ? key : bucket).focus();
  }

  #placeFields(bucket, key) {
    return h('div.line-form', {},
      h('label', {}, 'Bucket', h('input', { name: 'bucket', value: bucket, required: true, maxlength: 64, placeholder: 'new or existing', ...VERBATIM })),
      h('label.wide', {}, 'Key', h('input', { name: 'key', value: key, required: true, ...VERBATIM })),
      h('label', {}, 'Type', h('select', { name: 'type' }, Object.keys(EXAMPLES).map((type) => h('option', { value: type }, type === 'plain' ? 'plain value' : type)))));
  }

  #valueFields() {
    const rows = Math.min(20, Math.max(6, (this.draft?.text.split('\n').length ?? 0) + 1));
    return [
      h('label', { 'data-part': 'text' }, 'Value', h('textarea', { name: 'text', rows, ...VERBATIM })),
      h('p.quiet.small', { 'data-part': 'remark', role: 'status' }),
      h('label', { 'data-part': 'plain' }, this.draft ? 'Or load the value from a file' : 'Replace it with a file', h('input', { type: 'file', name: 'file' })),
    ];
  }

  #settingFields() {
    const { contentType, meta } = this.version;
    return [
      h('div.line-form', {},
        h('label', { 'data-part': 'plain' }, 'Content type', h('input', { name: 'contentType', value: contentType, pattern: '[ -~]*', ...VERBATIM })),
        h('label', {}, 'Expires', h('select', { name: 'expiry' }, Object.entries({ keep: keepWords(this.found), never: 'never', after: 'after …' }).map(([name, words]) => h('option', { value: name }, words)))),
        h('label', { 'data-part': 'ttl' }, 'Time to live', h('input', { name: 'ttl', placeholder: '90s, 30m, 12h or 7d', pattern: '\\s*\\d.*', ...VERBATIM }))),
      h('label', { 'data-part': 'plain' }, 'Metadata', h('textarea', { name: 'meta', rows: Math.max(2, meta.length + 1), placeholder: 'name: value', ...VERBATIM }, meta.map((entry) => entry.join(': ')).join('\n'))),
    ];
  }

  get #type() {
    const chosen = this.fields.type?.value ?? this.version.type;
    return chosen === 'plain' ? null : chosen;
  }

  get #file() {
    return this.#type ? undefined : this.fields.file.files[0];
  }

  // Shows the fields that apply, and what will be written.
  #update(changed) {
    const { fields } = this;
    const [type, file] = [this.#type, this.#file];
    if (changed === fields.file && file && !this.found) {
      fields.contentType.value = file.type || 'application/octet-stream';
      if (/(^|\/)$/.test(fields.key.value)) fields.key.value += file.name;
    }
    const shown = { plain: !type, text: Boolean(this.draft) && !file, ttl: fields.expiry.value === 'after', remark: Boolean(type || file || !this.draft) };
    for (const part of this.form.querySelectorAll('[data-part]')) part.hidden = !shown[part.dataset.part];
    fields.ttl.required = shown.ttl;
    fields.ttl.disabled = !shown.ttl;
    fields.text.placeholder = this.found ? '' : EXAMPLES[type ?? 'plain'];
    put(this.form.querySelector('#editor-trouble'));
    put(this.form.querySelector('[data-part=remark]'), shown.remark && this.#remark());
  }

  #remark() {
    if (this.#file) return `The value is the file, ${bytes(this.#file.size)}.`;
    if (!this.#type) return `The ${bytes(this.version.bytes.length)} of this value cannot be edited as text. They stay as they are, unless you choose a file.`;
    try {
      const change = this.#change();
      return change === null ? 'Only your edits are sent.' : ['Sends the change ', h('code.block', {}, change)];
    } catch (error) {
      return this.fields.text.value.trim() ? `Cannot save: ${error.message}.` : 'Type its value as JSON.';
    }
  }

  #change() {
    return changeBetween(this.#type, this.version.tree, treeOfTyped(this.fields.text.value), { fieldTypes: this.found?.fieldTypes, assigns: this.#assigns });
  }

  // An assignment is refused if the counter has had many increments since the read.
  // The difference keeps those increments too, so it is sent instead.
  async #sendChange(change, ttl) {
    try {
      await this.#writer.change(change, ttl);
    } catch (error) {
      if (error.status !== 409 || error.uncertain || !this.#assigns) throw error;
      this.#assigns = false;
      const difference = this.#change();
      if (difference === change) {
        this.#assigns = true;
        throw error;
      }
      this.#update();
      await this.#writer.change(difference, ttl);
    }
  }

  async #bytes(contentType) {
    if (this.#file) return new Uint8Array(await this.#file.arrayBuffer());
    const typed = this.fields.text.value;
    if (this.found && typed === this.untouched) return this.version.bytes;
    if (JSON_TYPE.test(contentType)) treeOfTyped(typed.replace(/^\ufeff/, ''));
    return new TextEncoder().encode(this.draft.stored(typed));
  }

  #writerOfNewKey() {
    const [bucket, key] = [this.fields.bucket.value.trim(), fromText(this.fields.key.value)];
    if (key === '.' || key === '..') throw new RangeError('this key cannot be used in a URL');
    if (this.#writer?.found.bucket === bucket && this.#writer.found.key === key) return this.#writer;
    return new Writer({ bucket, key, count: 0, versions: [] });
  }

  async #write() {
    const { expiry, ttl: time, contentType, meta } = this.fields;
    const ttl = expiry.value === 'after' ? time.value.trim() : expiry.value;
    if (!this.found) this.#writer = this.#writerOfNewKey();
    if (this.#type) return this.#sendChange(this.#change(), ttl);
    const isEdited = (field) => !this.found || field.value !== field.defaultValue;
    const edited = { ...(isEdited(contentType) && { contentType: contentType.value.trim() }), ...(isEdited(meta) && { meta: metaOf(meta.value) }) };
    return this.#writer.put(await this.#bytes(contentType.value.trim()), edited, this.found?.versions.indexOf(this.version), ttl);
  }

  #remedy(error) {
    const again = (option) => () => {
      this.#writer[option] = true;
      this.form.requestSubmit();
    };
    if (error.canMerge) return h('button', { type: 'button', onclick: again('merges') }, 'Merge my edits with theirs');
    if (error.code === 'absence_unconfirmed' && !error.uncertain && !this.found) return [error.problem && 'The key may be on hosts that are down. ', UNCONFIRMED, h('button', { type: 'button', onclick: again('isUnchecked') }, 'Store it anyway')];
    if (error instanceof Conflict && this.found) return 'Copy what you need, then cancel to see the key as it is now.';
    return error.wantsKey && h('button', { type: 'button', 'data-act': 'key' }, 'Use another key');
  }

  async #submit(event) {
    event.preventDefault();
    const trouble = this.form.querySelector('#editor-trouble');
    put(trouble);
    this.fields.save.disabled = true;
    try {
      await this.#write();
      if (this.form.isConnected) this.ondone(this.#writer);
    } catch (error) {
      if (!(error instanceof Failure || error instanceof RangeError)) console.error(error);
      put(trouble, refusalWords(error), ' ', this.#remedy(error));
      this.fields.save.disabled = false;
      this.fields.save.focus();
    }
  }
}
