// Calls the functions of the JavaScript README. driver.py describes the requests.

import { execFileSync } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { addItem, carts, checkOut, currentUser, customer, logIn, logOut } from './page.mjs';

const shownCarts = [];

const actions = {
  quick_start() {
    execFileSync(process.execPath, [fileURLToPath(new URL('quick-start.mjs', import.meta.url))]);
    return customer;
  },
  async add(user, product, quantity, click) {
    await addItem(user, product, Number(quantity), click);
    return 'ok';
  },
  async show(user) {
    return shownCarts.push(await carts.get(user)) - 1;
  },
  async check_out(user, page) {
    try {
      return (await checkOut(user, shownCarts[page])) === undefined ? 'refused' : 'ordered';
    } catch (error) {
      if (error.code !== 'precondition_failed') throw error;
      return 'refused';
    }
  },
  log_in: logIn,
  async current_user(id) {
    return (await currentUser(id)) ?? '';
  },
  async log_out(id) {
    await logOut(id);
    return 'ok';
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...words] = line.split('\t');
  try {
    console.log(String(await actions[name](...words)));
  } catch (error) {
    console.log(`error: ${String(error).replaceAll('\n', ' ')}`);
  }
}
