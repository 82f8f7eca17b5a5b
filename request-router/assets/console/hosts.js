// What the overview leads with: how full the hosts are, what they store, and which release they run.

import { doubt, totals } from './buckets.js';
import { hostsOf } from './cluster.js';
import { Order, h, state, swatch, table } from './dom.js';
import { bytes, listed, number, plural } from './format.js';
import { reach } from './nodes.js';

// Rows shown until the user expands the table.
const SHOWN_MAX = 8;

// A disk that is fuller than this is marked.
const TIGHT_PERCENT = 90;

const COLUMNS = [
  { head: 'Host', by: (node) => node.name },
  { head: 'Reachable', by: (node) => Number(node.reachable ?? -1) },
  { head: 'Release', by: (node) => releaseOf(node) ?? '' },
  { head: 'Disk, used or reserved', by: (node) => usedPercent(node.usage) ?? -1 },
  { head: 'Free', num: true, by: (node) => node.usage?.free_bytes ?? -1 },
  { head: 'Atoll’s files', num: true, by: (node) => node.usage?.data_bytes ?? -1 },
  { head: 'Object replicas', num: true, by: (node) => node.usage?.objects ?? -1 },
];

const view = { order: new Order(COLUMNS), all: false };

const releaseOf = (node) => node.usage?.version;

// Unlike the share of `df`, it has the blocks that the file system reserves: Atoll cannot write them.
const usedPercent = (usage) => (usage?.disk_bytes > 0 ? 100 * (1 - usage.free_bytes / usage.disk_bytes) : null);
const diskKind = (usage) => (usedPercent(usage) >= TIGHT_PERCENT ? 'warn' : '');

const figure = (label, value, ...below) => h('div.figure', {}, h('dt', {}, label), h('dd', {}, h('p.big', {}, value), below));
const remark = (...words) => h('p.quiet.small', {}, words);

// The used part of a disk, and within it the part of Atoll's files.
function meter(usage, kind) {
  const width = (percent) => ({ width: `${Math.min(100, percent).toFixed(1)}%` });
  return h('span.meter', { class: kind, 'aria-hidden': 'true' },
    h('span.used', { style: width(usedPercent(usage)) }), h('span.own', { style: width((100 * usage.data_bytes) / usage.disk_bytes) }));
}

function capacity(hosts) {
  const known = hosts.filter((node) => usedPercent(node.usage) !== null);
  if (known.length === 0) return figure('Capacity', '–', remark('not known yet'));
  const sum = (name) => known.reduce((total, node) => total + node.usage[name], 0);
  const all = { disk_bytes: sum('disk_bytes'), free_bytes: sum('free_bytes'), data_bytes: sum('data_bytes') };
  const fullest = known.reduce((one, other) => (usedPercent(other.usage) > usedPercent(one.usage) ? other : one));
  const words = `fullest: ${fullest.name}, ${number(usedPercent(fullest.usage))} %`;
  const kind = diskKind(fullest.usage);
  return figure('Capacity', [bytes(all.free_bytes), h('span.of', {}, ` free of ${bytes(all.disk_bytes)}`)], meter(all, ''),
    remark(kind ? state(kind, words) : words, known.length < hosts.length && ` · ${number(known.length)} of ${plural(hosts.length, 'host')} counted`));
}

function objects() {
  const all = totals();
  if (!all) return figure('Objects', '–', remark('not known yet'));
  return figure('Objects', [number(all.objects), h('span.of', {}, ` with ${bytes(all.bytes)}`)],
    remark('in ', h('a', { href: '#keys' }, plural(all.buckets, 'bucket')), doubt() && [' · ', state('warn', 'an estimate', doubt())]));
}

function releases(hosts) {
  const groups = [...Map.groupBy(hosts.filter(releaseOf), releaseOf)].sort(([, one], [, other]) => other.length - one.length);
  if (groups.length === 0) return figure('Release', '–', remark('not known yet'));
  const [[usual, running], ...others] = groups;
  if (others.length === 0) return figure('Release', usual, remark(running.length === hosts.length ? 'on every host' : `on ${number(running.length)} of ${plural(hosts.length, 'host')}; no response from the rest`));
  return figure('Release', [usual, h('span.of', {}, ` on ${number(running.length)} of ${plural(hosts.length, 'host')}`)],
    others.map(([release, nodes]) => remark(state('warn', `${release}: ${listed(nodes.map((node) => node.name))}`))));
}

function row(node) {
  const { usage } = node;
  const used = usedPercent(usage);
  return {
    key: node.node,
    cells: [
      h('span.name', {}, swatch(node.color), h('b', {}, node.name)),
      reach(node),
      releaseOf(node) ?? '–',
      used === null ? '–' : h('span.bar', {}, meter(usage, diskKind(usage)), h('span.num', { class: diskKind(usage) && 'warn-text' }, `${number(used)} %`, h('span.quiet', {}, ` of ${bytes(usage.disk_bytes)}`))),
      bytes(usage?.free_bytes), bytes(usage?.data_bytes),
      [usage?.counting && h('span.quiet', {}, 'counting: '), number(usage?.objects)],
    ],
  };
}

export function hostsCard(byId, rerender) {
  const hosts = hostsOf(byId);
  const cut = hosts.length > SHOWN_MAX && !view.all;
  const urgency = (node) => usedPercent(node.usage) ?? 101;
  const ordered = view.order.sort(cut ? hosts.toSorted((one, other) => urgency(other) - urgency(one)) : hosts);
  const toggle = () => {
    view.all = !view.all;
    rerender();
  };
  return [
    h('h2.visually-hidden', { id: 'hosts-title' }, 'Hosts'),
    h('dl.figures-lead', {}, capacity(hosts), objects(), releases(hosts)),
    table({ caption: 'Hosts with their disks and objects', compact: true, ...view.order.head(rerender), empty: 'No hosts are known.', rows: (cut ? ordered.slice(0, SHOWN_MAX) : ordered).map(row) }),
    hosts.length > SHOWN_MAX && h('p', {}, h('button.plain', { type: 'button', onclick: toggle }, cut ? `Show all ${plural(hosts.length, 'host')}` : 'Show the fullest only')),
  ];
}
