// Puts the page together: which part is in view, and drawing it when something has changed.

import { key, keyWanted } from './api.js';
import { sources, show, start } from './cluster.js';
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
  traffic: { title: 'Traffic', part: traffic },
  movement: { title: 'Movement', part: movement },
  keys: { title: 'Keys', part: keys },
  membership: { title: 'Membership', part: membership },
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
  put(document.getElementById('pages'), Object.entries(PAGES).map(([name, { title }]) =>
    h('li', { 'data-key': name }, h('a', { href: `#${name}`, 'aria-current': name === page ? 'page' : null }, title))));
  show(page);
  draw();
  if (moved) content.focus({ preventScroll: true });
}

let planned = false;

// At most once per frame, whatever comes in.
function draw() {
  if (planned) return;
  planned = true;
  requestAnimationFrame(() => {
    planned = false;
    showStatus();
    PAGES[current].part.render();
  });
}

changes.addEventListener('change', ({ detail }) => {
  remember(detail);
  // A plan is there as soon as something is staged.
  if (detail === 'cluster' && sources.plan.wanted()) sources.plan.wake();
  if (detail === 'ring') sources.regions.hurry();
  draw();
});

// Keep relative times current.
setInterval(() => {
  if (!document.hidden) draw();
}, 1000);

async function typeKey(why) {
  if (isOpen()) return;
  if (await askForKey(why)) {
    refused = 0;
    for (const source of Object.values(sources)) source.now();
    keys.again();
  }
}

// Prompt only once; afterwards the user can use the button.
let refused = 0;
keyWanted.addEventListener('wanted', ({ detail }) => {
  refused += 1;
  const unauthorized = key.get() ? 'This API key is wrong, expired or revoked.' : 'This cluster requires an API key.';
  if (refused === 1) typeKey(detail.status === 401 ? unauthorized : `The key does not allow this: ${detail.message}`);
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
start();
