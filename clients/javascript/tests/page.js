// The README of the installed package.

import { readFile } from 'node:fs/promises';

export const readme = await readFile(new URL('../README.md', import.meta.resolve('atoll-client')), 'utf8');
export const blocks = [...readme.matchAll(/^```js\n(.*?)^```/gms)].map((match) => match[1]);

/** The examples are two programs: one for a cluster with TLS, and one with all the others. */
export function programOf({ secure }) {
  return blocks.filter((block) => block.includes('https://') === secure).join('');
}
