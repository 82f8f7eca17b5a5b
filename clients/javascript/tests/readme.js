// Runs the examples of the installed README. A comment behind `console.log` is what it prints.

import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { PATIENT_MS, run } from './cluster.js';
import { blocks, programOf, readme } from './page.js';

/** Runs the first example that contains `text`, with these variables in its scope, and returns the value of `result`. */
export function runBlock(text, variables, result) {
  const block = blocks.find((one) => one.includes(text));
  const start = new Function(...Object.keys(variables), `return (async () => {\n${block}\nreturn ${result};\n})()`);
  return start(...Object.values(variables));
}

/** Defines a function of the README, with these variables in its scope. */
export function readmeFunction(name, variables = {}) {
  const [source] = readme.match(new RegExp(`^(async )?function ${name}\\(.*?^}`, 'ms'));
  return new Function(...Object.keys(variables), `return ${source}`)(...Object.values(variables));
}

export async function runExamples(cluster, { secure }) {
  if (!secure) {
    await cluster.makeSessions('sessions');
    await cluster.enableFeed('products');
    // Until the hosts have indexed the bucket, a feed prints warnings.
    for (const products of cluster.viaEachHost('products')) await products.feed().next();
  }
  const program = programOf({ secure })
    .replace(/https?:\/\/127\.0\.0\.1:7([789])00/g, (_, digit) => cluster.endpoint(digit - 7))
    .replace('new Client({', `$& timeoutMs: ${PATIENT_MS},`);
  const expected = [...program.matchAll(/console\.log.* \/\/ (.*)/g)].map((match) => match[1]);
  assert.ok(expected.length > 0);
  const file = fileURLToPath(new URL(secure ? 'secure-example.mjs' : 'example.mjs', import.meta.url));
  await writeFile(file, program);
  const { stdout, stderr } = await run(process.execPath, [file], { cwd: cluster.folder, env: {} });
  assert.deepEqual(stdout.trimEnd().split('\n'), expected);
  assert.equal(stderr, '');
}
