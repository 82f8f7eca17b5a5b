// Multiple operations in one request. Only lines with retryable errors are resent, with the same idempotency keys.

import type { Change } from './change.js';
import { monotonicMs } from './clock.js';
import { contextInBatch } from './conditions.js';
import {
  encodeExpiry,
  encodeValue,
  expiryFields,
  type Key,
  parseObject,
  percentEncode,
  randomName,
  stringify,
  textOf,
  touchFields,
  utf8,
  type Value,
} from './encoding.js';
import { AtollError, badAnswer, type Problem, refusal } from './error.js';
import { mayBeOutage } from './exchange.js';
import { BATCH_TIMEOUT_FACTOR, OUTAGE_NOTICE_MS, ROUNDS, TIMEOUT_MS_MAX } from './limits.js';
import type { ChangeOptions, Quorum, TouchOptions, ValueOptions, WriteOptions } from './options.js';
import { backoffMs, pause } from './pause.js';
import { ReadResult, unquoted, type VersionFields, versionsOf, type WriteResult } from './results.js';
import { checkLineSpelling, checkSpelling } from './spelling.js';
import { type CallSpan, traced } from './tracing.js';
import { type ApiRequest, checkedTimeout, type Transport } from './transport.js';

interface WriteFields {
  /** A read, or its context. A batch has no conditions, such as `ifMatch`. */
  context?: ReadResult | string | undefined;
  /** The default is made of the batch's `idempotencyKey` and the position of the operation. */
  idempotencyKey?: string | undefined;
}

export type BatchOperation = { bucket: string; key: Key } & (
  | { op: 'get' }
  | ({ op: 'put'; value: Value } & WriteFields & ValueOptions)
  | ({ op: 'delete' } & WriteFields)
  | ({ op: 'change'; change: Change } & WriteFields & Pick<ChangeOptions, 'ttlSeconds'>)
  | ({ op: 'touch'; context?: string | undefined } & WriteFields & Pick<TouchOptions, 'ttlSeconds' | 'expiresAt'>)
);

/** The default of `timeoutMs` is ten times the client's, at most 60,000. */
export interface BatchOptions extends Omit<WriteOptions, 'pw'> {
  r?: Quorum | undefined;
}

/** The result of a touch is `false` if the key has no value. */
type ResultOf<Operation> = Operation extends { op: 'get' }
  ? ReadResult
  : Operation extends { op: 'touch' }
    ? boolean
    : WriteResult;

export interface BatchSuccess<Operation = BatchOperation> {
  ok: true;
  result: ResultOf<Operation>;
  error?: undefined;
}

export type BatchResult<Operation = BatchOperation> = BatchSuccess<Operation> | { ok: false; error: AtollError };

interface Line {
  op: BatchOperation['op'];
  text: string;
  /** The idempotency key of a write. A get has none. */
  idempotencyKey: string | undefined;
  /** True if an attempt may have applied it. No later refusal can then promise that nothing was. */
  inDoubt: boolean;
  result?: BatchResult;
}

/** What the rounds of a batch share. */
interface Batch {
  /** Its idempotency key. */
  name: string;
  /** True if the application has chosen an idempotency key, so an earlier call may have sent the same write. */
  isNamed: boolean;
  deadline: number;
  span: CallSpan | undefined;
}

interface AnswerLine extends Problem, VersionFields {
  status: number;
  context?: string;
  siblings?: unknown;
}

export async function runBatch(
  transport: Transport,
  operations: readonly BatchOperation[],
  options: BatchOptions,
): Promise<BatchResult[]> {
  checkSpelling.batch(options);
  const name = options.idempotencyKey ?? randomName();
  const lines = operations.map((operation, index) => encodeLine(operation, `${name}-${index}`));
  const timeoutMs = options.timeoutMs ?? Math.min(transport.timeoutMs * BATCH_TIMEOUT_FACTOR, TIMEOUT_MS_MAX);
  const deadline = monotonicMs() + checkedTimeout(timeoutMs);
  const hasKey = (one: object) => 'idempotencyKey' in one && one.idempotencyKey !== undefined;
  const isNamed = operations.some((one) => one.op !== 'change' && (hasKey(one) || hasKey(options)));
  if (lines.length === 0) return [];
  const first = operations[0]?.bucket;
  const bucket = operations.every((one) => one.bucket === first) ? first : undefined;
  return traced({ name: 'batch', bucket, batchSize: lines.length }, (span) =>
    runRounds(transport, lines, { name, isNamed, deadline, span }, options),
  );
}

async function runRounds(transport: Transport, lines: Line[], batch: Batch, options: BatchOptions) {
  const { deadline } = batch;
  let open = lines;
  for (let round = 1; open.length > 0; round++) {
    const remaining = { ...options, timeoutMs: Math.max(1, Math.floor(deadline - monotonicMs())) };
    try {
      await sendLines(transport, open, batch, remaining);
    } catch (error) {
      if (round === 1 || !(error instanceof AtollError)) throw error;
      // The other lines have their results, which must not be lost.
      for (const line of open) line.result = { ok: false, error: lineError(line, error) };
      break;
    }
    open = open.filter((line) => errorOf(line)?.retryable);
    let pauseMs = backoffMs(round, Math.max(0, ...open.map((line) => errorOf(line)?.retryAfterMs ?? 0)));
    if (transport.regions.target.requiresServing && open.some((line) => mayBeOutage(errorOf(line)?.code))) {
      // The rounds last until the routers would have noticed an outage.
      pauseMs = Math.max(pauseMs, Math.min(OUTAGE_NOTICE_MS / (ROUNDS - 1), (deadline - monotonicMs()) / 2));
    }
    if (open.length === 0 || round === ROUNDS || monotonicMs() + pauseMs >= deadline) break;
    await pause(pauseMs, options.signal);
  }
  const results = lines.flatMap((line) => line.result ?? []);
  if (results.every(({ ok }) => ok)) return results;
  // It is not enumerable, because a log of the error must not have the values that were read.
  throw Object.defineProperty(batchFailure(lines, batch.name), 'results', { value: results });
}

function batchFailure(lines: Line[], name: string): AtollError {
  const errors = lines.flatMap((line) => errorOf(line) ?? []);
  const writes = lines.filter((line) => line.idempotencyKey !== undefined);
  const mayHaveWritten = writes.some(({ result }) =>
    result?.ok ? result.result !== false : result?.error.outcome === 'unknown',
  );
  return new AtollError({
    code: 'batch_failed',
    detail: `${errors.length} of ${lines.length} operations failed, the first with ${errors[0]?.message}`,
    outcome: mayHaveWritten ? 'unknown' : 'not_applied',
    // With new idempotency keys, a repetition would apply the other writes twice.
    retryable: !mayHaveWritten && errors.every((error) => error.retryable),
    idempotencyKey: writes.length > 0 ? name : undefined,
  });
}

/** Gives each of `lines` its result. */
async function sendLines(transport: Transport, lines: Line[], { name, isNamed, span }: Batch, options: BatchOptions) {
  const idempotencyKey = lines.some((line) => line.idempotencyKey !== undefined) ? name : undefined;
  const request: ApiRequest = {
    method: 'POST',
    path: '/v1/batch',
    query: { r: options.r, w: options.w, durability: options.durability },
    headers: { 'content-type': 'application/x-ndjson' },
    body: utf8(lines.map((line) => `${line.text}\n`).join('')),
    idempotencyKey,
    isRepeated: isNamed || lines.some((line) => line.inDoubt),
    kind: 'batch',
  };
  const answer = await transport.send(request, options, span);
  const texts = textOf(answer.body)?.trimEnd().split('\n') ?? [];
  for (const [index, line] of lines.entries()) {
    const fields = parseObject<AnswerLine>(texts[index]);
    if (texts.length !== lines.length || typeof fields?.status !== 'number') {
      throw badAnswer('the response does not have one line per operation', idempotencyKey);
    }
    line.inDoubt ||= answer.inDoubt;
    line.result = decodeLine(line, fields as AnswerLine, idempotencyKey);
    line.inDoubt ||= errorOf(line)?.outcome === 'unknown';
  }
}

function encodeLine(operation: BatchOperation, defaultName: string): Line {
  const { op } = operation;
  checkLineSpelling[op]?.(operation);
  const object = { op, bucket: operation.bucket, key: percentEncode(operation.key) };
  if (operation.op === 'get') {
    // Strings lose nothing in JSON, and the check for that costs more than the rest of the line.
    const text = typeof object.bucket === 'string' ? JSON.stringify(object) : stringify(object);
    return { op, text, idempotencyKey: undefined, inDoubt: false };
  }
  const { idempotencyKey = defaultName } = operation;
  const context = contextInBatch(operation.op === 'change' ? operation : operation.op, operation.context);
  return {
    op,
    text: stringify({ ...object, context, idempotency_key: idempotencyKey, ...contentFields(operation) }),
    idempotencyKey,
    inDoubt: false,
  };
}

function contentFields(operation: BatchOperation): object {
  if (operation.op === 'put') return valueFields(operation.value, operation);
  if (operation.op === 'change') return { change: operation.change, ttl_s: operation.ttlSeconds };
  return operation.op === 'touch' ? touchFields(operation) : {};
}

function valueFields(value: Value, options: ValueOptions): object {
  const { bytes, contentType } = encodeValue(value);
  const text = textOf(bytes);
  return {
    ...(text === undefined ? { value_base64: bytes.toBase64() } : { value: text }),
    content_type: options.contentType ?? contentType,
    meta: options.meta,
    ...expiryFields(options.ttlSeconds, encodeExpiry(options.expiresAt)),
  };
}

function decodeLine(line: Line, fields: AnswerLine, batchKey: string | undefined): BatchResult {
  const { status, context } = fields;
  if (line.op === 'touch') {
    if (status < 300 || fields.code === 'not_found') return { ok: true, result: status < 300 };
  } else if (line.op !== 'get') {
    if (status < 300) return { ok: true, result: { context, etag: unquoted(fields.etag) } };
  } else if (status <= 300 || fields.code === 'not_found') {
    const siblings = status === 404 ? [] : versionsOf(status === 300 ? fields.siblings : [fields], batchKey);
    return { ok: true, result: new ReadResult(siblings, context) };
  }
  const failure = refusal(status, fields);
  return { ok: false, error: new AtollError({ ...failure, outcome: outcomeOf(line, failure) }, line.idempotencyKey) };
}

/** The error of a whole request, converted to the error of one line. */
function lineError(line: Line, error: AtollError): AtollError {
  const detail = error.message.slice(`${error.code}: `.length);
  const { idempotencyKey } = line;
  return new AtollError({ ...error, detail, cause: error, outcome: outcomeOf(line, error), idempotencyKey });
}

function outcomeOf(line: Line, { outcome }: Pick<AtollError, 'outcome'>): AtollError['outcome'] {
  if (line.idempotencyKey === undefined) return 'not_applied';
  return line.inDoubt ? 'unknown' : outcome;
}

function errorOf({ result }: Line): AtollError | undefined {
  return result?.ok === false ? result.error : undefined;
}
