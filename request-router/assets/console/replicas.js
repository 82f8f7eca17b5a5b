// The placement of a key, and its versions on each replica.

import { hasZones, nameOf, nodes } from './cluster.js';
import { h, state, swatch, table } from './dom.js';
import { number, plural } from './format.js';

const RESULTS = { record: ['ok', 'found'], absent: ['none', 'not found'] };

// The read is the newest evidence. A router notices a dead host only when it sends it requests.
function isReachable(entry, replica, byId) {
  if (replica && !['not_asked', 'waiting'].includes(replica.result)) return !['unreachable', 'timeout'].includes(replica.result);
  return byId.get(entry.node)?.reachable ?? entry.reachable;
}

// `found` is the explained read, or null. `mayExplain`: the API key allows one.
export function placement(place, found, mayExplain) {
  const { byId } = nodes();
  const replicas = new Map((found?.replicas ?? []).map((replica) => [replica.node, replica]));
  // A fallback has only the writes since the outage, and is never repaired.
  const answered = [...replicas.values()].filter((replica) => replica.result in RESULTS && !replica.fallback_for);
  const digests = new Set(answered.map((replica) => replica.digest ?? 'nothing'));
  const dots = [...new Set([...replicas.values()].flatMap((replica) => replica.siblings ?? []))].sort();
  // Fallbacks that took no part are counted, not listed.
  const listed = place.list.filter((entry, index) => entry.role !== 'fallback' || replicas.has(entry.node) || index < place.n + 2);
  const rows = listed.map((entry) => {
    const replica = replicas.get(entry.node);
    const role = entry.role === 'former_holder' ? 'former holder' : entry.role;
    return {
      key: entry.node,
      cells: [
        number(place.list.indexOf(entry) + 1),
        h('span.name', {}, swatch(byId.get(entry.node)?.color ?? 'var(--quiet)', entry.role === 'fallback'), h('b', {}, entry.name ?? entry.node)),
        entry.zone ?? '–',
        replica?.fallback_for ? `fallback for ${nameOf(replica.fallback_for, byId)}` : role,
        isReachable(entry, replica, byId) ? state('ok', 'reachable') : state('warn', 'unreachable'),
        entry.holder ? 'complete' : h('span.quiet', {}, entry.role === 'primary' ? 'pending' : 'no'),
        replica ? state(...(RESULTS[replica.result] ?? ['warn', replica.result])) : h('span.quiet', {}, 'not queried'),
        h('span.dots', {}, (replica?.siblings ?? []).map((dot) => h('code.dot', { title: `written as ${dot}`, style: { '--hue': 155 + ((45 + 67 * dots.indexOf(dot)) % 160) } }, letter(dots.indexOf(dot))))),
        replica?.digest ? h('code', { title: replica.digest }, replica.digest.slice(0, 8)) : '–',
      ],
    };
  });
  return h('section.card', { 'aria-labelledby': 'place-title' },
    h('div.card-head', {}, h('h2', { id: 'place-title' }, 'Replicas'), h('p.quiet.small', {}, `Partition ${place.partition}, n = ${place.n}, ring ${place.ring_version.split('-')[0]}, position `, h('code', {}, place.position))),
    answered.length > 1 && h('p', {}, digests.size > 1
      ? state('warn', 'Replicas differ; this read repairs the stale ones.')
      : state('ok', answered.length < replicas.size ? 'All replicas that responded are in sync.' : 'All replicas are in sync.')),
    table({
      caption: 'Preference list and replicas',
      columns: [{ head: '#', label: 'Position', num: true }, { head: 'Node' }, { head: 'Zone', shown: hasZones }, { head: 'Role' }, { head: 'Reachable' }, { head: 'Partition' }, { head: 'Replica' }, { head: 'Versions' }, { head: 'Digest' }],
      rows,
    }),
    !mayExplain && h('p.quiet.small', {}, "Querying the replicas needs an API key with the scope 'admin'."),
    listed.length < place.list.length && h('p.quiet.small', {}, `and ${plural(place.list.length - listed.length, 'further fallback')}.`),
    found && h('p.quiet.small', {}, `Coordinated by ${nameOf(found.routing.coordinator, byId)} (${found.routing.reason.replaceAll('_', ' ')}); ${plural(found.evidence.acks, 'reply', 'replies')}, ${number(found.evidence.asked)} needed; ${number(found.evidence.primaries)} of ${plural(found.evidence.n, 'primary', 'primaries')}.`));
}

const letter = (index) => (index < 26 ? String.fromCharCode(65 + index) : number(index + 1));
