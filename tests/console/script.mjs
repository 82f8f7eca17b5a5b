// What a script of steps begins and ends with. test_console.py passes the arguments.

import assert from 'node:assert/strict';

const [, , playwright, program, binary, screenshots, mode] = process.argv;

export const tools = { playwright, program, screenshots };
export { binary, mode };

// Takes the steps, stops the browser and the cluster, and ends the process with the result.
export async function run(browser, cluster, steps) {
  let holds = false;
  try {
    holds = await browser.walk(steps);
    assert.deepEqual(browser.elsewhere, []);
  } finally {
    await browser.close();
    await cluster.stop();
  }
  process.exit(holds ? 0 : 1);
}
