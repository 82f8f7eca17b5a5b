// The console in a real browser, and what an operator sees of it. Steps say what holds; the first
// that does not ends the run with a picture of the page.

import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';

const FLAGS = ['--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
// This channel drives an unmodified Firefox. Without DNS, its background services reach nobody.
const FIREFOX = { channel: 'moz-firefox', firefoxUserPrefs: { 'network.dns.disabled': true } };
const PATIENCE_MS = 60_000;
// A stall of the machine makes requests run out of time.
const LATE = /status of 50[34]/;
const LATE_WORDS = /\(50[34] |no response within|could not be read/;
// For a screenshot in Firefox, Playwright inserts the style sheet `body {}`, which the page's policy blocks by this hash.
const SCREENSHOT_STYLE = 'sha256-YjaKGiklmzC6wjXA513HAMmzus8VE61XCOT+SmwNZWA=';
export const DESKTOP = { width: 1360, height: 900 };
export const PHONE = { width: 360, height: 780 };

export class Browser {
  // `program` is the path of Chromium or Firefox.
  static async open({ playwright, program, screenshots }, origin, more = {}) {
    const browser = new Browser();
    browser.profile = await mkdtemp(join(tmpdir(), 'atoll-browser-'));
    const { chromium, firefox } = await import(playwright);
    const [launcher, options] = basename(program).startsWith('firefox') ? [firefox, FIREFOX] : [chromium, { args: FLAGS }];
    browser.context = await launcher.launchPersistentContext(browser.profile, { executablePath: program, headless: true, ...options, viewport: DESKTOP, colorScheme: 'light', ...more });
    browser.context.setDefaultTimeout(PATIENCE_MS);
    const page = browser.context.pages()[0] ?? (await browser.context.newPage());
    Object.assign(browser, { page, origin, screenshots, complaints: [], elsewhere: [] });
    page.on('console', (message) => ['error', 'warning'].includes(message.type()) && !LATE.test(message.text()) && browser.complaints.push(`${message.text()} (${message.location().url})`));
    page.on('pageerror', (error) => error.stack?.includes(SCREENSHOT_STYLE) || browser.complaints.push(`uncaught: ${error.stack}`));
    page.on('request', (request) => new URL(request.url()).origin === origin || browser.elsewhere.push(request.url()));
    // Then an operator tries again.
    const trouble = page.locator('#key-view :is(.note, #editor)', { hasText: LATE_WORDS });
    await page.addLocatorHandler(trouble, () => trouble.locator('[name=save], button:text-is("Try again")').click(), { noWaitAfter: true });
    return browser;
  }

  shoot(name, options = { fullPage: true }) {
    return this.page.screenshot({ path: join(this.screenshots, `${name}.png`), ...options });
  }

  // A picture that the docs show. It is written only if ATOLL_DOCS_IMAGES names their folder.
  async illustrate(name, subject = this.page, options = {}) {
    const folder = process.env.ATOLL_DOCS_IMAGES;
    if (folder) await subject.screenshot({ path: join(folder, `${name}.png`), ...options });
  }

  // The part of the page from its top, or from one element, to the end of another.
  downTo(last, first) {
    return this.page.evaluate(([from, to]) => {
      const edge = (selector, side) => document.querySelector(selector).getBoundingClientRect()[side] + scrollY;
      const y = from ? edge(from, 'top') - 12 : 0;
      return { x: 0, y, width: innerWidth, height: edge(to, 'bottom') + 12 - y };
    }, [first, last]);
  }

  // The same in both schemes of colour.
  async shootBoth(name) {
    await this.shoot(`${name}-light`);
    await this.page.emulateMedia({ colorScheme: 'dark' });
    await this.shoot(`${name}-dark`);
    await this.page.emulateMedia({ colorScheme: 'light' });
  }

  text(selector) {
    return this.page.locator(selector).textContent();
  }

  sees(selector, pattern) {
    return this.page.locator(selector).filter({ hasText: pattern }).first().waitFor();
  }

  seesNo(selector, pattern) {
    return this.page.locator(selector).filter({ hasText: pattern }).first().waitFor({ state: 'detached' });
  }

  tile(label) {
    return this.page.locator('.tile', { has: this.page.locator('dt', { hasText: label }) });
  }

  async goTo(name) {
    const link = (mark) => this.page.locator(`nav a${mark}`, { hasText: new RegExp(name, 'i') });
    await link('').click();
    await link('[aria-current]').waitFor();
  }

  press(name) {
    return this.page.getByRole('button', { name, exact: true }).click();
  }

  // Opens an address below `#keys`, also if it is in view.
  async openKeys(address) {
    const url = `${this.origin}/console/#keys${address}`;
    if (this.page.url() === url) await this.page.reload();
    else await this.page.goto(url);
    // The page follows its address in a task of its own.
    await this.page.evaluate(() => new Promise(requestAnimationFrame));
  }

  // Deletes the key in view.
  async deleteKey() {
    await this.press('Delete …');
    await this.press('Delete');
    await this.sees('#key-message', /^Deleted\.$/);
  }

  // What the browser itself reports of a failed request is expected where a step makes it fail.
  forgive() {
    assert.deepEqual(this.complaints.splice(0).filter((line) => !/Failed to load resource|ERR_/.test(line)), []);
  }

  // Whether all steps hold.
  async walk(steps) {
    for (const [name, body] of steps) {
      const began = Date.now();
      try {
        await body();
        console.log(`ok ${name} (${Math.round((Date.now() - began) / 100) / 10} s)`);
      } catch (error) {
        console.error(`FAILED ${name}\n${error.stack}\ncomplaints: ${[...new Set(this.complaints.splice(0))].join('\n')}`);
        await this.shoot('failed').catch(() => {});
        return false;
      }
    }
    console.log(`all ${steps.length} steps hold; screenshots in ${this.screenshots}`);
    return true;
  }

  async close() {
    await this.context.close();
    await rm(this.profile, { recursive: true, force: true });
  }
}
