// All buckets with their size and properties, and the same of one bucket.

import { atHome, homeBuckets, regions, sources } from './cluster.js';
import { Order, h, note, table } from './dom.js';
import { bytes, duration, listed, number, plural } from './format.js';
import { address } from './names.js';

// Rows shown until the user expands the table.
const SHOWN_MAX = 100;

const COLUMNS = [
  { head: 'Bucket', by: (entry) => entry.bucket },
  { head: 'Objects', num: true, by: (entry) => entry.objects },
  { head: 'Size', num: true, by: (entry) => entry.bytes },
  { head: 'Replicas', num: true, by: (entry) => entry.props.n },
  { head: 'Read, write', by: (entry) => quorums(entry.props) },
  { head: 'Concurrent writes', by: (entry) => entry.props.reconciliation },
  { head: 'Durability', by: (entry) => entry.props.durability },
  { head: 'Time to live', by: (entry) => entry.props.ttl_s },
  { head: 'Touch interval', by: (entry) => touchInterval(entry.bucket) },
  { head: 'Change feed', by: (entry) => feed(entry.bucket) },
  { head: 'Regions', shown: () => hasRegions(), by: (entry) => Number(atHome(entry.bucket)) },
];

const view = { order: new Order(COLUMNS), all: false };

const quorums = ({ r, w, pr, pw, notfound_ok: unconfirmed }) =>
  [r, w, pr && `pr ${pr}`, pw && `pw ${pw}`, unconfirmed && 'notfound_ok'].filter(Boolean).join(', ');
function reconciliation(props) {
  if (props.reconciliation !== 'lww') return 'siblings';
  return props.delete_wins ? 'last write wins, deletes win' : 'last write wins';
}
const deleteWins = (bucket) => sources.ring.data?.delete_wins?.includes(bucket) ?? false;
const touchInterval = (bucket) => sources.ring.data?.touch_interval_s?.[bucket] ?? 0;
const feed = (bucket) => sources.ring.data?.feeds?.[bucket]?.seconds ?? 0;
const unlessOff = (seconds) => (seconds > 0 ? h('b', {}, duration(seconds * 1000)) : h('span.quiet', {}, 'off'));
const life = (props) => (props.ttl_s > 0 ? duration(props.ttl_s * 1000) : 'unlimited');

const hasRegions = () => regions().length > 0 || homeBuckets().length > 0;

// The buckets that this API key may see, or null while they are not known.
export const bucketList = () => sources.buckets.data?.list ?? null;

export function totals() {
  const list = bucketList();
  const sum = (name) => list.reduce((total, entry) => total + entry[name], 0);
  return list && { buckets: list.length, objects: sum('objects'), bytes: sum('bytes') };
}

// Why the numbers may be too low, or null.
export function doubt() {
  const { complete = true, truncated, counting = [], silent = [], outdated = [] } = sources.buckets.data ?? {};
  if (truncated) return 'There are too many buckets to count, so some are not listed.';
  if (complete) return null;
  const reasons = [['No response', silent], ['Still counting', counting], ['Earlier release without counts', outdated]];
  return `The numbers are estimates, and buckets may be missing.${reasons.map(([words, hosts]) => (hosts.length > 0 ? ` ${words}: ${listed(hosts)}.` : '')).join('')}`;
}

export function summaryWords() {
  const all = totals();
  return all && `${plural(all.buckets, 'bucket')} with about ${plural(all.objects, 'object')}, ${bytes(all.bytes)}`;
}

// The table of the buckets whose name contains `filter`.
export function bucketTable(filter, rerender) {
  const list = bucketList();
  if (!list) return h('p.quiet', {}, sources.buckets.error ? 'Could not load the buckets.' : 'Loading buckets …');
  const matching = view.order.sort(list.filter((entry) => entry.bucket.includes(filter)));
  const shown = view.all ? matching : matching.slice(0, SHOWN_MAX);
  const showAll = () => {
    view.all = true;
    rerender();
  };
  return [
    doubt() && note('warn', doubt()),
    table({
      caption: 'Buckets', ...view.order.head(rerender), rows: shown.map(row),
      empty: filter ? 'No bucket matches. Press Enter to open it anyway.' : 'No bucket has objects yet. A bucket is created by its first write.',
    }),
    shown.length < matching.length && h('p', {}, h('button.plain', { type: 'button', onclick: showAll }, `Show all ${number(matching.length)}`)),
  ];
}

// Properties that differ from the defaults stand out.
function row({ bucket, objects, bytes: size, props: own }) {
  const props = { ...own, delete_wins: deleteWins(bucket) };
  const { defaults, complete } = sources.buckets.data;
  const known = complete || objects > 0;
  const property = (words) => (words(props) === words(defaults) ? h('span.quiet', {}, words(props)) : h('b', {}, words(props)));
  return {
    key: bucket,
    cells: [
      h('a.entry.bucket', { href: address(bucket) }, bucket), number(known ? objects : null), bytes(known ? size : null),
      ...[({ n }) => number(n), quorums, reconciliation, ({ durability }) => durability, life].map(property),
      unlessOff(touchInterval(bucket)), unlessOff(feed(bucket)),
      atHome(bucket) ? h('b', {}, 'region-local') : h('span.quiet', {}, 'all'),
    ],
  };
}

// One line about a bucket.
export function bucketWords(bucket) {
  const entry = bucketList()?.find((one) => one.bucket === bucket);
  if (!entry) return null;
  const { props } = entry;
  return [
    `${bucket}: about ${plural(entry.objects, 'object')}`, bytes(entry.bytes), plural(props.n, 'copy', 'copies'),
    props.reconciliation === 'lww' ? 'the last write wins' : 'keeps siblings', deleteWins(bucket) && 'deletes win',
    props.ttl_s > 0 && `values expire after ${life(props)}`,
    hasRegions() && (atHome(bucket) ? 'region-local' : 'replicated to all regions'),
  ].filter(Boolean).join(' · ');
}
