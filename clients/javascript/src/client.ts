import { type BatchOperation, type BatchOptions, type BatchResult, runBatch } from './batch.js';
import { Bucket } from './bucket.js';
import { checkSpelling } from './spelling.js';
import { type ClientOptions, Transport } from './transport.js';

export type { ClientOptions };

type BatchResults<Operations> = { -readonly [Index in keyof Operations]: BatchResult<Operations[Index]> };

/** A client of one cluster. Create one and share it. It need not be closed. */
export class Client {
  readonly #transport: Transport;

  constructor(options: ClientOptions) {
    checkSpelling.client(options);
    this.#transport = new Transport({ ...options });
  }

  /** True while calls go to `fallbackEndpoints`. */
  get isOnFallback(): boolean {
    return this.#transport.regions.isOnFallback;
  }

  bucket(name: string): Bucket {
    return new Bucket(this.#transport, name);
  }

  /**
   * Runs up to 1,000 operations, 16 MiB in total, and returns one result for each. Check each `ok`. A batch is not
   * atomic and has no order, so it may contain a key only once. It throws if it fails as a whole.
   */
  async batch<const Operations extends readonly BatchOperation[]>(
    operations: Operations,
    options: BatchOptions = {},
  ): Promise<BatchResults<Operations>> {
    return (await runBatch(this.#transport, operations, options)) as BatchResults<Operations>;
  }
}
