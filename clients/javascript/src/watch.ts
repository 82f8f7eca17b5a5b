// There is no log of events. Each poll sends the context of the last state, and the cluster responds as soon as it has
// anything that this context does not cover. So nothing is missed while a connection is lost.

import { tokenOf } from './conditions.js';
import { AtollError } from './error.js';
import { WATCH_POLL_MS, WATCH_POLL_WITH_FALLBACK_MS } from './limits.js';
import type { WatchOptions } from './options.js';
import { backoffMs, pause } from './pause.js';
import { contextOf, type ReadResult, readResult } from './results.js';
import { onAbort } from './signals.js';
import { checkSpelling } from './spelling.js';
import { traced } from './tracing.js';
import type { ApiRequest, Transport } from './transport.js';

export function watchStates(
  transport: Transport,
  bucket: string,
  request: () => ApiRequest,
  options: WatchOptions,
): AsyncGenerator<ReadResult, void> {
  const stop = new AbortController();
  const returned = Symbol();

  async function* generate() {
    checkSpelling.watch(options);
    const get = request();
    let context = tokenOf(options.context);
    for (let isFirst = options.context === undefined; ; isFirst = false) {
      let state: ReadResult;
      // No listener stays across a `yield`, where the application may abandon the iterator.
      const stopListening = onAbort(options.signal, () => stop.abort(options.signal?.reason));
      try {
        state = isFirst
          ? await firstState(transport, bucket, get, { ...options, signal: stop.signal })
          : await nextState(transport, bucket, get, context, stop.signal);
      } catch (error) {
        if (error === returned) return;
        throw error;
      } finally {
        stopListening();
      }
      context = tokenOf(state);
      yield state;
    }
  }

  // A generator queues `return` behind a pending `next`, which would poll until the key changes.
  const states = generate();
  const finish = states.return.bind(states);
  states.return = (value) => {
    stop.abort(returned);
    return finish(value);
  };
  return states;
}

function firstState(transport: Transport, bucket: string, get: ApiRequest, options: WatchOptions): Promise<ReadResult> {
  return traced({ name: 'watch', bucket }, async (span) => readResult(await transport.send(get, options, span)));
}

async function nextState(
  transport: Transport,
  bucket: string,
  get: ApiRequest,
  seen: string | undefined,
  signal: AbortSignal,
): Promise<ReadResult> {
  const poll: ApiRequest = { ...get, query: { ...get.query, watch: true }, kind: 'watch' };
  const pollMs = transport.regions.hasFallback ? WATCH_POLL_WITH_FALLBACK_MS : WATCH_POLL_MS;
  let context = seen;
  let failures = 0;
  for (;;) {
    try {
      const headers = { 'x-atoll-context': context };
      // Otherwise watches that have moved to a router together would stay in step.
      const timeoutMs = Math.ceil(pollMs * (1 - Math.random() / 2));
      const state = await traced({ name: 'watch', bucket }, async (span) => {
        const answer = await transport.send({ ...poll, headers }, { timeoutMs, signal }, span);
        if (answer.status !== 304) return readResult(answer);
        context = contextOf(answer) ?? context;
        return undefined;
      });
      if (state) return state;
      failures = 0;
    } catch (error) {
      if (!(error instanceof AtollError && error.retryable)) throw error;
      transport.warnings.report('watch', bucket, error);
      await pause(backoffMs(++failures, error.retryAfterMs), signal);
    }
  }
}
