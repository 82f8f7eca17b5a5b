import { cacheLife } from 'next/cache';
import Note from '../note.js';

export default async function Page() {
  'use cache';
  cacheLife({ stale: 300, revalidate: 1, expire: 3600 });
  return Note();
}
