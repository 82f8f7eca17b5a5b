// Writes the examples of the README to files, for the type checker.

import { writeFile } from 'node:fs/promises';
import { programOf } from './page.js';

await writeFile('readme-plain.mjs', programOf({ secure: false }));
await writeFile('readme-secure.mjs', programOf({ secure: true }));
