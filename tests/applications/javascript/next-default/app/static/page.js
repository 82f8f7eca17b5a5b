import Note from '../note.js';

export default async function Page() {
  'use cache';
  return Note();
}
