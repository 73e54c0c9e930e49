// Takes random steps on the page. After each, its field, address, list, count and download agree with the API.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { eventually, fill, found, nodes, order, push, query, run, search, settled } from "./browser.mjs";
import { button, call, downloaded, drag, iso, liveButton, param, typeRange } from "./cases.mjs";

/** @typedef {import("./cases.mjs").Page} Page */

const STEPS = 25;
const MINUTE = 60e3;
const NOW = Math.floor(Date.now() / MINUTE) * MINUTE;
const SEARCHES = ["", "refund", "level:error", "order -level:error", "service:pay", '{service_name="cart"} |= "refund"', "nowhere"];
const UNITS = { s: 1000, m: MINUTE, h: 60 * MINUTE, d: 1440 * MINUTE };

let draws = 0;
const random = () => createHash("sha256").update(`${process.env.SEED} ${draws++}`).digest().readUInt32BE() / 2 ** 32;
/** @type {<T>(choices: T[]) => T} */
const pick = choices => choices[Math.floor(random() * choices.length)];

let sent = 0;
/** @param {number} [time] */
const record = time => ({
  time,
  labels: { service_name: pick(["cart", "pay"]) },
  line: `level=${pick(["info", "info", "warn", "error"])} n=${sent++} ${pick(["order", "refund"])}`,
});

/** Returns the lines of the address, oldest first. @param {Page} page @returns {Promise<string[]>} */
async function expected(page) {
  const [since, selection] = [param(page, "since"), param(page, "selection")];
  const moving = since && [iso(Date.now() - parseInt(since) * UNITS[since.at(-1)]), iso(Date.now() + MINUTE)];
  const [start, end] = selection?.split("/") ?? (moving || [param(page, "start") ?? iso(NOW - UNITS.h), param(page, "end") ?? iso(Date.now() + MINUTE)]);
  const [words, logql] = [param(page, "words") ?? "", param(page, "query") ?? '{service_name=~".+"}'];
  const asked = words ? (await call(`/logmesh/v1/words?${new URLSearchParams({ words, query: logql, start, end })}`)).query : logql;
  const { data } = await call(`/loki/api/v1/query_range?${new URLSearchParams({ query: asked, start, end, limit: "5000" })}`);
  return data.result.flatMap(({ values }) => values).sort(([a], [b]) => a.localeCompare(b)).map(([, line]) => line);
}

/** @param {Page} page */
async function check(page) {
  const lines = await eventually(async () => {
    const [lines, isLive] = [await expected(page), param(page, "live") === "true"];
    assert.match(await page.locator("#answer").innerText(), isLive ? /^Live\./ : /^Complete\./);
    assert.equal(await liveButton(page).getAttribute("aria-pressed"), String(isLive));
    assert.equal(await found(page), lines.length, "the count");
    const shown = (await page.locator(".row .tx").allTextContents()).map(text => /n=\d+ /.exec(text)[0]);
    const all = (param(page, "order") ? lines.toReversed() : lines).map(text => /n=\d+ /.exec(text)[0]);
    assert(all.join("").includes(shown.join("")) && shown.length >= Math.min(10, lines.length), `the list has ${shown}`);
    return lines;
  });
  const [words, logql] = [param(page, "words"), param(page, "query")?.replace('{service_name=~".+"}', "") ?? ""];
  assert.equal(await query(page), words ?? logql, "the field");
  if (words && logql) await page.locator(".scope", { hasText: logql }).waitFor();
  assert.deepEqual(await downloaded(page), lines, "the download");
  assert.deepEqual(page.problems, []);
}

await run(async (/** @type {import("./cases.mjs").Open} */ open) => {
  // No line is near the start of a moving range, which passes lines while the script runs.
  await push(Array.from({ length: 1500 }, (_, n) => record(NOW - 45 * MINUTE + n * 1100)));
  let page = await open();
  let depth = 0;
  /** @type {Record<string, () => Promise<unknown>>} */
  const actions = {
    range: async () => {
      await page.locator(".ask .range").click();
      await button(page, pick(["Last 15 minutes", "Last hour", "Last 6 hours"])).click();
    },
    typedRange: async () => {
      const from = NOW - Math.round(20 + 30 * random()) * MINUTE + 7000;
      await typeRange(page, `${iso(from)} to ${iso(from + 13 * MINUTE)}`);
      await eventually(() => assert.equal(Date.parse(param(page, "start")), from));
    },
    live: () => liveButton(page).click(),
    order: () => page.getByRole("button", { name: /est first$/ }).click(),
  };
  /** @type {Record<string, () => Promise<unknown>>} */
  const steps = {
    ...actions,
    search: () => search(page, pick(SEARCHES)),
    typeAndClick: async () => {
      const text = pick(SEARCHES);
      await fill(page, text);
      await page.keyboard.press("Escape");
      await pick(Object.values(actions))();
      await eventually(async () => assert.equal(await query(page), text));
    },
    select: () => drag(page, 0.2 + 0.3 * random(), 0.55 + 0.3 * random()),
    level: () => page.getByRole("region", { name: "Levels" }).getByRole("button", { name: /^error/ }).click(),
    back: async () => (await page.evaluate("navigation.canGoBack")) && depth++ < STEPS && page.goBack(),
    reload: () => page.reload(),
    // Another user opens the address, on any node.
    share: async () => {
      const [before, node] = [page, pick(nodes)];
      page = await open(`${node}/${new URL(before.url()).search}`);
      await before.context().close();
    },
    push: async () => {
      await push(Array.from({ length: 40 }, () => record()));
      if (!param(page, "live")) await page.reload();
    },
    kill: async () => {
      const at = pick([0, 1]);
      await order(`kill ${at}`);
      if (param(page, "live")) await push(Array.from({ length: 10 }, () => record()), nodes[1 - at]);
      await order(`start ${at}`);
      await eventually(async () => {
        for (const node of nodes) assert((await call("/logmesh/v1/members", undefined, node)).every(({ state }) => state === "live"));
      });
    },
  };
  await check(page);
  for (let step = 0; step < STEPS; step++) {
    const name = pick(Object.keys(steps));
    console.log(`${name} at ${page.url()}`);
    await steps[name]();
    await settled(page);
    await check(page);
  }
});
