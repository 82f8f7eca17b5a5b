// The busiest keys, buckets and API keys of all routers.

import { sources } from './cluster.js';
import { h, note, put, table } from './dom.js';
import { bytes, listed, number, plural, rate } from './format.js';
import { address, decode, shortened } from './names.js';

const FIGURES = ['Operations/s', 'Reads/s', 'Writes/s', 'Deletes/s', 'Data'].map((head) => ({ head, num: true }));

const operations = (traffic) => traffic.reads_per_s + traffic.writes_per_s + traffic.deletes_per_s;
const perSecond = (value) => (value === 0 ? h('span.quiet', {}, '0') : value < 0.1 ? '< 0.1' : rate(value));

export function build(root) {
  root.append(h('div.stack', { id: 'traffic' }));
}

export function render() {
  put(document.getElementById('traffic'), content(sources.top));
}

function content({ data, error }) {
  if (!data) return h('p.quiet', {}, error ? 'Could not load the traffic statistics.' : 'Loading traffic …');
  const total = operations(data.total);
  const missing = [...Map.groupBy(data.missing, ({ reason }) => reason)];
  return [
    h('p.quiet', {}, `${rate(total)} operations/s at ${plural(data.routers.length, 'router')} in the last ${data.window_s} s, including batches and Redis commands.`),
    missing.map(([reason, routers]) => note('warn', `Not included: ${listed(routers.map(({ name }) => name))} (${reason}).`)),
    card('keys', 'Busiest keys', 'Key', keyLink),
    card('buckets', 'Busiest buckets', 'Bucket', (name) => h('a.entry.bucket', { href: address(name) }, name)),
    data.api_keys.length > 0 && card('api_keys', 'Busiest API keys', 'API key', (name) => h('b', {}, name)),
  ];
}

function keyLink(name) {
  const [bucket] = name.split('/', 1);
  const key = decode(name.slice(bucket.length + 1));
  return h('a.entry', { href: address(bucket, { key }) }, h('span', {}, h('span.quiet', {}, `${bucket}/`), h('bdi', {}, shortened(key))));
}

function card(list, title, head, label) {
  const { data } = sources.top;
  const rows = data[list].map((row) => {
    const share = operations(row) / operations(data.total);
    const bar = h('span.bar', {}, h('progress', { value: share, 'aria-label': 'Share of all operations' }), h('span.num', {}, `${number(100 * share)} %`));
    const rates = [operations(row), row.reads_per_s, row.writes_per_s, row.deletes_per_s];
    return { key: row.name, cells: [label(row.name), bar, ...rates.map(perSecond), `${bytes(row.bytes_per_s)}/s`] };
  });
  return h('section.card', { id: `top-${list}`, 'data-key': list, 'aria-label': title },
    h('h2', {}, title),
    table({ caption: title, compact: true, columns: [{ head }, { head: 'Share' }, ...FIGURES], rows, empty: 'No recent requests.' }));
}
