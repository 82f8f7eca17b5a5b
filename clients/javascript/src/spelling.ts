// Refuses misspelled options, and options that a call does not have. Ignoring `ttl` would store a session that never
// expires, and ignoring `ifMatch` would overwrite a newer value.
// Other unknown properties pass, because programs share one object with other libraries.

import type { BatchOperation, BatchOptions } from './batch.js';
import { isRead } from './conditions.js';
import { invalid } from './error.js';
import { STEMS_MAX } from './limits.js';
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

/** A batch asks for the same few names in each line. */
const stems = new Map<string, string>();

/** What all spellings of a name share. Case, separators and the unit of a TTL do not count. */
function stem(name: string): string {
  const known = stems.get(name);
  if (known !== undefined) return known;
  const found = computeStem(name);
  if (stems.size < STEMS_MAX) stems.set(name, found);
  return found;
}

function computeStem(name: string): string {
  return name
    .toLowerCase()
    .replace(/[_-]/g, '')
    .replace(/^ttl(in)?(s|ms|(milli)?sec(ond)?s?|millis|min(ute)?s?|hours?|days?)?$/, 'ttl')
    .replace(/^(only)?if(absent|missing|notexists?|notmatch)$/, 'ifnonematch')
    .replace(/^(only)?if(present|exists?|matches|etag)$/, 'ifmatch')
    .replace(/^(causal|xatoll)context$/, 'context');
}

/** The stems of the options of all calls, and of the conditions of HTTP. `checkOf` adds to them. */
const KNOWN = new Set(['ifmodifiedsince', 'ifunmodifiedsince']);
/** The options that come from a read. */
const FROM_READ = ['context', 'ifMatch', 'ifNoneMatch'];

function isKnown(name: string, value: unknown): boolean {
  // Other libraries also have an option `context`, which is an object of their own.
  if (stem(name) === 'context') return typeof value === 'string' || isRead(value);
  return KNOWN.has(stem(name));
}

function checkOf<Options>(...names: (keyof Options & string)[]): Check {
  for (const name of names) KNOWN.add(stem(name));
  const byStem = new Map<string, string>(names.map((name) => [stem(name), name]));
  return (options) => {
    if (options && typeof options === 'string') throw invalid(`expected an object with options: ${names.join(', ')}`);
    const values = options as Record<string, unknown>;
    // A loop over the properties does not find the getters of a class.
    const givenNames = [...FROM_READ];
    for (const given in values) givenNames.push(given);
    for (const given of givenNames) {
      if (values?.[given] === null && FROM_READ.includes(given) && byStem.has(stem(given))) {
        throw invalid(`${given} is null; pass the value from a read, or leave the option out`);
      }
      if ((values?.[given] ?? false) === false) continue;
      const meant = byStem.get(stem(given));
      if (meant === undefined && isKnown(given, values[given])) {
        const options = names.join(', ') || 'none';
        throw invalid(`${given} is not an option here, and would have no effect; the options are ${options}`);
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
  get: checkOf<GetOptions>(...READ),
  put: checkOf<PutOptions>(...WRITE, ...VALUE, 'expiresAt'),
  delete: checkOf<DeleteOptions>(...WRITE),
  change: checkOf<ChangeOptions>(...WRITE, 'ttlSeconds', 'convert'),
  touch: checkOf<TouchOptions & DeleteOptions>(...WRITE, 'ttlSeconds', 'expiresAt'),
  update: checkOf<UpdateOptions & DeleteOptions>(...READ, ...VALUE, ...CONDITION, 'w', 'pw', 'durability'),
  list: checkOf<ListOptions>(...CALL, 'prefix', 'start', 'end', 'reverse', 'pageSize', 'r'),
  feed: checkOf<FeedOptions>(...CALL, 'cursor', 'shard', 'pageSize'),
  watch: checkOf<WatchOptions>(...READ, 'context'),
  batch: checkOf<BatchOptions>(...CALL, 'r', 'w', 'durability', 'idempotencyKey'),
};

/** The same for the operations of a batch. */
export const checkLineSpelling: Partial<Record<BatchOperation['op'], Check>> = {
  get: checkOf(),
  put: checkOf<PutOptions>(...LINE, ...VALUE, 'expiresAt'),
  delete: checkOf<DeleteOptions>(...LINE),
  change: checkOf<ChangeOptions>(...LINE, 'ttlSeconds'),
  touch: checkOf<TouchOptions & DeleteOptions>(...LINE, 'ttlSeconds', 'expiresAt'),
};
