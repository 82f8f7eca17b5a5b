// Applications log errors, and send them to other services. So an error has neither the API key nor the path of its
// request, whose key may be a session ID. Some `fetch` functions and proxies quote both.

import { kindOf } from './content.js';
import type { HttpRequest } from './network.js';

/** Other objects, such as `Headers` or a `Request`, print content that is not in their properties. */
const SEARCHABLE = new Set(['Error', 'DOMException', 'Object', 'Array']);

export function apiKeyOf(request: HttpRequest): string | undefined {
  return request.headers.authorization?.slice('Bearer '.length);
}

export function withoutApiKey(text: string, apiKey: string | undefined): string {
  return apiKey ? text.replaceAll(apiKey, '[API key]') : text;
}

/** True if anything that `error` refers to may have one of `secrets`, or raw bytes of a response, which may echo them. */
export function mayReveal(error: unknown, secrets: readonly (string | undefined)[]): boolean {
  const found = new Set([error]);
  for (const one of found) {
    if (typeof one === 'string' && secrets.some((secret) => secret && one.includes(secret))) return true;
    if (typeof one !== 'object' || one === null) continue;
    if (ArrayBuffer.isView(one)) {
      found.add(new TextDecoder().decode(one));
      continue;
    }
    const { message, data } = Object(one);
    if (data || !SEARCHABLE.has(kindOf(one))) return true;
    found.add(message);
    for (const name of Reflect.ownKeys(one)) found.add(Object.getOwnPropertyDescriptor(one, name)?.value);
  }
  return false;
}
