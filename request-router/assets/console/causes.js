// Current problems, one line each. The router says what is wrong with a host, and what requests get.

import { hostProblems, isForgotten, lacksAdmin, nodes, regions, sources } from './cluster.js';
import { h, state } from './dom.js';
import { duration, listed, number, plural } from './format.js';

// Maximum links to other consoles shown on a removed host.
const LINKS_MAX = 4;

// Problems of hosts that are listed. The others are counted.
const HOST_PROBLEMS_MAX = 6;

// Clock skew above this is reported. The alert has the same threshold.
const CLOCKS_APART_MS = 5000;

export const namesOf = (list) => listed(list.map((node) => node.name));

// Members that this router does not reach.
export const away = (byId) => [...byId.values()].filter((node) => node.reachable === false);

const verb = (list, one, several) => (list.length === 1 ? one : several);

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
  const start = first.replace(/^(the|a|in) /, (word) => word.replace(/^./, (letter) => letter.toUpperCase()));
  const at = name ? start.indexOf(name) : -1;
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
function causes() {
  const { byId } = nodes();
  const all = [...byId.values()];
  const found = [];
  const add = (key, kind, words) => found.push({ key, kind, words });
  // The router tells a key only of its own buckets.
  const scoped = (detail) => (lacksAdmin() ? detail.replace(/^in all (other )?buckets/, '$& of this API key') : detail);
  for (const detail of sources.health.data?.request_failures ?? []) add(detail, detail.endsWith(': reads and writes succeed') ? 'ok' : 'bad', problemWords({ detail: scoped(detail) }));
  const removed = all.find((node) => node.status === 'removed');
  if (removed) add('removed', 'warn', removedWords(removed, byId));
  const problems = hostProblems().filter(({ node }) => node !== removed?.node);
  for (const problem of problems.slice(0, HOST_PROBLEMS_MAX)) add(`${problem.problem}-${problem.node}`, 'warn', problemWords(problem));
  if (problems.length > HOST_PROBLEMS_MAX) add('more', 'warn', [h('code', {}, 'atoll health'), ` lists all ${number(problems.length)} problems of hosts.`]);
  const slow = all.filter((node) => node.reachable && node.sight?.slow);
  if (slow.length > 0) add('slow', 'warn', [h('b', {}, namesOf(slow)), ` ${verb(slow, 'was', 'were')} slow for ${verb(slow, 'its', 'their')} peers in the last ${sources.peers.data.window_s} s.`]);
  const apart = sources.health.data?.clocks_apart_ms ?? 0;
  if (apart > CLOCKS_APART_MS) add('clocks', 'warn', [`Clocks differ by ${duration(apart)}: `, h('code', {}, 'atoll health'), ' names the host.']);
  for (const status of regions()) {
    const words = regionWords(status);
    if (words) add(`region-${status.region}`, 'warn', words);
  }
  return found;
}

export const causeList = () => {
  const found = causes();
  const kind = found.some((cause) => cause.kind === 'bad') ? 'bad' : 'warn';
  return found.length > 0 && h('div.note.causes', { class: kind, 'data-key': 'causes' },
    h('ul', { 'aria-label': `${number(found.length)} problems` }, found.map((cause) => h('li', { 'data-key': cause.key }, state(cause.kind, ''), cause.words))));
};
