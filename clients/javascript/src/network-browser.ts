// Bundlers take this file in place of network-node.ts.

export function ownNetwork(): never {
  throw new Error('this runtime uses the CAs and the proxy of its system');
}
