// A Cloudflare Worker. Its requests share one client, whose options are the binding OPTIONS.

import { Client } from 'atoll-client';
import { story } from './story.js';

let client;

const routes = {
  '/story': story,
  /** The runtime drops the call, because the response does not wait for it. */
  async '/unawaited'() {
    client
      .bucket('shop')
      .get('k')
      .catch(() => {});
    await new Promise((resolve) => setTimeout(resolve, 0));
    return 'welcome';
  },
  async '/region'() {
    await client.bucket('shop').get('k');
    return client.isOnFallback ? 'fallback' : 'first';
  },
};

export default {
  async fetch(request, { OPTIONS }) {
    client ??= new Client(OPTIONS);
    return Response.json(await routes[new URL(request.url).pathname](OPTIONS).catch(String));
  },
};
