// A library, such as a logger, wraps `fetch` after Next.js has replaced it.

import Note from '../note.js';

export default async function Page() {
  const inner = fetch;
  globalThis.fetch = (...args) => inner(...args);
  try {
    return await Note();
  } finally {
    globalThis.fetch = inner;
  }
}
