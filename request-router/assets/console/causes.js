// Current problems, one line each, with their impact.

import { awayKind, hostProblems, isForgotten, nodes, regions, ring, sources } from './cluster.js';
import { h, state } from './dom.js';
import { duration, listed, number, plural } from './format.js';

// Maximum links to other consoles shown on a removed host.
const LINKS_MAX = 4;

// Clock skew above this is reported. The alert has the same threshold.
const CLOCKS_APART_MS = 5000;

export const namesOf = (list) => listed(list.map((node) => node.name));

// Members that this router does not reach.
export const away = (byId) => [...byId.values()].filter((node) => node.reachable === false && node.status !== 'removed');

const verb = (list, one, several) => (list.length === 1 ? one : several);

function awayWords(list) {
  const ids = new Set(list.map((node) => node.node));
  const now = ring();
  const lacking = now ? now.partitions.filter((entries) => entries.some(({ node }) => ids.has(node))).length : 0;
  const reports = (sources.hints.data?.nodes ?? []).flatMap((report) => report.report?.targets ?? []);
  const waiting = reports.filter((target) => ids.has(target.node)).reduce((sum, target) => sum + target.hints, 0);
  return [
    h('b', {}, namesOf(list)), ` ${verb(list, 'does', 'do')} not respond`,
    lacking > 0 && `: ${plural(lacking, 'partition')} ${lacking === 1 ? 'lacks' : 'lack'} a replica`,
    waiting > 0 && `, ${plural(waiting, 'write')} ${waiting === 1 ? 'waits' : 'wait'} as hints`, '.',
  ];
}

// The console of a removed host still works, but the cluster no longer uses that host's data.
function removedWords(node, byId) {
  const others = [...byId.values()].filter((other) => other.status === 'member' && other.addresses?.router);
  const links = others.slice(0, LINKS_MAX).map((other, index) =>
    [index > 0 && ', ', h('a', { href: `${location.protocol}//${other.addresses.router}/console/` }, other.name)]);
  return [h('b', {}, node.name), ', which serves this console, was removed from the cluster. Its data is no longer used.', links.length > 0 && [' Others: ', links, '.']];
}

// The router's sentence, with the host in bold and its commands as code.
function problemWords({ name, detail }) {
  const [first, ...rest] = `${detail}.`.split('`');
  const start = first.replace(/^(the|a) /, (word) => word.replace(/^./, (letter) => letter.toUpperCase()));
  const at = start.indexOf(name);
  const named = at < 0 ? [start] : [start.slice(0, at), h('b', {}, name), start.slice(at + name.length)];
  return [...named, ...rest.map((text, index) => (index % 2 === 0 ? h('code', {}, text) : text))];
}

// What is wrong with another region, or null. The overview has the reason.
function regionWords(status) {
  const { region, reachable, refusing, waiting } = status;
  const name = h('b', {}, region);
  const wait = waiting > 0 && `: ${plural(waiting, 'key queued', 'keys queued')}`;
  if (isForgotten(status)) return [name, ' is forgotten, but is still in the worker settings.'];
  if (status.recovering) return ['Hosts with old data do not serve a replicated bucket until they have synced it with ', name, '.'];
  if (!reachable) return ['The link to ', name, ' is down', wait, '.'];
  if (refusing) return [name, ' refuses some records', wait, '.'];
  const prefix = `region ${region}: `;
  const warnings = (sources.health.data?.region_warnings ?? []).filter((text) => text.startsWith(prefix));
  return warnings.length > 0 ? [name, `: ${warnings.map((text) => text.slice(prefix.length)).join('. ')}.`] : null;
}

// `{key, kind, words}`, the worst first.
export function causes() {
  const { byId } = nodes();
  const all = [...byId.values()];
  const found = [];
  const add = (key, kind, words) => found.push({ key, kind, words });
  const removed = all.find((node) => node.status === 'removed');
  if (removed) add('removed', 'warn', removedWords(removed, byId));
  const missing = away(byId);
  if (missing.length > 0) add('away', awayKind(), awayWords(missing));
  const present = all.filter((node) => node.reachable);
  for (const problem of hostProblems()) {
    if (problem.problem !== 'down' && problem.node !== removed?.node) add(`${problem.problem}-${problem.node}`, 'warn', problemWords(problem));
  }
  const slow = present.filter((node) => node.sight?.slow);
  if (slow.length > 0) add('slow', 'warn', [h('b', {}, namesOf(slow)), ` ${verb(slow, 'is', 'are')} slow for ${verb(slow, 'its', 'their')} peers.`]);
  const outdated = sources.health.data?.outdated ?? [];
  if (outdated.length > 0) add('outdated', 'warn', [h('b', {}, listed(outdated)), ` ${verb(outdated, 'runs', 'run')} a release that cannot read counters, sets and maps.`]);
  const apart = sources.health.data?.clocks_apart_ms ?? 0;
  if (apart > CLOCKS_APART_MS) add('clocks', 'warn', [`Clocks differ by ${duration(apart)}: `, h('code', {}, 'atoll health'), ' names the host.']);
  for (const status of regions()) {
    const words = regionWords(status);
    if (words) add(`region-${status.region}`, 'warn', words);
  }
  const lost = sources.health.data ? sources.health.data.partitions - sources.health.data.partitions_quorum_ok : 0;
  if (lost > 0) add('quorum', 'bad', [h('b', {}, plural(lost, 'partition')), ` ${lost === 1 ? 'has' : 'have'} no quorum: reads from ${lost === 1 ? 'it' : 'them'} fail, and writes go to fallbacks.`]);
  return found.sort((a, b) => Number(b.kind === 'bad') - Number(a.kind === 'bad'));
}

export const causeList = () => {
  const found = causes();
  const kind = found.some((cause) => cause.kind === 'bad') ? 'bad' : 'warn';
  return found.length > 0 && h('div.note.causes', { class: kind, 'data-key': 'causes' },
    h('ul', { 'aria-label': `${number(found.length)} problems` }, found.map((cause) => h('li', { 'data-key': cause.key }, state(cause.kind, ''), cause.words))));
};
