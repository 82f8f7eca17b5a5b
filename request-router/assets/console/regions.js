// Other regions: replication lag, and forgetting a region.

import { Failure, ask } from './api.js';
import { isAdmin, isForgotten, regions, sources } from './cluster.js';
import { confirm } from './dialog.js';
import { h, note, state, table } from './dom.js';
import { ago, duration, listed, number } from './format.js';

const COLUMNS = [
  { head: 'Region' }, { head: 'Link' }, { head: 'Lag', num: true }, { head: 'Keys queued', num: true },
  { head: 'Last in sync', num: true }, { head: 'Tombstones kept', num: true }, { head: 'Action', label: '', num: true, shown: isAdmin },
];

// How the last attempt to forget a region ended, until another address is opened.
let outcome = null;
addEventListener('hashchange', () => { outcome = null; });

export const outcomeNote = () => outcome && note(outcome.kind, outcome.words);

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
  try {
    const response = await ask(`v1/regions/${encodeURIComponent(region)}`, { method: 'DELETE' });
    const { warnings = [] } = response.status === 200 ? await response.json() : {};
    outcome = { kind: warnings.length > 0 ? 'warn' : 'ok', words: [`${region} is forgotten.`, ...warnings.map((warning) => `Warning: ${warning}.`)].join(' ') };
  } catch (error) {
    if (!(error instanceof Failure)) console.error(error);
    outcome = { kind: 'bad', words: error.wantsKey ? `Not forgotten: ${error.message}. Use another key.` : `Not confirmed: ${error.message}.` };
  }
  for (const name of ['ring', 'regions']) sources[name].now();
}
