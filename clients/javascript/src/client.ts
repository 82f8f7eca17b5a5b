import { type BatchOperation, type BatchOptions, type BatchSuccess, runBatch } from './batch.js';
import { Bucket } from './bucket.js';
import { checkSpelling } from './spelling.js';
import { type ClientOptions, Transport } from './transport.js';

export type { ClientOptions };

type BatchResults<Operations> = { -readonly [Index in keyof Operations]: BatchSuccess<Operations[Index]> };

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
   * Runs up to 1,000 operations, 16 MiB in total, and returns one result for each. A batch is not atomic and has no
   * order, so it may contain a key only once. If some operations fail, it throws `batch_failed` with all `results`.
   */
  async batch<const Operations extends readonly BatchOperation[]>(
    operations: Operations,
    options: BatchOptions = {},
  ): Promise<BatchResults<Operations>> {
    return (await runBatch(this.#transport, operations, options)) as BatchResults<Operations>;
  }
}
