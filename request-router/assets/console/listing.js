// The keys of a bucket, page by page. Names with a '/' are shown as folders.

import { Failure, askJson } from './api.js';
import { lacks, scopesIn } from './cluster.js';
import { h, put, table } from './dom.js';
import { ago, bytes, expiry, number, plural } from './format.js';
import { address, decode, encode, folderOf, shortened, shown, textOf } from './names.js';
import { seen } from './poll.js';
import { PATIENCE } from './stored.js';

// Most names of a page. The details of each key cost one read.
const NAMES_MAX = 50;

// Most requests for a page. A folder with many keys takes one.
const REQUESTS_MAX = 25;

// The next byte after '/': a listing that starts there leaves out the rest of a folder.
const AFTER_SLASH = '0';

const BY_NAME = ' A key can still be opened by its name.';
const TROUBLE = {
  absence_unconfirmed: 'Too few replicas of some keys respond, so keys could be missing here.',
  not_ready: `The key index is not built yet. Each host builds its own after an upgrade.${BY_NAME}`,
  overloaded: 'Too many listings are running. Try again in a moment.',
};

const COLUMNS = [{ head: 'Key' }, { head: 'Type' }, { head: 'Size', num: true }, { head: 'Written' }, { head: 'Expires' }, { head: 'Siblings', num: true }];

// What is listed: `starts` has the beginning of each page up to the one in view.
let view = null;
let turn = 0;

// Lists the keys with a prefix. A list that is already known stays in view until the response is there.
export function list(holder, bucket, prefix) {
  if (view?.bucket !== bucket || view.prefix !== prefix) view = { bucket, prefix, starts: [{}], at: 0, page: null, incompleteOk: false };
  view.holder = holder;
  return load();
}

// Cancels in-flight requests.
export function leave() {
  turn += 1;
}

async function load(starts = view.starts) {
  turn += 1;
  const mine = turn;
  const now = view;
  draw(starts !== now.starts);
  const page = await read(now, starts.at(-1), () => mine === turn);
  if (mine !== turn) return;
  if (starts !== now.starts) now.at = 0;
  Object.assign(now, { page, starts });
  draw();
  describe(now, page, () => mine === turn);
}

function askForKeys({ bucket, prefix, incompleteOk }, parameters) {
  const query = Object.entries({ prefix, notfound_ok: Boolean(incompleteOk), ...parameters }).map(([name, value]) => `${name}=${encode(String(value))}`);
  return askJson(`v1/kv/${encodeURIComponent(bucket)}?${query.join('&')}&${PATIENCE}`);
}

// Asks for the details of each run of keys between folders, so that nothing within a folder is read.
async function describe(listed, page, wanted) {
  try {
    for (const run of page.runs) {
      const byName = await detailsOf(listed, run, wanted);
      if (!wanted()) return;
      for (const entry of run) entry.details = byName.get(entry.name) ?? {};
      draw();
    }
    const unread = page.runs.flat().filter(({ details }) => details.siblings === undefined).length;
    if (unread > 0) throw new Failure(`${plural(unread, 'key')} could not be read`);
  } catch (error) {
    if (!(error instanceof Failure)) console.error(error);
    page.undescribed = error;
    if (wanted()) draw();
  }
}

// A page can end before the run does: if it has read enough, or if keys have been added since the run was listed.
async function detailsOf(listed, run, wanted) {
  const byName = new Map();
  const last = run.at(-1).name;
  let position = {};
  for (let request = 0; request < REQUESTS_MAX && position; request += 1) {
    await seen();
    if (!wanted()) break;
    const range = { start: run[0].name, limit: run.length, ...position };
    const { keys, details = [], cursor } = await askForKeys(listed, { ...range, details: true, notfound_ok: true });
    for (const one of details) byName.set(decode(one.key), one);
    position = cursor && !keys.some((key) => decode(key) >= last) ? { cursor } : null;
  }
  return byName;
}

// Reads one page: `names`, and `next` if there is more. Ends early once `wanted()` is false.
async function read(listed, start, wanted) {
  const page = { names: [], runs: [], next: start, complete: true, failure: null };
  if (lacks(await scopesIn(listed.bucket), 'list')) return { ...page, next: null, isWithheld: true };
  try {
    for (let request = 0; request < REQUESTS_MAX && page.next && page.names.length < NAMES_MAX; request += 1) {
      await seen();
      if (!wanted()) break;
      add(page, await askForKeys(listed, { limit: NAMES_MAX - page.names.length, ...page.next }), listed);
    }
  } catch (error) {
    if (!(error instanceof Failure)) console.error(error);
    page.failure = error;
  }
  return page;
}

function add(page, { keys, cursor, complete }, { prefix, incompleteOk }) {
  let run = null;
  for (const key of keys) {
    const name = decode(key);
    const slash = name.indexOf('/', prefix.length);
    const found = slash < 0 ? name : name.slice(0, slash + 1);
    if (slash < 0 || page.names.at(-1)?.name !== found) page.names.push({ name: found, folder: slash >= 0 });
    if (slash >= 0) run = null;
    else if (run) run.push(page.names.at(-1));
    else {
      run = [page.names.at(-1)];
      page.runs.push(run);
    }
  }
  const last = page.names.at(-1);
  const inFolder = keys.length > 0 && last.folder;
  page.next = !cursor ? null : inFolder ? { start: last.name.slice(0, -1) + AFTER_SLASH } : { cursor };
  page.complete &&= complete || !incompleteOk;
}

function draw(turning = false) {
  const { page, holder } = view;
  const names = page?.names ?? [];
  put(holder,
    h('div.list-head', {}, h('p.quiet.small', { role: 'status' }, page && !turning ? words(page) : 'Loading keys …'), pager('top')),
    page && trouble(page),
    names.length > 0 && h('div.names', { 'data-key': 'names', onkeydown: walk, onclick: choose }, table({ caption: 'Keys and folders', compact: true, columns: COLUMNS, rows: names.map(row) })),
    names.length > 0 && pager('bottom'));
}

function words({ names, next, failure, isWithheld }) {
  if (isWithheld) return "Listing keys needs an API key with the scope 'list'.";
  const folders = names.filter(({ folder }) => folder).length;
  const keys = names.length - folders;
  if (names.length > 0) return [folders > 0 && plural(folders, 'folder'), folders > 0 && keys > 0 && ', ', keys > 0 && plural(keys, 'key'), (next || view.starts.length > 1) && ` on page ${number(view.starts.length)}`];
  if (failure) return '';
  if (next) return 'Only deleted keys so far. Continue on the next page.';
  if (view.starts.length > 1) return 'No further keys.';
  return view.prefix ? ['No key begins with ', h('code', {}, shortened(view.prefix)), '.'] : 'This bucket has no keys.';
}

function row({ name, folder, details }, index) {
  const { bucket, prefix, at } = view;
  const target = folder ? { prefix: name } : { key: name };
  const below = name.slice(folderOf(prefix).length);
  const isText = textOf(name) !== null;
  const title = isText ? shown(name) : `Not plain text, so percent-encoded: ${shown(name)}`;
  const link = h('a.entry', { href: address(bucket, target), class: `${folder ? 'folder' : ''} ${isText ? '' : 'bytes'}`, title, tabindex: index === at ? 0 : -1 }, h('bdi', {}, shortened(below || name)));
  return { key: encode(name) + (folder ? '/' : ''), cells: [link, ...detailCells(details)] };
}

function detailCells(details) {
  const quiet = (words) => h('span.quiet', {}, words);
  if (!details?.siblings) return [details && quiet(details.siblings === 0 ? 'just deleted' : 'not read'), null, null, null, null];
  const type = details.type ?? details.content_type ?? '–';
  return [
    h('span.quiet.media', { title: type }, type), bytes(details.stored_bytes ?? details.bytes), ago(Date.parse(details.last_modified)),
    details.expires_at ? expiry(details.expires_at) : quiet('never'),
    details.siblings > 1 ? h('span.count', {}, number(details.siblings)) : quiet('none'),
  ];
}

function choose(event) {
  const links = [...event.currentTarget.querySelectorAll('a')];
  view.at = Math.max(0, links.indexOf(event.target.closest('a')));
}

// The list is one stop of the Tab key. Arrow keys walk through it.
function walk(event) {
  const links = [...event.currentTarget.querySelectorAll('a')];
  const from = links.indexOf(document.activeElement);
  const to = { ArrowDown: from + 1, ArrowUp: from - 1, Home: 0, End: links.length - 1 }[event.key];
  if (to === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  if (!links[to]) return;
  links[from]?.setAttribute('tabindex', -1);
  links[to].setAttribute('tabindex', 0);
  links[to].focus();
  view.at = to;
}

// Gives the focus to the name that had it last.
export const focusName = () => view?.holder.querySelector('.names a[tabindex="0"]')?.focus();

function pager(place) {
  const { page, starts } = view;
  const hasNext = page?.next && !page.failure;
  if (!hasNext && starts.length === 1) return null;
  // Buttons stay as they are from page to page, so they look up the place when they are pressed.
  const turnTo = (startsAfter) => async () => {
    await load(startsAfter(view));
    // The lower buttons lead back to the top of the list.
    if (place === 'bottom') focusName();
  };
  const back = turnTo((now) => (now.starts.length > 1 ? now.starts.slice(0, -1) : now.starts));
  const on = turnTo((now) => [...now.starts, now.page.next]);
  return h('div.pager', { 'data-key': place },
    h('button.plain', { type: 'button', disabled: starts.length === 1, onclick: back }, 'Previous'),
    h('button.plain', { type: 'button', disabled: !hasNext, onclick: on }, 'Next'));
}

function trouble({ failure, complete, undescribed }) {
  const again = (incompleteOk) => () => {
    view.incompleteOk = incompleteOk;
    load();
  };
  const button = (text, onclick) => h('button', { type: 'button', onclick }, text);
  if (!failure && complete && undescribed) {
    return undescribed.status === 403 ? h('p.quiet.small', {}, "Size, age, expiry and siblings need the scope 'read'.")
      : h('div.note.warn', {}, h('p', {}, `Size, age, expiry and siblings are missing: ${undescribed.message}.`), button('Try again', again(false)));
  }
  if (!failure) return !complete && h('div.note.warn', {}, h('p', {}, 'Keys may be missing: too few replicas of some keys respond.'), button('Try again', again(false)));
  const known = failure.status === 403 ? `The keys cannot be listed: ${failure.message}.` : TROUBLE[failure.code];
  return h('div.note', { class: known ? 'warn' : 'bad' }, h('p', {}, known ?? failure.message),
    h('div.buttons', {},
      failure.code === 'absence_unconfirmed' && button('List them anyway', again(true)),
      failure.wantsKey ? h('button', { type: 'button', 'data-act': 'key' }, 'Use another key') : button('Try again', again(false))));
}
