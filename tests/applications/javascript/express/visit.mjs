// The test puts the README's set-up of OpenTelemetry, which defines `sdk`, before this text.

import { trace } from '@opentelemetry/api';
import { registerInstrumentations } from '@opentelemetry/instrumentation';
import { UndiciInstrumentation } from '@opentelemetry/instrumentation-undici';
import shop from './shop.js';

// It would record the URL of each request, and so the key.
registerInstrumentations({ instrumentations: [new UndiciInstrumentation()] });

await trace.getTracer('shop').startActiveSpan('visit', async (span) => {
  await shop.carts.get('secret-customer');
  await shop.client.bucket('notes').put('secret-key', 'secret-value');
  await fetch(`${process.env.ATOLL_ENDPOINT}/v1/ping`);
  span.end();
});
await sdk.shutdown();
