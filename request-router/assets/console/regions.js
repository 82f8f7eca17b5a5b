// Other regions: replication lag, forgetting a region, and region-local buckets.

import { Failure, ask } from './api.js';
import { atHome, isAdmin, isForgotten, regions, sources } from './cluster.js';
import { confirm } from './dialog.js';
import { h, note, state, table } from './dom.js';
import { ago, duration, listed, number } from './format.js';

const COLUMNS = [
  { head: 'Region' }, { head: 'Link' }, { head: 'Lag', num: true }, { head: 'Keys queued', num: true },
  { head: 'Last in sync', num: true }, { head: 'Tombstones kept', num: true }, { head: 'Action', label: '', num: true, shown: isAdmin },
];

// How the last action ended, and the address of the page on which it was taken.
let outcome = null;
addEventListener('hashchange', () => { outcome = null; });

export const outcomeNote = () => outcome?.place === location.hash && note(outcome.kind, outcome.words);

// Sends a change, shows the result, and refreshes.
async function act(path, options, done) {
  const place = location.hash;
  try {
    const response = await ask(path, options);
    const { warnings = [] } = response.status === 200 ? await response.json() : {};
    outcome = { place, kind: warnings.length > 0 ? 'warn' : 'ok', words: [done, ...warnings.map((warning) => `Warning: ${warning}.`)].join(' ') };
  } catch (error) {
    if (!(error instanceof Failure)) console.error(error);
    const words = error.wantsKey ? `Nothing is changed: ${error.message}. Use another key.` : `Not confirmed: ${error.message}.`;
    outcome = { place, kind: 'bad', words };
  }
  for (const name of ['ring', 'regions', 'buckets']) sources[name].now();
}

// One sentence for each third region that only one end of the link is linked with.
function mismatchedLinks({ region, mismatched_links: links = {} }) {
  const sentences = {
    missing_here: (third) => `It is linked with ${third}, but this region is not. Run atoll region link ${third} URL here.`,
    missing_there: (third) => `It is not linked with ${third}. Run atoll region link ${third} URL in ${region}.`,
    forgotten_here: (third) => `It is still linked with ${third}, which is forgotten here. Run atoll region forget ${third} in ${region}.`,
    forgotten_there: (third) => `It has forgotten ${third}. Run atoll region forget ${third} here.`,
  };
  return Object.entries(sentences).flatMap(([kind, sentence]) => (links[kind] ?? []).map(sentence));
}

function link(status) {
  const mismatches = mismatchedLinks(status);
  const { reachable, refusing, problem, silent = [] } = status;
  const word = isForgotten(status) ? state('warn', 'forgotten') : reachable ? state('ok', status.syncing ? 'syncing' : 'up') : state('warn', 'down');
  return [
    word, refusing && [' · ', state('warn', 'refusing')], mismatches.length > 0 && [' · ', state('warn', 'links differ')],
    problem && h('p.small', {}, problem),
    refusing && h('p.small', {}, 'It refuses some records. They are retried, and do not block other records.'),
    mismatches.map((words) => h('p.small', {}, words)),
    silent.length > 0 && h('p.small.quiet', {}, `No response from ${listed(silent)}: ${silent.length === 1 ? 'its' : 'their'} figures are missing.`),
  ];
}

function row(status) {
  const { region, cluster, reachable, problem, lag_ms: lag, last_equal_ms: equal } = status;
  // Down without a problem: no worker has responded.
  const figure = (words) => (reachable || problem ? words : '–');
  return {
    key: region,
    cells: [
      h('b', { title: cluster && `cluster ${cluster}` }, region), link(status),
      reachable || lag > 0 ? (lag < 1000 ? `${number(lag)} ms` : duration(lag)) : '–',
      figure(number(status.waiting)), equal ? ago(equal) : h('span.quiet', {}, 'not known'), figure(number(status.dead_kept)),
      cluster && h('button.plain', { type: 'button', 'aria-label': `Forget ${region} …`, onclick: () => forget(region) }, 'Forget …'),
    ],
  };
}

export const regionTable = () => regions().length > 0 && table({ caption: 'Other regions', compact: true, columns: COLUMNS, rows: regions().map(row) });

async function forget(region) {
  const content = [
    note('bad', h('b', {}, 'This cannot be undone.'), ' Use it only for a region that is permanently gone.'),
    regions().some((status) => status.region === region && status.reachable) && note('warn', `The link to ${region} is up.`),
    h('ul.changes', {},
      h('li', {}, `Writes that only ${region} has will never be replicated here.`),
      h('li', {}, 'Its replication queue is discarded, and tombstones are no longer kept for it.'),
      h('li', {}, 'Its cluster is refused from now on, until it is wiped and bootstrapped again.')),
    h('p.quiet.small', {}, 'Forget it in every remaining region.'),
  ];
  if (!(await confirm(`Forget ${region}?`, content, 'Forget', 'danger'))) return;
  await act(`v1/regions/${encodeURIComponent(region)}`, { method: 'DELETE' }, `${region} is forgotten.`);
}

// The button that makes a bucket region-local or replicated. Hidden if there are no other regions.
export function homeButton(bucket) {
  const home = atHome(bucket);
  return sources.ring.data && (home || regions().length > 0)
    && h('button.plain', { type: 'button', 'data-key': bucket, onclick: () => (home ? share(bucket) : keep(bucket)) }, home ? 'Replicate to all regions …' : 'Make region-local …');
}

const choose = (bucket, choice, done) => act(`v1/buckets/${encodeURIComponent(bucket)}/regions`, { method: 'PUT', json: { regions: choice } }, done);

async function keep(bucket) {
  const content = [
    h('p', {}, 'Its objects stay in this region, and writes from other regions are refused. Data already replicated stays in those regions.'),
    h('p', {}, 'Choose this before the first write. Linked regions adopt the choice once all are finalized.'),
    note('warn', 'Deletes will not wait for other regions, so replicating the bucket again can bring deleted objects back.'),
  ];
  if (await confirm(`Make ${bucket} region-local?`, content, 'Make region-local')) await choose(bucket, 'none', `${bucket} is region-local.`);
}

async function share(bucket) {
  const content = [
    h('p', {}, 'Its objects are replicated to and from all regions.'),
    note('warn', 'Deletes in this bucket did not wait for other regions. If it was replicated before, this can bring deleted objects back.'),
  ];
  if (await confirm(`Replicate ${bucket} to all regions?`, content, 'Replicate', 'danger')) await choose(bucket, 'all', `${bucket} is replicated to all regions.`);
}
