// There is no log of events. Each poll sends the context of the last state, and the cluster answers as soon as it has
// anything that this context does not cover. So nothing is missed while a connection is lost.

import { AtollError } from './error.js';
import { WATCH_POLL_MS, WATCH_POLL_WITH_FALLBACK_MS } from './limits.js';
import type { WatchOptions } from './options.js';
import { backoffMs, pause } from './pause.js';
import { contextOf, type ReadResult, readResult } from './results.js';
import type { ApiRequest, Transport } from './transport.js';

export async function* watchStates(transport: Transport, get: ApiRequest, options: WatchOptions) {
  let { context } = options;
  if (context === undefined) {
    const present = readResult(await transport.send(get, options));
    context = present.context;
    yield present;
  }
  for (;;) {
    const state = await nextState(transport, get, context, options.signal);
    context = state.context;
    yield state;
  }
}

async function nextState(
  transport: Transport,
  get: ApiRequest,
  seen?: string,
  signal?: AbortSignal,
): Promise<ReadResult> {
  const poll = { ...get, query: { ...get.query, watch: true }, patienceShare: Infinity };
  const timeoutMs = transport.regions.hasFallback ? WATCH_POLL_WITH_FALLBACK_MS : WATCH_POLL_MS;
  let context = seen;
  let failures = 0;
  for (;;) {
    try {
      const headers = { 'x-atoll-context': context };
      const answer = await transport.send({ ...poll, headers }, { timeoutMs, signal });
      if (answer.status !== 304) return readResult(answer);
      context = contextOf(answer) ?? context;
      failures = 0;
    } catch (error) {
      if (!(error instanceof AtollError && error.retryable)) throw error;
      await pause(backoffMs(++failures, error.retryAfterMs), signal);
    }
  }
}
