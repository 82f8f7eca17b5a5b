// Requests: their rate in the whole cluster, how fast each host responds, and what the clients of this router
// experience.

import { Chart, GAP_MS, Trail, periodOf } from './charts.js';
import { hostsOf, sources } from './cluster.js';
import { h, put, table } from './dom.js';
import { latency, number, plural, rate } from './format.js';

// With more hosts, the charts show operations, and the slowest and the median host.
const SERIES_MAX = 8;

// Rates are averaged over this many samples, to smooth out timing jitter.
const RATE_ANSWERS = 3;

// By their names in `/v1/stats`, with their counter in the report of a host.
const OPERATIONS = {
  get: { name: 'Reads', counter: 'gets', color: 'var(--accent)' },
  put: { name: 'Writes', counter: 'puts', color: 'var(--scalar)' },
  delete: { name: 'Deletes', counter: 'deletes', color: 'var(--quiet)' },
};
const SUMS = ['requests', 'gets', 'puts', 'deletes'];

const perSecond = (value) => (value === undefined ? '–' : `${rate(value)}/s`);
const rates = new Chart(new Trail(), { title: 'Whole cluster', format: perSecond, stacked: true, empty: 'Collecting data …' });
const latencies = new Chart(new Trail(), { title: 'p99 by host, seen by peers', format: latency, empty: 'Too few requests to measure.' });

// The last responses, with what each host has counted since its start.
let counts = [];
let byHost = true;

// Called whenever a source has responded, whatever page is in view.
export function remember(name) {
  const { data, at } = sources[name] ?? {};
  if (!data) return;
  const isMeasured = (node) => node.p99_us !== undefined && node.away_for < node.observers;
  if (name === 'peers') latencies.trail.add(at, new Map(data.nodes.filter(isMeasured).map((node) => [node.node, node.p99_us / 1000])));
  if (name === 'hosts' && counts.at(-1)?.at !== at) addRates(at, new Map(data.nodes.filter((node) => node.report).map((node) => [node.node, node.report])));
}

// A point has the rate of each host by its id, and the sums by their names.
function addRates(at, reports) {
  counts = counts.filter((earlier) => at - earlier.at < GAP_MS).slice(1 - RATE_ANSWERS);
  const values = new Map();
  for (const [node, report] of reports) {
    // A host that has restarted counts from zero.
    const earlier = counts.find((one) => SUMS.every((name) => one.reports.get(node)?.[name] <= report[name]));
    if (!earlier) continue;
    const growth = (name) => (1000 * (report[name] - earlier.reports.get(node)[name])) / (at - earlier.at);
    values.set(node, growth('requests'));
    for (const name of SUMS) values.set(name, (values.get(name) ?? 0) + growth(name));
  }
  if (values.size > 0) rates.trail.add(at, values);
  counts.push({ at, reports });
}

export const requestsCard = () => h('section.card', { id: 'requests', 'aria-labelledby': 'requests-title' },
  h('div.card-head', { id: 'requests-head' }), rates.element, latencies.element, h('div', { id: 'router-requests' }));

export function showRequests(byId, rerender) {
  const hosts = hostsOf(byId);
  const each = hosts.length <= SERIES_MAX && hosts.map(({ node, name, color }) => ({ name, color, of: (values) => values.get(node) }));
  const ranked = (share) => (values) => [...values.values()].sort((one, other) => one - other)[Math.floor(share * (values.size - 1))];
  const choice = (value, text) => h('button', { type: 'button', 'aria-pressed': String(byHost === value), onclick: () => { byHost = value; rerender(); } }, text);
  put(document.getElementById('requests-head'),
    h('h2', { id: 'requests-title' }, 'Requests'),
    outcomes(),
    each && h('div.choice', { role: 'group', 'aria-label': 'Rate' }, choice(true, 'by host'), choice(false, 'by operation')));
  const period = periodOf([rates.trail, latencies.trail]);
  rates.draw((byHost && each) || Object.values(OPERATIONS).map(({ name, counter, color }) => ({ name, color, of: (values) => values.get(counter) })), period);
  latencies.draw(each || [{ name: 'slowest', color: 'var(--scalar)', of: ranked(1) }, { name: 'median', color: 'var(--accent)', of: ranked(0.5) }], period);
  put(document.getElementById('router-requests'), routerTable());
}

// What the clients of all routers get, as in `atoll top`. It needs the scope `admin`.
function outcomes() {
  const requests = sources.outcomes.data?.requests;
  if (!requests?.per_s) return null;
  const shares = ['failed', 'abandoned'].filter((name) => requests[`${name}_per_s`] > 0)
    .map((name) => `${(100 * requests[`${name}_per_s`] / requests.per_s).toFixed(2)} % ${name}`);
  return h('p.small', { class: shares.length > 0 ? 'bad-text' : 'quiet' }, `${shares.join(', ') || 'none fail'} at ${plural(requests.routers, 'router')}`);
}

const badCount = (count = 0) => h('span', { class: count ? 'bad-text' : '' }, number(count));

function routerTable() {
  const { data, error } = sources.stats;
  if (!data) return h('p.quiet', {}, error ? 'Could not load the statistics of this router.' : 'Loading rates …');
  return table({
    caption: `Requests at this router over ${data.window_s} seconds`, compact: true,
    columns: [{ head: 'At this router' }, ...['Rate', 'Failed', 'Abandoned', 'p50', 'p99', 'p99.9'].map((head) => ({ head, num: true }))],
    rows: data.operations.map((one) => ({
      key: one.operation,
      cells: [OPERATIONS[one.operation].name, perSecond(one.per_s), badCount(one.errors), badCount(one.abandoned), latency(one.p50_ms), latency(one.p99_ms), latency(one.p999_ms)],
    })),
  });
}
