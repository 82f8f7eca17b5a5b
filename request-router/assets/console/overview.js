// The first page: the hosts with their disks and objects, the other regions, the requests, the ring, and the load of the nodes.

import { hasZones, nodes, ring, sources } from './cluster.js';
import { h, put, state, swatch } from './dom.js';
import { number, plural } from './format.js';
import { hostsCard } from './hosts.js';
import { nodeTable } from './nodes.js';
import { outcomeNote, regionTable } from './regions.js';
import { requestsCard, showRequests } from './requests.js';
import { PartitionTable, describe, drawingOrder, highlight, isGrouped, mark, partitionAt, picture } from './ring.js';

let drawn = null;
let selected = null;
let pinned = null;
let partitionTable = null;

export function build(root) {
  drawn = null;
  const details = h('details', { ontoggle: () => showTable() }, h('summary', {}, 'The ring as a table'), h('div', { id: 'ring-table' }));
  root.append(
    h('section.card', { 'aria-labelledby': 'hosts-title', id: 'hosts' }),
    h('section.card', { 'aria-labelledby': 'regions-title', id: 'regions', hidden: true },
      h('div.card-head', {}, h('h2', { id: 'regions-title' }, 'Regions'), h('p.quiet.small', {}, 'Replication lag from this region to the others')),
      h('div.outcome', { id: 'region-outcome', role: 'status' }),
      h('div', { id: 'region-table' })),
    h('div.columns', {},
      requestsCard(),
      h('section.card.ring-card', { 'aria-labelledby': 'ring-title' },
        h('div.card-head', {}, h('h2', { id: 'ring-title' }, 'Ring'), h('p.quiet.small', { id: 'ring-words' })),
        h('div', { id: 'ring-picture' }),
        h('p.ring-legend.small.quiet', {}, h('span', {}, 'Wide band: owner'), h('span', { id: 'zone-band' }, 'outer band: zone'), h('span', {}, 'inner bands: further replicas'), h('span', {}, h('span.hatch-key', { 'aria-hidden': 'true' }), ' transfer pending')),
        h('ul.legend', { id: 'ring-nodes', 'aria-label': 'Nodes of the ring' }),
        details)),
    h('section.card', { 'aria-labelledby': 'nodes-title', id: 'nodes' }));
  partitionTable = new PartitionTable(document.getElementById('ring-table'));
}

export function render() {
  const { byId, zones } = nodes();
  const about = (id) => byId.get(id) ?? { name: id, color: 'var(--quiet)', zoneColor: 'var(--line)', reachable: null };
  put(document.getElementById('hosts'), hostsCard(byId, render));
  showRegions();
  showRequests(byId, render);
  showRing(about, zones);
  put(document.getElementById('nodes'), nodeTable(byId, render, light));
}

function showRegions() {
  const [outcome, regions] = [outcomeNote(), regionTable()];
  document.getElementById('regions').hidden = !outcome && !regions;
  put(document.getElementById('region-outcome'), outcome);
  put(document.getElementById('region-table'), regions);
}

function light(node) {
  highlight(document.getElementById('ring-picture'), node ?? pinned);
}

// Redrawn only when the ring changes; otherwise only the highlight is updated.
function showRing(about, zones) {
  const now = ring();
  const holder = document.getElementById('ring-picture');
  if (!now) {
    put(holder, h('p.quiet', {}, sources.ring.error ? 'Could not load the ring.' : 'Loading the ring …'));
    return;
  }
  const entries = [...new Set(now.owners.filter(Boolean))];
  const looks = [now.version, sources.ring.data.etag, ...entries.map((id) => `${about(id).name}${about(id).reachable}${about(id).zoneColor}`)].join(' ');
  if (looks !== drawn) {
    drawn = looks;
    drawRing(holder, now, about);
    showTable();
  }
  document.getElementById('zone-band').hidden = !hasZones();
  const waiting = now.partitions.flat().filter((entry) => !entry.holds).length;
  put(document.getElementById('ring-words'), `${plural(now.partitions.length, 'partition')}, ${plural(now.n, 'replica')} each${isGrouped(now.partitions.length) ? ', grouped by host' : ''}${waiting ? `, ${number(waiting)} pending` : ''}`);
  const owned = new Map();
  for (const id of now.owners) owned.set(id, (owned.get(id) ?? 0) + 1);
  const members = entries.map(about).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
  put(document.getElementById('ring-nodes'), members.map((node) => h('li', { 'data-key': node.node }, h('button', {
    type: 'button', 'aria-pressed': String(pinned === node.node), 'data-node': node.node,
    onpointerenter: () => light(node.node), onpointerleave: () => light(null), onfocus: () => light(node.node), onblur: () => light(null),
    onclick: () => { pinned = pinned === node.node ? null : node.node; light(null); render(); },
  }, swatch(node.color), h('b', {}, node.name), ' ', h('span.quiet', {}, `${number(owned.get(node.node))}`, node.zone ? ` · ${node.zone}` : ''),
  node.reachable === false ? [' ', state('warn', 'unreachable')] : node.sight?.slow && [' ', state('warn', 'slow')]))),
  zones.length > 0 && h('li.zones-key', { 'data-key': 'zones' }, zones.map(({ zone, color }) => h('span', {}, h('span.swatch.square', { 'aria-hidden': 'true', style: { '--c': color } }), ` ${zone} `))));
}

function drawRing(holder, now, about) {
  const count = now.partitions.length;
  const order = drawingOrder({ ...now, about });
  const svg = picture({ ...now, about, id: 'now', label: `The ring: ${plural(count, 'partition')} by node` });
  const say = h('div.ring-say', { 'aria-hidden': 'true' });
  const select = (partition) => {
    selected = partition;
    mark(svg, order, partition);
    const words = partition === null ? 'Point at a partition, or use the arrow keys' : describe(partition, now.partitions[partition], about);
    slider.setAttribute('aria-valuetext', words);
    slider.setAttribute('aria-valuenow', partition ?? 0);
    put(say, partition === null
      ? [h('b', {}, number(count)), h('span', {}, 'partitions')]
      : [h('span', {}, 'Partition'), h('b', {}, number(partition)), now.partitions[partition].map(({ node, holds }) => h('span.line', {}, swatch(about(node).color, !holds), about(node).name))]);
  };
  const onkeydown = (event) => {
    const step = { ArrowRight: 1, ArrowUp: 1, ArrowLeft: -1, ArrowDown: -1, PageUp: 16, PageDown: -16 }[event.key];
    if (step !== undefined) select(((selected ?? (step > 0 ? -1 : 0)) + step + count) % count);
    else if (event.key === 'Home') select(0);
    else if (event.key === 'End') select(count - 1);
    else if (event.key === 'Escape') select(null);
    else return;
    event.preventDefault();
  };
  const slider = h('div.ring-frame', {
    role: 'slider', tabindex: 0, 'aria-label': 'Partition', 'aria-valuemin': 0, 'aria-valuemax': count - 1,
    onpointermove: (event) => select(partitionAt(svg, order, event)), onpointerleave: () => select(null), onkeydown,
  }, svg, say);
  const focused = holder.contains(document.activeElement);
  holder.replaceChildren(slider);
  if (focused) slider.focus();
  select(selected !== null && selected < count ? selected : null);
  light(null);
}

function showTable() {
  const details = document.getElementById('ring-table')?.closest('details');
  const now = ring();
  if (!details?.open || !now) return;
  const { byId } = nodes();
  partitionTable.show(now, (id) => byId.get(id) ?? { name: id, zone: null });
}
