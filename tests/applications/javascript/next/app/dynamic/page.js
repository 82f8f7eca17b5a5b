import { connection } from 'next/server';
import Note from '../note.js';

export default async function Page() {
  await connection();
  return <Note />;
}
