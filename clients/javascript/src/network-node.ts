// The client's own connections, in Node.js, Bun and Deno. Only built-in modules are used, so any bundler can include them.

import { promisify } from 'node:util';
import { brotliDecompress, unzip } from 'node:zlib';
import { dispatcherOf } from './dispatcher.js';
import { HttpPool } from './http-pool.js';
import { type Answer, type Network, type Send, sendWithFetch } from './network.js';
import { IS_NODE } from './runtime.js';

/** Clients with the same CAs share their connections. */
const pools = new Map<string | undefined, HttpPool>();

export function ownNetwork(ca: string | undefined): Network {
  // A program without types may pass the bytes of the file.
  const text = ca === undefined ? undefined : String(ca);
  const pool = pools.get(text) ?? new HttpPool(text);
  pools.set(text, pool);
  return {
    send: routed(pool.send),
    byAddress: async (origin) => (await pool.byAddress(origin)).map(routed),
    closeIdle: (origin, sentAt) => pool.closeIdle(origin, sentAt),
  };
}

/** `fetch` costs several times as much as the request, so it is used only if the application has replaced it. */
function routed(send: Send): Send {
  const direct: Send = (url, request) => send(url, request).then(decompressed);
  // No other `fetch` takes a dispatcher.
  if (!IS_NODE) return direct;
  const dispatcher = dispatcherOf(send);
  return (url, request) => (isBuiltIn(fetch) ? direct(url, request) : sendWithFetch(url, request, { dispatcher }));
}

let builtInFetch: unknown;

/** A stub may be older than this module, so only its source tells. In doubt, it counts as a stub. */
function isBuiltIn(candidate: typeof fetch): boolean {
  if (candidate === builtInFetch) return true;
  const source = Function.prototype.toString.call(candidate);
  if (!/require\('internal\/deps\/undici\/undici'\)|return lazyUndici\(\)\.fetch\(/.test(source)) return false;
  builtInFetch = candidate;
  return true;
}

/** The client asks for no compression, but a proxy may apply it anyway. */
function decompressed(answer: Answer): Answer | Promise<Answer> {
  const coding = answer.headers.get('content-encoding')?.toLowerCase() ?? 'identity';
  if (coding === 'identity' || answer.body.length === 0) return answer;
  const decode = promisify(coding === 'br' ? brotliDecompress : unzip);
  return decode(answer.body).then((body) => ({ ...answer, body: new Uint8Array(body) }));
}
