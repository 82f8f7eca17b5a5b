export { default } from '../dynamic/page.js';

export const fetchCache = 'force-cache';
