// Refuses misspelled options. Ignoring `ttl` would store a session that never expires.
// Other unknown properties pass, because programs share one object between calls or with other libraries.

import type { BatchOperation, BatchOptions } from './batch.js';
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

/** Throws `invalid_argument` if a property is another spelling of an option that is not given. */
type Check = (options: object) => void;

/** What all spellings of a name share. Case, separators and the unit of a TTL do not count. */
function stem(name: string): string {
  return name
    .toLowerCase()
    .replace(/[_-]/g, '')
    .replace(/^ttl(in)?(s|ms|(milli)?sec(ond)?s?|millis|min(ute)?s?|hours?|days?)?$/, 'ttl')
    .replace(/^ifabsent$/, 'ifnonematch');
}

function checkOf<Options>(...names: (keyof Options & string)[]): Check {
  const byStem = new Map(names.map((name) => [stem(name), name]));
  return (options) => {
    if (options && typeof options === 'string') throw invalid(`expected an object with options: ${names.join(', ')}`);
    const values = options as Record<string, unknown>;
    for (const given in values) {
      const meant = byStem.get(stem(given));
      if (meant === undefined || values[meant] !== undefined || (values[given] ?? false) === false) continue;
      throw invalid(
        `${given} is not an option; use ${meant === 'ifNoneMatch' ? "ifNoneMatch, with '*' or an etag" : meant}`,
      );
    }
  };
}

const CALL = ['timeoutMs', 'signal'] as const;
const READ = [...CALL, 'r', 'pr', 'notfoundOk'] as const;
const WRITE = [...CALL, 'w', 'pw', 'durability', 'idempotencyKey', 'ifMatch'] as const;
const DELETE = [...WRITE, 'context', 'ifNoneMatch'] as const;
const VALUE = ['contentType', 'meta', 'ttlSeconds'] as const;
const LINE = ['context', 'idempotencyKey'] as const;

/** Each call checks only its own options: `ttl` does no harm to a get. */
export const checkSpelling = {
  client: checkOf<ClientOptions>('endpoints', 'fallbackEndpoints', 'apiKey', 'ca', 'timeoutMs', 'onWarning'),
  get: checkOf<GetOptions>(...READ),
  put: checkOf<PutOptions>(...DELETE, ...VALUE, 'expiresAt'),
  delete: checkOf<DeleteOptions>(...DELETE),
  change: checkOf<ChangeOptions>(...DELETE, 'ttlSeconds', 'convert'),
  touch: checkOf<TouchOptions>(...WRITE, 'ttlSeconds'),
  update: checkOf<UpdateOptions>(...READ, ...VALUE, 'w', 'pw', 'durability'),
  list: checkOf<ListOptions>(...CALL, 'prefix', 'start', 'end', 'reverse', 'pageSize', 'r'),
  feed: checkOf<FeedOptions>(...CALL, 'cursor', 'shard', 'pageSize'),
  watch: checkOf<WatchOptions>(...READ, 'context'),
  batch: checkOf<BatchOptions>(...CALL, 'r', 'w', 'durability', 'idempotencyKey'),
};

/** The same for the operations of a batch. */
export const checkLineSpelling: Partial<Record<BatchOperation['op'], Check>> = {
  put: checkOf<PutOptions>(...LINE, ...VALUE, 'expiresAt'),
  delete: checkOf<DeleteOptions>(...LINE),
  change: checkOf<ChangeOptions>(...LINE, 'ttlSeconds'),
  touch: checkOf<ChangeOptions>(...LINE, 'ttlSeconds'),
};
