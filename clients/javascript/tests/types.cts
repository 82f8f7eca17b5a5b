// Compiled as CommonJS against the installed package, and never run.

import atoll = require('atoll-client');

const client = new atoll.Client({ endpoints: ['http://127.0.0.1:7700'], bypassProxy: true });
client.bucket('b').get('k') satisfies Promise<atoll.ReadResult>;
// @ts-expect-error: a key is text or bytes.
client.bucket('b').get(1);
