// The status bar, data freshness, and polling errors.

import { clusterNow } from './api.js';
import { away, causeList, namesOf } from './causes.js';
import { NAMES, lacksAdmin, login, nodes, sources } from './cluster.js';
import { h, put, state } from './dom.js';
import { gone } from './membership.js';
import { ago, duration, number, plural } from './format.js';
import { isSlowed } from './poll.js';

const STATES = { healthy: ['ok', 'Healthy'], degraded: ['warn', 'Degraded'], unavailable: ['bad', 'Unavailable'] };

const tile = (label, value, below, kind = '') =>
  h('div.tile', { class: kind }, h('dt', {}, label), h('dd', {}, h('span.value', {}, value), h('span.below', {}, below ?? '\u00a0')));

const of = (part, whole) => [number(part), h('span.of', {}, ` of ${number(whole)}`)];

const isOutdated = () => sources.health.at !== null && (sources.health.error !== null || sources.health.stale);

function tiles() {
  const { health, equal, cluster } = sources;
  const now = health.data;
  const [kind, word] = isOutdated() ? ['none', 'Unknown'] : STATES[now?.status] ?? ['none', '–'];
  const brief = !now ? 'not known yet' : isOutdated() ? `was ${now.status}` : now.request_failures ? 'requests fail' : 'enough hosts';
  const lag = equal.data?.lag_ms;
  const behind = equal.data?.partitions_behind ?? 0;
  const staged = cluster.data?.staged ?? 0;
  return h('dl', {},
    tile('Status', state(kind, word), [brief, staged > 0 && [', ', h('a', { href: '#membership' }, `${plural(staged, 'change')} staged`)]], kind),
    reachable(now),
    tile('Partitions complete', now ? of(now.partitions_all_ok, now.partitions) : '–', now ? `${number(now.partitions_quorum_ok)} with a quorum` : null, now && now.partitions_quorum_ok < now.partitions ? 'bad' : ''),
    tile('Pending transfers', number(now?.pending_moves), now?.pending_moves ? h('a', { href: '#movement' }, 'view transfers') : now && 'nothing to copy'),
    tile('Pending hints', number(now?.hints), now && (now.hints ? 'waiting for a host' : 'nothing to deliver')),
    tile('Replicas in sync', lag === undefined || lag === null ? '–' : [duration(lag), h('span.of', {}, ' ago')],
      behind ? h('a', { href: '#movement' }, `${plural(behind, 'partition')} out of sync`) : syncWords(equal),
      behind ? 'warn' : ''));
}

// Unreachable nodes first, then slow ones.
function reachable(now) {
  const label = 'Nodes reachable';
  if (!now) return tile(label, '–');
  const value = of(now.nodes_reachable, now.nodes);
  const slow = (sources.peers.data?.nodes ?? []).filter((node) => node.slow);
  const missing = away(nodes().byId);
  if (now.nodes_reachable < now.nodes) return tile(label, value, missing.length > 0 ? `without ${namesOf(missing)}` : `${number(now.nodes - now.nodes_reachable)} unreachable`, 'warn');
  if (slow.length > 0) return tile(label, value, h('a', { href: '#overview' }, slow.length === 1 ? `${slow[0].name} was slow` : `${number(slow.length)} were slow`), 'warn');
  return tile(label, value, 'all of them');
}

function syncWords({ data, at }) {
  if (!data) return lacksAdmin() ? 'needs the scope admin' : null;
  if (data.lag_ms !== undefined && data.lag_ms !== null) return `checked ${duration(clusterNow() - at)} ago`;
  return data.silent ? `${plural(data.silent, 'worker')} not responding` : 'no full round yet';
}

const trouble = () => Object.values(sources).filter((source) => source.error && source.needed && !(source.name === 'plan' && gone(source.error)));

// Polling errors, one line per cause; the last data stays visible.
function alarms(failing) {
  if (failing.length === 0) return [];
  const lines = [...Map.groupBy(failing, (source) => source.error.message)].map(([reason, list]) => {
    const seen = Math.max(...list.map((source) => source.at ?? 0));
    // If even the simplest request fails, it is no use to name the others.
    const words = list.includes(sources.access)
      ? h('strong', {}, reason.replace(/^./, (first) => first.toUpperCase()))
      : [h('strong', {}, list.map((source) => NAMES[source.name]).join(', ')), ': ', reason];
    return h('li', { 'data-key': reason }, words, '. ', seen > 0 ? ['Last updated ', ago(seen), '. '] : 'No data yet. ', 'Retrying.');
  });
  return h('div.note', { class: failing.every((source) => source.error.status === 429) ? 'warn' : 'bad', 'data-key': 'asking' }, h('ul', {}, lines));
}

// An unfinalized upgrade is no trouble, but it has a next step.
const upgradeNote = () => Boolean(sources.health.data?.upgrade_unfinalized) && h('div.note', { 'data-key': 'upgrade' },
  h('p', {}, h('b', {}, 'The upgrade is not finalized'), ', so hosts can still go back by one release. Once all hosts run the new release, run', h('code', {}, 'atoll upgrade finalize')));

function freshness(failing) {
  if (document.hidden) return state('none', 'paused');
  const { health } = sources;
  if (health.at === null) return failing.length > 0 ? state('bad', 'no response') : state('wait', 'asking');
  if (isSlowed() && failing.length === 0) return state('wait', 'slowed by a rate limit');
  if (isOutdated()) return state('bad', `stale: ${duration(clusterNow() - health.at)} old`);
  const late = failing[0] ?? Object.values(sources).find((source) => source.stale);
  return late ? state('warn', `live, but ${NAMES[late.name]}`) : state('ok', 'live');
}

// For screen readers: announce status changes, but not changing ages.
function speak(failing) {
  const words = failing.length > 0
    ? `Could not load: ${failing.map((source) => NAMES[source.name]).join(', ')}`
    : `The cluster is ${sources.health.data?.status ?? 'not known yet'}`;
  put(document.getElementById('spoken'), words);
}

// A missing key is no fault of the cluster, so the page shows nothing else.
function showLogin() {
  const words = `${login.refusal} Sign in to see this cluster.`;
  put(document.getElementById('spoken'), words);
  put(document.getElementById('freshness'), state('none', 'not signed in'));
  put(document.getElementById('alarms'), h('div.note', { 'data-key': 'login' }, h('p', {}, words), h('button', { type: 'button', 'data-act': 'key' }, 'Sign in')));
}

export function showStatus() {
  const needsKey = login.refusal !== null;
  document.getElementById('strip').hidden = needsKey;
  if (needsKey) return showLogin();
  const failing = trouble();
  speak(failing);
  put(document.getElementById('strip'), tiles());
  put(document.getElementById('alarms'), alarms(failing), failing.includes(sources.health) ? [] : [causeList(), upgradeNote()]);
  put(document.getElementById('freshness'), freshness(failing));
  const { health, cluster, ring } = sources;
  document.body.classList.toggle('stale', isOutdated());
  const id = cluster.data?.cluster ?? ring.data?.cluster;
  if (id) put(document.getElementById('cluster-name'), h('span', { title: `cluster ${id}` }, `${id.slice(0, 8)}… · ring ${(ring.data ?? cluster.data).version.split('-')[0]}`));
  const word = isOutdated() ? 'Unknown' : STATES[health.data?.status]?.[1];
  document.title = word && word !== 'Healthy' ? `${word} – Atoll` : 'Atoll';
}
