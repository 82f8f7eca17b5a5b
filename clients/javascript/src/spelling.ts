// Refuses misspelled options, and conditions that a call does not have. Ignoring `ttl` would store a session that never
// expires, and ignoring `ifMatch` would overwrite a newer value.
// Other unknown properties pass, because programs share one object between calls or with other libraries.

import type { BatchOperation, BatchOptions } from './batch.js';
import { isRead } from './conditions.js';
import { invalid } from './error.js';
import type {
  ChangeOptions,
  DeleteOptions,
  FeedOptions,
  GetOptions,
  ListOptions,
  PutOptions,
  TouchOptions,
  UpdateOptions,
  WatchOptions,
} from './options.js';
import type { ClientOptions } from './transport.js';

/** Throws `invalid_argument` if a property is another spelling of an option that is not given, or would be dropped. */
type Check = (options: object) => void;

/** What all spellings of a name share. Case, separators and the unit of a TTL do not count. */
function stem(name: string): string {
  return name
    .toLowerCase()
    .replace(/[_-]/g, '')
    .replace(/^ttl(in)?(s|ms|(milli)?sec(ond)?s?|millis|min(ute)?s?|hours?|days?)?$/, 'ttl')
    .replace(/^(only)?if(absent|missing|notexists?|notmatch)$/, 'ifnonematch')
    .replace(/^(only)?if(present|exists?|matches|etag)$/, 'ifmatch')
    .replace(/^(causal|xatoll)context$/, 'context');
}

const CONDITIONS = new Set(['ifmatch', 'ifnonematch', 'ifmodifiedsince', 'ifunmodifiedsince']);

function isCondition(name: string): boolean {
  return CONDITIONS.has(stem(name));
}

function isConditionOrContext(name: string, value: unknown): boolean {
  // Other libraries also have an option `context`, which is an object of their own.
  if (stem(name) === 'context') return typeof value === 'string' || isRead(value);
  return isCondition(name);
}

function checkOf<Options>(...names: (keyof Options & string)[]): Check {
  return checkWith(names, isConditionOrContext);
}

/** A read ignores a context, so that it can share its options with a write. */
function checkOfRead<Options>(...names: (keyof Options & string)[]): Check {
  return checkWith(names, isCondition);
}

function checkWith(names: string[], isRefused: (name: string, value: unknown) => boolean): Check {
  const byStem = new Map(names.map((name) => [stem(name), name]));
  return (options) => {
    if (options && typeof options === 'string') throw invalid(`expected an object with options: ${names.join(', ')}`);
    const values = options as Record<string, unknown>;
    // A loop over the properties does not find the getters of a class.
    const givenNames = ['context', 'ifMatch', 'ifNoneMatch'];
    for (const given in values) givenNames.push(given);
    for (const given of givenNames) {
      if ((values?.[given] ?? false) === false) continue;
      const meant = byStem.get(stem(given));
      if (meant === undefined && isRefused(given, values[given])) {
        throw invalid(`${given} is not an option here, and would have no effect; the options are ${names.join(', ')}`);
      }
      if (meant === undefined || values[meant] !== undefined) continue;
      throw invalid(
        `${given} is not an option; use ${meant === 'ifNoneMatch' ? "ifNoneMatch, with '*' or an etag" : meant}`,
      );
    }
  };
}

const CALL = ['timeoutMs', 'signal'] as const;
const READ = [...CALL, 'r', 'pr', 'notfoundOk'] as const;
const CONDITION = ['ifMatch', 'ifNoneMatch'] as const;
const WRITE = [...CALL, ...CONDITION, 'w', 'pw', 'durability', 'idempotencyKey', 'context'] as const;
const VALUE = ['contentType', 'meta', 'ttlSeconds'] as const;
const LINE = ['context', 'idempotencyKey'] as const;

/** Each call checks only its own options: `ttl` does no harm to a get. */
export const checkSpelling = {
  client: checkOf<ClientOptions>(
    'endpoints',
    'fallbackEndpoints',
    'apiKey',
    'ca',
    'bypassProxy',
    'timeoutMs',
    'onWarning',
  ),
  get: checkOfRead<GetOptions>(...READ),
  put: checkOf<PutOptions>(...WRITE, ...VALUE, 'expiresAt'),
  delete: checkOf<DeleteOptions>(...WRITE),
  change: checkOf<ChangeOptions>(...WRITE, 'ttlSeconds', 'convert'),
  touch: checkOf<TouchOptions & DeleteOptions>(...WRITE, 'ttlSeconds'),
  update: checkOf<UpdateOptions & DeleteOptions>(...READ, ...VALUE, ...CONDITION, 'w', 'pw', 'durability'),
  list: checkOfRead<ListOptions>(...CALL, 'prefix', 'start', 'end', 'reverse', 'pageSize', 'r'),
  feed: checkOfRead<FeedOptions>(...CALL, 'cursor', 'shard', 'pageSize'),
  watch: checkOf<WatchOptions>(...READ, 'context'),
  batch: checkOf<BatchOptions>(...CALL, 'r', 'w', 'durability', 'idempotencyKey'),
};

/** The same for the operations of a batch. */
export const checkLineSpelling: Partial<Record<BatchOperation['op'], Check>> = {
  get: checkOfRead<BatchOperation>('bucket', 'key'),
  put: checkOf<PutOptions>(...LINE, ...VALUE, 'expiresAt'),
  delete: checkOf<DeleteOptions>(...LINE),
  change: checkOf<ChangeOptions>(...LINE, 'ttlSeconds'),
  touch: checkOf<ChangeOptions>(...LINE, 'ttlSeconds'),
};
