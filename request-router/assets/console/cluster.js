// Combines the data sources into a model of the nodes and the ring.

import { askJson, limit } from './api.js';
import { Source, followVisibility } from './poll.js';

let page = 'overview';

// `refusal`: why the router wants another API key, or null. Nothing is polled until there is one.
export const login = { refusal: null };

const scopes = () => sources.access.data?.scopes;
export const isAdmin = () => scopes()?.includes('admin') ?? false;
export const lacksAdmin = () => Boolean(scopes()) && !isAdmin();

// A key of another region sees no buckets.
export const onlyReplicates = () => scopes()?.join() === 'replicate';

const scopesByBucket = new Map();

// The scopes of the API key in a bucket: none if it is not one of the key's. If that cannot be found out, nothing is
// withheld, and the requests themselves tell.
export function scopesIn(bucket) {
  const asked = scopesByBucket.get(bucket)
    ?? askJson(`v1/permissions?bucket=${encodeURIComponent(bucket)}`).then((found) => found.scopes, () => ['read', 'write', 'delete', 'list', 'admin']);
  scopesByBucket.set(bucket, asked);
  return asked;
}

// Whether the bucket is one of the key's, but the key lacks this scope.
export const lacks = (held, scope) => held.length > 0 && !held.includes(scope);

// A source is polled on these pages, or on all, once the API key is known to allow it.
const on = (...pages) => () => Boolean(scopes()) && (pages.length === 0 || pages.includes(page));
const forAdminOn = (...pages) => () => isAdmin() && on(...pages)();

export const sources = {
  // The scope `admin` does not depend on the bucket.
  access: new Source('access', 'v1/permissions?bucket=any', { every: 2000, wanted: () => login.refusal === null }),
  health: new Source('health', 'v1/cluster/health', { every: 2000, wanted: on() }),
  hints: new Source('hints', 'v1/hints', { every: 2000, wanted: forAdminOn('movement') }),
  cluster: new Source('cluster', 'v1/cluster', { every: 3000, wanted: on() }),
  ring: new Source('ring', 'v1/ring', { every: 3000, wanted: on(), tagged: true }),
  equal: new Source('equal', 'v1/anti-entropy?summary=true', { every: 3000, wanted: forAdminOn() }),
  exchange: new Source('exchange', 'v1/anti-entropy', { every: 3000, wanted: forAdminOn('movement') }),
  transfers: new Source('transfers', 'v1/transfers', { every: 3000, wanted: forAdminOn('movement') }),
  stats: new Source('stats', 'v1/stats', { every: 1000, wanted: on('overview') }),
  top: new Source('top', 'v1/admin/top', { every: 3000, wanted: forAdminOn('traffic') }),
  outcomes: new Source('outcomes', 'v1/admin/top?limit=1', { every: 3000, wanted: forAdminOn('overview') }),
  load: new Source('load', 'v1/cluster/load', { every: 5000, wanted: on('overview') }),
  peers: new Source('peers', 'v1/cluster/peers', { every: 5000, wanted: on() }),
  hosts: new Source('hosts', 'v1/cluster/hosts', { every: 2000, wanted: on() }),
  buckets: new Source('buckets', 'v1/buckets', { every: 5000, wanted: on('overview', 'keys') }),
  // This queries every worker. A region that was never linked is not in the ring.
  regions: new Source('regions', 'v1/regions', {
    every: 3000,
    wanted: on(),
    idle: () => regions().length === 0 && links().every((link) => link.forgotten),
  }),
  plan: new Source('plan', 'v1/cluster/plan', {
    every: 5000,
    wanted: () => forAdminOn('membership')() && (sources.cluster.data?.staged ?? 0) > 0,
  }),
};

// Display names of the sources.
export const NAMES = {
  access: 'permissions', health: 'health', hints: 'hints', cluster: 'members', ring: 'the ring', equal: 'anti-entropy status', exchange: 'exchanges',
  transfers: 'moves', stats: 'request rates', load: 'node load', peers: 'peer latencies', plan: 'the plan',
  top: 'traffic', outcomes: 'failure rates', hosts: 'disks and releases', buckets: 'buckets', regions: 'regions',
};

followVisibility(Object.values(sources));

// Drops what the previous API key has seen, and begins again.
export function restart(refusal = null) {
  login.refusal = refusal;
  scopesByBucket.clear();
  Object.assign(limit, { refusedAt: 0, until: 0 });
  for (const source of Object.values(sources)) source.forget();
  show();
}

// Polls the sources that a page needs.
export function show(next = page) {
  page = next;
  for (const source of Object.values(sources)) {
    if (source.wanted()) source.wake();
    else source.sleep();
  }
}

// Colours of nodes: the first ones picked, further ones by the golden ratio. Lightness varies as
// well, so that neighbours differ without colour. Hues stay between green and violet: red, amber
// and yellow mean trouble.
const HUES = [155, 315];
const PICKED = [
  [0.66, 0.11, 190], [0.52, 0.14, 268], [0.76, 0.11, 310], [0.78, 0.09, 235],
  [0.52, 0.1, 160], [0.52, 0.15, 312], [0.83, 0.1, 165], [0.48, 0.08, 225],
];

function colorAt(index) {
  const [l, c, hue] = PICKED[index] ?? [0.52 + 0.12 * (index % 3), 0.11, HUES[0] + ((index * 0.618034) % 1) * (HUES[1] - HUES[0])];
  return `oklch(${l} ${c} ${hue.toFixed(1)})`;
}

const zoneColor = (index, count) => {
  const l = 0.42 + (0.4 * index) / Math.max(1, count - 1);
  return `oklch(${l.toFixed(3)} 0.025 ${200 + ((index * 40) % 120)})`;
};

// The partitions of a text `v1:Q:HEX`: of every digit the lowest bit is the lowest partition.
export function partitionSet(text) {
  const digits = text?.split(':')[2] ?? '';
  return (partition) => {
    const digit = digits[partition >> 2];
    return digit !== undefined && ((Number.parseInt(digit, 16) >> (partition & 3)) & 1) === 1;
  };
}

// Distinct nodes met clockwise from a partition, at most `n` of them.
export function listOf(owners, partition, n) {
  const list = [];
  for (let step = 0; step < owners.length && list.length < n; step += 1) {
    const owner = owners[(partition + step) % owners.length];
    if (owner !== null && owner !== undefined && !list.includes(owner)) list.push(owner);
  }
  return list;
}

let memory = { data: null, ring: null };

// The ring as it is drawn: for every partition its first N nodes and whether they hold it.
export function ring() {
  const { data } = sources.ring;
  if (!data) return null;
  if (memory.data === data) return memory.ring;
  const ids = data.nodes.map((node) => node.id);
  const holds = new Map(data.nodes.map((node) => [node.id, partitionSet(node.holds)]));
  const owners = data.owners.map((index) => (index === null ? null : ids[index]));
  const n = data.spacing;
  const partitions = owners.map((_, partition) =>
    listOf(owners, partition, n).map((node) => ({ node, holds: holds.get(node)?.(partition) ?? false })));
  memory = { data, ring: { version: data.version, partitions, owners, n } };
  return memory.ring;
}

// All nodes but removed ones: members first, by name.
export function nodes() {
  const byId = new Map();
  const rank = { member: 0, leaving: 1, candidate: 2, removed: 3 };
  const known = sources.cluster.data?.members
    ?? (sources.ring.data?.nodes ?? []).filter((node) => node.status !== 'removed').map((node) => ({ ...node, node: node.id }));
  const sorted = [...known].sort((a, b) =>
    rank[a.status] - rank[b.status] || a.name.localeCompare(b.name, 'en', { numeric: true }) || (a.node < b.node ? -1 : 1));
  // A colour stays with its node as long as the page does.
  for (const node of sorted) if (!colors.has(node.node)) colors.set(node.node, colorAt(colors.size));
  const down = new Set(hostProblems().filter(({ problem }) => problem === 'down').map(({ node }) => node));
  const sights = new Map((sources.peers.data?.nodes ?? []).map((node) => [node.node, node]));
  const hosts = new Map((sources.hosts.data?.nodes ?? []).map((node) => [node.node, node]));
  const zones = [...new Set(sorted.map((node) => node.zone).filter(Boolean))].sort();
  for (const node of sorted) {
    byId.set(node.node, {
      ...node,
      color: colors.get(node.node),
      zoneColor: node.zone ? zoneColor(zones.indexOf(node.zone), zones.length) : 'var(--line)',
      reachable: sources.health.data && storesData(node) ? !down.has(node.node) : null,
      sight: sights.get(node.node) ?? null,
      usage: hosts.get(node.node)?.report ?? null,
    });
  }
  return { byId, zones: zones.map((zone, index) => ({ zone, color: zoneColor(index, zones.length) })) };
}

const colors = new Map();

const storesData = (node) => node.status === 'member' || node.status === 'leaving';
export const hostsOf = (byId) => [...byId.values()].filter(storesData);

export const hasZones = () => sources.ring.data?.nodes.some((node) => node.zone && node.status !== 'removed') ?? false;

export const nameOf = (id, byId) => byId.get(id)?.name ?? sources.ring.data?.nodes.find((node) => node.id === id)?.name ?? id;

export const hostProblems = () => sources.health.data?.host_problems ?? [];

export const regions = () => sources.regions.data ?? [];

const links = () => sources.ring.data?.links ?? [];

// A region that was forgotten stays in the list as long as the settings of a worker name it.
export const isForgotten = ({ region, cluster }) => !cluster && links().some((link) => link.forgotten && link.name === region);

// The buckets whose objects stay in this region.
export const homeBuckets = () => sources.ring.data?.local_buckets ?? [];

export const atHome = (bucket) => homeBuckets().includes(bucket)
  || (sources.ring.data?.local_by_default === true && !Object.hasOwn(sources.ring.data.buckets, bucket));

export const defaults = () => sources.ring.data?.defaults ?? sources.cluster.data?.defaults ?? null;
