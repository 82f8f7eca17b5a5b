// Bundlers take this file in place of ca-node.ts.

import { invalid } from './error.js';

export function fetchTrusting(): never {
  throw invalid('the option ca needs Node.js; a browser trusts the CAs of its system');
}

/** A browser chooses the address itself. */
export async function fetchesByAddress(): Promise<never[]> {
  return [];
}
