// The form for the properties of a bucket. The router validates them.

import { Failure, askJson } from './api.js';
import { sources } from './cluster.js';
import { confirm, form, isOpen } from './dialog.js';
import { VERBATIM, h, note, put } from './dom.js';

const FIELDS = [
  { name: 'n', label: 'Replicas (n)', min: 1 },
  { name: 'ttl_s', label: 'Time to live', hint: 'Seconds, or 30m, 12h, 7d; 0 for none' },
  { name: 'r', label: 'Read quorum (r)', hint: 'A number, one, quorum or all' },
  { name: 'w', label: 'Write quorum (w)', hint: 'A number, one, quorum, all or any' },
  { name: 'pr', label: 'Primaries per read (pr)', min: 0 },
  { name: 'pw', label: 'Primaries per write (pw)', min: 0 },
  { name: 'conflicts', label: 'Concurrent writes', options: { siblings: 'Keep siblings', lww: 'Last write wins', delete_wins: 'Last write wins, deletes win' } },
  { name: 'durability', label: 'Durability', options: { fsync: 'On disk (fsync)', buffered: 'Buffered' } },
  { name: 'notfound_ok', label: 'Unconfirmed absence (notfound_ok)', options: { false: 'Is an error', true: 'Counts as not found' } },
  { name: 'touch_interval_s', label: 'Touch interval', hint: 'Smaller extensions are not written; 0 for off' },
  { name: 'feed_s', label: 'Change feed', hint: 'How far consumers may lag, 2m to 30d; 0 for off' },
  { name: 'regions', label: 'Regions', options: { all: 'All regions', none: 'This region only' } },
];

const pathOf = (bucket) => `v1/buckets/${encodeURIComponent(bucket)}`;
const read = async (bucket) => valuesOf(await askJson(pathOf(bucket)));

// The texts of the fields for a bucket's document.
function valuesOf({ props, delete_wins: deleteWins, touch_interval_s: interval = 0, feed_s: feed = 0, regions = 'all' }) {
  const all = { ...props, conflicts: deleteWins ? 'delete_wins' : props.reconciliation, touch_interval_s: interval, feed_s: feed, regions };
  return Object.fromEntries(FIELDS.map(({ name }) => [name, String(all[name])]));
}

// The patch for the fields that were edited.
function patchOf({ conflicts, notfound_ok: unconfirmed, ...others }) {
  return {
    ...Object.fromEntries(Object.entries(others).map(([name, text]) => [name, /^\d+$/.test(text) ? Number(text) : text])),
    ...(conflicts && { reconciliation: conflicts === 'siblings' ? 'siblings' : 'lww', delete_wins: conflicts === 'delete_wins' }),
    ...(unconfirmed && { notfound_ok: unconfirmed === 'true' }),
  };
}

// The result of the last save, until another address is opened.
let saved = null;
addEventListener('hashchange', () => { saved = null; });

export const savedNotes = () => saved && [note('ok', 'The properties are saved.'), saved.warnings?.map((warning) => note('warn', warning))];

export const propertiesButton = (bucket) => h('button.plain', { type: 'button', 'data-key': `properties ${bucket}`, onclick: () => edit(bucket) }, 'Properties …');

function field({ name, label, hint, min, options }, value) {
  const control = options
    ? h('select', { name }, Object.entries(options).map(([option, words]) => h('option', { value: option, selected: option === value }, words)))
    : h('input', { name, value, min, type: min === undefined ? 'text' : 'number', required: true, ...VERBATIM });
  return h('label', {}, label, control, hint && h('span', {}, hint));
}

function consequences(before, { n, conflicts, ttl_s: ttl, touch_interval_s: interval, feed_s: feed, durability, regions }) {
  return [
    n && (Number(n) < Number(before.n) ? 'Surplus replicas of every object are removed.' : 'Every object is copied to more hosts, in the background.'),
    conflicts && before.conflicts === 'siblings' && 'Only the latest concurrent version is kept. The others are lost.',
    conflicts && before.conflicts === 'delete_wins' && 'A concurrent write can undo a delete, such as a logout.',
    ttl && 'The time to live applies to new writes. Stored values keep their expiry.',
    interval && interval !== '0' && 'A renewed value can expire early by this time, or by a tenth of its time to live if that is less.',
    feed && before.feed_s !== '0' && 'The cursors of all consumers of the feed expire.',
    durability === 'buffered' && 'A power failure can lose acknowledged writes.',
    regions === 'none' && 'Objects are no longer replicated to or from other regions, and what those already have stays there. Deletes do not wait for other regions, so replicating the bucket again can bring deleted objects back.',
    regions === 'all' && 'If this bucket was replicated before, deleted objects can come back.',
  ].filter(Boolean);
}

async function save(bucket, { force, ...edited }) {
  if (Object.keys(edited).length === 0) return {};
  return await askJson(`${pathOf(bucket)}?force=${Boolean(force)}`, { method: 'PATCH', json: patchOf(edited) });
}

function trouble(error) {
  if (!(error instanceof Failure)) console.error(error);
  const isRefused = (error.status >= 400 && error.status < 500) || error.problem?.outcome === 'not_applied';
  const reason = error.message.replace('force=true (--force in the CLI)', 'select "Save without a majority" below');
  return [
    note('bad', `${isRefused ? 'Not saved' : 'Not confirmed'}: ${reason}.`),
    error.code === 'quorum_unavailable' && h('label.check', {}, h('input', { type: 'checkbox', name: 'force' }), h('span', {}, 'Save without a majority')),
  ];
}

async function edit(bucket) {
  const title = `Properties of ${bucket}`;
  saved = null;
  let before;
  try {
    before = await read(bucket);
  } catch (error) {
    if (!isOpen() && await confirm(title, note('bad', `They cannot be read: ${error.message}.`), 'Try again')) await edit(bucket);
    return;
  }
  if (isOpen()) return;
  const notes = h('div.stack', { id: 'property-notes', role: 'status' });
  const edits = (element) => Object.fromEntries([...new FormData(element)].map(([name, text]) => [name, text.trim()]).filter(([name, text]) => text !== before[name]));
  const oninput = ({ target }) => {
    const lines = consequences(before, edits(target.form));
    put(notes, lines.length > 0 && note('warn', lines.join(' ')));
  };
  const submit = async (element) => {
    try {
      return await save(bucket, edits(element));
    } catch (error) {
      put(notes, trouble(error));
      element.querySelector('.buttons').scrollIntoView({ block: 'nearest' });
      return null;
    }
  };
  saved = await form(title, [h('div.properties', { oninput }, FIELDS.map((one) => field(one, before[one.name]))), notes], { action: 'Save', submit });
  for (const name of ['ring', 'buckets']) sources[name].now();
}
