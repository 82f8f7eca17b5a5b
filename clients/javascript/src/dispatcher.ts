// Lets the `fetch` of Node.js send on the client's own connections. A stub of `fetch` ignores the dispatcher, so the
// tests of an application that have one reach no cluster.

import { buffer } from 'node:stream/consumers';
import type { Send } from './network.js';
import { Cancellation } from './signals.js';

interface DispatchOptions {
  origin: string;
  path: string;
  method: string;
  headers: Record<string, string>;
  body: AsyncIterable<Uint8Array> | null;
}

interface Controller {
  abort(reason?: unknown): void;
  pause(): void;
  resume(): void;
  /** The names and values of the response's headers, in turn. `fetch` reads these, and not the parsed ones. */
  rawHeaders: Buffer[];
}

/** What `fetch` passes. */
interface Handler {
  onRequestStart(controller: Controller): void;
  onResponseStart(controller: Controller, status: number, headers: Record<string, string>, statusText: string): void;
  onResponseData(controller: Controller, chunk: Buffer): void;
  onResponseEnd(controller: Controller, trailers: object): void;
  onResponseError(controller: Controller, error: unknown): void;
}

/** A value for the option `dispatcher` of `fetch`. */
export function dispatcherOf(send: Send): object {
  return {
    dispatch(options: DispatchOptions, handler: Handler): boolean {
      void relay(send, options, handler);
      return true;
    },
  };
}

async function relay(send: Send, options: DispatchOptions, handler: Handler): Promise<void> {
  const { origin, path, method, headers } = options;
  const cancellation = new Cancellation();
  // The response is passed on in one piece, so there is nothing to pause.
  const controller: Controller = { abort: () => cancellation.cancel(), pause() {}, resume() {}, rawHeaders: [] };
  try {
    handler.onRequestStart(controller);
    const body = options.body && new Uint8Array(await buffer(options.body));
    const response = await send(origin + path, { method, headers, body, cancellation });
    const content = Buffer.from(response.body.buffer);
    controller.rawHeaders = [...response.headers].flat().map((text) => Buffer.from(text, 'latin1'));
    handler.onResponseStart(controller, response.status, Object.fromEntries(response.headers), '');
    if (content.length > 0) handler.onResponseData(controller, content);
    handler.onResponseEnd(controller, {});
  } catch (error) {
    // `fetch` wraps the cause itself.
    handler.onResponseError(controller, Object(error).cause ?? error);
  }
}
