// Bundlers take this file in place of network-node.ts.

export function networkFor(): never {
  throw new Error('a browser uses the CAs and the proxy of its system');
}
