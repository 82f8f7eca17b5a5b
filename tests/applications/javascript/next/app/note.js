import { client } from '../shop.js';

export default async function Note() {
  const note = await client.bucket('notes').get('next');
  return <p>{`note=${note.text()}`}</p>;
}
