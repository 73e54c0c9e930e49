// Runs independent cases in a browser, and provides their helpers.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { admin, eventually, nodes, run } from "./browser.mjs";

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {import("playwright-core").Locator} Locator */
/** @typedef {(url?: string, options?: object) => Promise<Page>} Open */

/** Runs all cases, each with its own browser contexts, and names all that have failed. @param {((open: Open) => Promise<void>)[]} cases */
export const runCases = cases =>
  run(async (/** @type {Open} */ open) => {
    const failed = [];
    for (const check of cases) {
      /** @type {Page[]} */
      const pages = [];
      try {
        await check(async (url, options) => pages[pages.push(await open(url, options)) - 1]);
        for (const page of pages) assert.deepEqual(page.problems, []);
      } catch (error) {
        console.error(check.name, error);
        failed.push(check.name);
        await pages.at(-1)?.screenshot({ path: `${process.env.SHOTS}/failed-${check.name}.png` });
      }
      for (const page of pages) await page.context().close();
    }
    assert.deepEqual(failed, []);
  });

/** @type {(within: Page | Locator, name: string) => Locator} */
export const button = (within, name) => within.getByRole("button", { name, exact: true });

/** @type {(page: Page) => Locator} */
export const liveButton = page => page.locator(".ask").getByRole("button", { name: "Live" });

/** @type {(locator: Locator, texts: string[]) => Promise<void>} */
export const shows = (locator, texts) => eventually(async () => assert.deepEqual(await locator.allTextContents(), texts));

/** @type {(page: Page, text: string | RegExp) => Promise<void>} */
export const says = (page, text) => page.locator("#answer", { hasText: text }).waitFor();

/** @type {(page: Page, name: string) => string | null} */
export const param = (page, name) => new URL(page.url()).searchParams.get(name);

/** @type {(params: Record<string, string>, node?: string) => string} */
export const address = (params, node = nodes[0]) => `${node}/?${new URLSearchParams(params)}`;

/** @type {(time: number) => string} */
export const iso = time => new Date(time).toISOString();

/** Asks a node as an admin. A body is sent as JSON. @param {string} path @param {object} [body] @param {string} [node] */
export async function call(path, body, node = nodes[0]) {
  const headers = { ...admin, "content-type": "application/json" };
  const reply = await fetch(node + path, { headers, ...(body && { method: "POST", body: JSON.stringify(body) }) });
  const text = await reply.text();
  assert(reply.ok, text);
  return text && JSON.parse(text);
}

/** Returns the lines of the text file that Download saves, without their times. @param {Page} page */
export async function downloaded(page) {
  await button(page, "Download").click();
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Text").click()]);
  const rows = readFileSync(await file.path(), "utf8").split("\n");
  return rows.slice(0, -1).map(row => row.slice(row.indexOf(" ") + 1));
}

/** @type {(page: Page, text: string) => Promise<void>} */
export async function typeRange(page, text) {
  await page.locator(".ask .range").click();
  await page.keyboard.type(`${text}\n`);
}

/** Drags over the histogram, between two shares of its width. @type {(page: Page, from: number, to: number) => Promise<void>} */
export async function drag(page, from, to) {
  const { x, y, width } = await page.locator("#plot").boundingBox();
  await page.mouse.move(x + from * width, y + 40);
  await page.mouse.down();
  await page.mouse.move(x + to * width, y + 40, { steps: 3 });
  await page.mouse.up();
}
