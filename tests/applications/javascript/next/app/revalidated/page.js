export { default } from '../note.js';

export const revalidate = 1;
