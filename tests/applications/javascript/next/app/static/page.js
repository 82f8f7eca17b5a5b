export { default } from '../note.js';
