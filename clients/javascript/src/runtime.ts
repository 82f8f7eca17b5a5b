// Where the client runs. Bun, Deno and Cloudflare Workers also claim a version of Node.js.

const { Bun, Deno, navigator, process } = Object(globalThis);

/**
 * A Cloudflare Worker drops the timers and the I/O of a request when it has responded, but keeps its variables for the
 * next request. So nothing that requests share may wait for one of them to finish its work.
 */
export const IS_WORKER: boolean = navigator?.userAgent === 'Cloudflare-Workers';

export const IS_NODE: boolean = Boolean(process?.versions?.node) && !Bun && !Deno && !IS_WORKER;
