export type { BatchOperation, BatchOptions, BatchResult, BatchSuccess } from './batch.js';
export { type Bucket, DELETE, KEEP, type Merge } from './bucket.js';
export type { Change, FieldChange, ValueType } from './change.js';
export { Client, type ClientOptions } from './client.js';
export type { Key, Value } from './encoding.js';
export { AtollError, type Outcome } from './error.js';
export type { FeedPage } from './feed.js';
export type * from './options.js';
export type { Entry, ReadResult, Version, WriteResult } from './results.js';
