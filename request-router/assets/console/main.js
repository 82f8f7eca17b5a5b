// Puts the page together: which part is in view, and drawing it when something has changed.

import { key, refusals } from './api.js';
import { lacksAdmin, login, onlyReplicates, restart, show, sources } from './cluster.js';
import { askForKey, isOpen } from './dialog.js';
import { h, put } from './dom.js';
import * as keys from './keys.js';
import * as membership from './membership.js';
import * as movement from './movement.js';
import * as overview from './overview.js';
import { changes } from './poll.js';
import { remember } from './requests.js';
import { showStatus } from './status.js';
import * as traffic from './traffic.js';

const PAGES = {
  overview: { title: 'Overview', part: overview },
  traffic: { title: 'Traffic', part: traffic, forAdmin: true },
  movement: { title: 'Movement', part: movement, forAdmin: true },
  keys: { title: 'Keys', part: keys },
  membership: { title: 'Membership', part: membership, forAdmin: true },
};

const content = document.getElementById('content');
let current = null;

// `#page/word/word`
function place() {
  const [page, ...words] = location.hash.slice(1).split('/');
  const decode = (word) => {
    try {
      return decodeURIComponent(word);
    } catch {
      return word;
    }
  };
  return page in PAGES ? [page, words.map(decode)] : ['overview', []];
}

function open() {
  const [page, words] = place();
  if (current === page && PAGES[page].part.go) {
    PAGES[page].part.go();
    return;
  }
  const moved = current !== null && current !== page;
  current = page;
  content.replaceChildren(h('h2.visually-hidden', {}, PAGES[page].title));
  PAGES[page].part.build(content, words);
  show(page);
  showPages();
  // At once: the next key press must find the controls of the page.
  PAGES[page].part.render();
  draw();
  if (moved) content.focus({ preventScroll: true });
}

// Links to the pages that the API key may see. Another page can still be opened by its address.
function showPages() {
  const isOffered = ([name, { forAdmin }]) => !(forAdmin && lacksAdmin()) && !(name === 'keys' && onlyReplicates());
  put(document.getElementById('pages'), Object.entries(PAGES).filter(isOffered).map(([name, { title }]) =>
    h('li', { 'data-key': name }, h('a', { href: `#${name}`, 'aria-current': name === current ? 'page' : null }, title))));
  const isDenied = Boolean(PAGES[current].forAdmin) && lacksAdmin();
  document.getElementById('denied').hidden = !isDenied;
  content.hidden = isDenied || login.refusal !== null;
}

let planned = false;

// At most once per frame, whatever comes in.
function draw() {
  if (planned) return;
  planned = true;
  requestAnimationFrame(() => {
    planned = false;
    showStatus();
    showPages();
    PAGES[current].part.render();
  });
}

changes.addEventListener('change', ({ detail }) => {
  remember(detail);
  // These decide which other sources are wanted.
  if (detail === 'access' || detail === 'cluster') show();
  if (detail === 'ring') sources.regions.hurry();
  draw();
});

// Keep relative times current.
setInterval(() => {
  if (!document.hidden) draw();
}, 1000);

async function typeKey() {
  if (isOpen() || !(await askForKey(login.refusal))) return;
  restart();
  keys.again();
}

// The router does not say why it refuses a key. One that has worked is not mistyped.
refusals.addEventListener('refused', () => {
  if (login.refusal !== null) return;
  const ofKey = sources.access.data ? 'This API key has been revoked, or has expired.' : 'This API key is wrong, expired or revoked.';
  restart(key.get() ? ofKey : 'This cluster requires an API key.');
  draw();
  typeKey();
});

document.addEventListener('click', (event) => {
  const action = event.target.closest?.('[data-act]')?.dataset.act;
  if (action === 'key') typeKey();
  if (action === 'skip') {
    event.preventDefault();
    content.focus();
  }
});

addEventListener('hashchange', open);
open();
