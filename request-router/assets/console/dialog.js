// The one dialog: a form to fill in, or something to confirm. The browser keeps the focus inside
// and gives it back.

import { key } from './api.js';
import { h, put } from './dom.js';

const dialog = document.getElementById('dialog');

// Shows a form; resolves to what `submit` returned, or to null. It stays open if `submit` returns null.
export function form(title, content, { action, kind = '', submit }) {
  return new Promise((resolve) => {
    let result = null;
    const onsubmit = async (event) => {
      event.preventDefault();
      const { target } = event;
      if (target.ariaBusy) return;
      target.ariaBusy = 'true';
      // An in-flight request cannot be cancelled.
      cancel.disabled = true;
      result = await submit(target);
      target.ariaBusy = null;
      cancel.disabled = false;
      if (result !== null && target.isConnected) dialog.close();
    };
    const cancel = h('button.plain', { type: 'button', onclick: () => dialog.close() }, 'Cancel');
    dialog.replaceChildren();
    put(dialog, h('form', { method: 'dialog', onsubmit },
      h('h2', { id: 'dialog-title' }, title), content,
      h('div.buttons', {}, cancel, h('button', { type: 'submit', class: `main ${kind}` }, action))));
    dialog.oncancel = () => !cancel.disabled;
    dialog.onclose = () => resolve(result);
    dialog.showModal();
  });
}

export const isOpen = () => dialog.open;

export const confirm = (title, content, action, kind) => form(title, content, { action, kind, submit: () => true });

// Asks for an API key. False if the user has cancelled.
export async function askForKey(why) {
  const field = h('input', { type: 'password', name: 'key', autocomplete: 'off', spellcheck: 'false', autofocus: true, pattern: '[ -~]*', title: 'An API key has only ASCII characters' });
  field.value = key.get() ?? '';
  const content = [
    why && h('p.note.warn', {}, why),
    h('label', {}, 'API key', field),
    h('p.quiet.small', {}, 'Sent as a bearer token with every request from this tab, and discarded when the tab is closed. Membership needs the scope ', h('code', {}, 'admin'), ', and reading values needs ', h('code', {}, 'read'), '. Leave it empty to send none.'),
  ];
  const typed = await form('API key', content, { action: 'Use this key', submit: (element) => ({ text: element.elements.key.value.trim() }) });
  if (typed === null) return false;
  key.set(typed.text);
  return true;
}
