// The page shows the answer to its address and its query field, or marks the answer as outdated.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { copiedBy, eventually, fill, finds, found, look, looks, nodes, order, push, query, search, signIn } from "./browser.mjs";
import { address, button, call, downloaded, drag, iso, liveButton, param, runCases, says, shows, typeRange } from "./cases.mjs";

/** @typedef {import("./cases.mjs").Open} Open */

const [MINUTE, HOUR, DAY] = [60e3, 3600e3, 86400e3];
const NOW = Math.floor(Date.now() / MINUTE) * MINUTE;
const SHOP = '{app="shop"}';
/** A line in each second of the 50 minutes before `NOW`. */
const shop = Array.from({ length: 3000 }, (_, n) => ({
  time: NOW - 50 * MINUTE + n * 1000,
  labels: { app: "shop" },
  line: `level=${n % 10 ? "info" : "error"} n=${n} ${n % 3 ? "order" : "refund"}`,
}));
/** @type {(from: number, to: number) => string[]} */
const between = (from, to) => shop.filter(({ time }) => time >= from && time < to).map(({ line }) => line);

let sent = 0;
/** @type {(app: string, length: number, level?: string) => Promise<void>} */
const send = (app, length, level = "info") =>
  push(Array.from({ length }, () => ({ labels: { app }, line: `level=${level} shelf=${sent % 4} parcel ${sent++} left` })));

/** @type {(page: import("./cases.mjs").Page, app: string, node?: string) => ReturnType<Open>} */
async function follow(page, app, node) {
  await page.goto(address({ query: `{app="${app}"}` }, node));
  await says(page, "Complete.");
  await liveButton(page).click();
  await says(page, "Live.");
  return page;
}

/** @param {Open} open */
async function oldLinesAreOffered(open) {
  await push([{ time: NOW - 60 * DAY, labels: { app: "old" }, line: "long ago" }]);
  const page = await open();
  await page.getByRole("button", { name: "in the last 90 days" }).click();
  await finds(page, 1);
}

/** @param {Open} open */
async function typedTextRuns(open) {
  await push(shop);
  const page = await open(address({ query: SHOP }));
  await finds(page, shop.length);
  await fill(page, "refund");
  await says(page, "Not run yet.");
  await looks(page, "not-run");
  await page.locator(".ask .range").click();
  await button(page, "Last 6 hours").click();
  await finds(page, 1000);
  await fill(page, "level:error");
  await liveButton(page).click();
  await finds(page, 300);
  await fill(page, "refund");
  await page.getByRole("region", { name: "Levels" }).getByRole("button", { name: /^error/ }).click();
  await finds(page, 100);
  await fill(page, "order");
  await button(page, "Views").click();
  await page.getByLabel("Find a view").fill("Orders");
  await button(page, "Save").click();
  await finds(page, 2000);
  await page.getByRole("link", { name: "Orders" }).waitFor();
  assert.match((await call("/logmesh/v1/views"))[0].parameters, /words=order/);
}

/** @param {Open} open */
async function enterRunsWords(open) {
  const [page, words] = [await open(), "error (refund OR order) -app"];
  await page.click("#query");
  await page.keyboard.type(words);
  await page.waitForTimeout(500);
  await page.keyboard.press("Enter");
  await eventually(() => assert.equal(param(page, "words"), words));
  assert.equal(await query(page), words);
}

/** @param {Open} open */
async function aSharedSelectionKeepsItsLines(open) {
  const page = await open(address({ query: SHOP }));
  await finds(page, shop.length);
  await drag(page, 0.3, 0.5);
  const [from, to] = param(page, "selection").split("/").map(Date.parse);
  // The range has moved on: in part, and then wholly.
  for (const since of [`${Math.round((Date.now() - (from + to) / 2) / MINUTE)}m`, "5m"]) {
    const later = await open(address({ query: SHOP, since, selection: param(page, "selection") }), { width: 390 });
    await finds(later, between(from, to).length);
    assert.deepEqual(await downloaded(later), between(from, to));
    await look(later, "narrow");
  }
}

/** @param {Open} open */
async function aSelectionThatCutsBarsIsCountedExactly(open) {
  const [from, to] = [NOW - 47 * MINUTE - 7500, NOW - 3 * MINUTE + 11_200];
  const page = await open(address({ query: SHOP, selection: `${iso(from)}/${iso(to)}` }));
  await finds(page, between(from, to).length);
  await page.getByRole("button", { name: /^Patterns/ }).click();
  await eventually(async () => {
    const counts = await page.locator("li.pattern .num").allInnerTexts();
    assert.equal(counts.reduce((sum, text) => sum + +text.replaceAll(",", ""), 0), between(from, to).length);
  });
}

/** @param {Open} open */
async function newestFirstBeginsWithTheNewest(open) {
  const page = await open(address({ query: SHOP, start: iso(NOW - HOUR), end: iso(NOW) }));
  await finds(page, shop.length);
  await button(page, "Oldest first").click();
  const top = page.locator('.row[aria-rowindex="1"]', { hasText: "n=2999" });
  await top.waitFor();
  await page.reload();
  await top.waitFor();
}

/** @param {Open} open */
async function aPatternOpensTheLinesThatItHasCounted(open) {
  const texts = n => [`job ${n} done`, `job ${n} done`, `job ${n} failed on disk ${n % 7} and is done`];
  await push(Array.from({ length: 300 }, (_, n) => texts(n).map(line => ({ labels: { app: "jobs" }, line }))).flat());
  const page = await open(address({ query: '{app="jobs"}', view: "patterns" }));
  await shows(page.locator("li.pattern .num"), ["600", "300"]);
  await page.locator("li.pattern bdi").first().click();
  await finds(page, 600);
}

/** @param {Open} open */
async function aFinishedChartHasNoNotice(open) {
  const page = await open();
  await search(page, `sum(count_over_time(${SHOP} [1m]))`);
  await says(page, "1 series");
  assert.equal(await page.getByText("covers only").count(), 0);
}

/** @param {Open} open */
async function aRangeBeginsAtItsStart(open) {
  await finds(await open(address({ query: SHOP, start: iso(NOW - 10 * MINUTE) })), 600);
}

/** @param {Open} open */
async function backFromASharedLineStaysOnThePage(open) {
  const page = await open(address({ query: SHOP }));
  await page.locator(".row").last().click();
  const shared = await open(await copiedBy(page, () => page.keyboard.press("y")));
  await button(shared.locator(".chip"), "Back").click();
  await eventually(() => assert(shared.url().startsWith(nodes[0]) && !param(shared, "line"), shared.url()));
  await shared.locator(".row").first().waitFor();
}

/** @param {Open} open */
async function theNodeReadsTypedRanges(open) {
  const page = await open(nodes[0], { timezoneId: "Europe/Berlin" });
  /** @type {(text: string) => Promise<number[]>} */
  const read = async text => {
    await typeRange(page, text);
    await page.getByRole("dialog", { name: "Time range" }).waitFor({ state: "detached" });
    return ["start", "end"].map(name => Date.parse(param(page, name)));
  };
  const [from, to] = await read("10:00 UTC to 10:01 UTC");
  assert(from % DAY === 10 * HOUR && to === from + MINUTE && from <= Date.now() && from > NOW - DAY - MINUTE, iso(from));
  const night = await read("23:50 to 00:10");
  assert(night[1] - night[0] === 20 * MINUTE && night[0] <= Date.now(), night.map(iso).join());
  assert.deepEqual(await read(await page.locator(".ask .range .dim").innerText()), night);
  assert.deepEqual((await read("2026-01-07 18:00 EST to 2026-01-07 19:00 EST")).map(iso), ["2026-01-07T23:00:00.000Z", "2026-01-08T00:00:00.000Z"]);
  const moment = await read("10:00:00.250 to 10:00:00.750");
  assert.deepEqual(await read(await page.locator(".ask .range .dim").innerText()), moment);
  await read("500ms");
  assert.equal(param(page, "since"), "0.5s");
  await typeRange(page, "10:00 XYZ to 11:00 XYZ");
  await page.getByText("Not a time range").waitFor();
  await looks(page, "range");
}

/** @param {Open} open */
async function liveKeepsFieldsAndLevelsCurrent(open) {
  const page = await follow(await open(), "depot");
  await Promise.all([send("depot", 550), send("depot", 50, "error")]);
  await finds(page, 600);
  const errors = page.getByRole("region", { name: "Levels" }).getByRole("button", { name: /^error/ });
  await eventually(async () => assert.match(await errors.innerText(), /\b50$/));
  await page.locator(".field", { hasText: "shelf" }).waitFor();
  await says(page, "are as of");
  await looks(page, "live");
  await errors.click();
  await finds(page, 50);
  await says(page, "Live.");
  await send("depot", 5, "error");
  await finds(page, 55);
  await page.getByRole("button", { name: /^Patterns/ }).click();
  await shows(page.locator("li.pattern .num"), ["55"]);
}

/** @param {Open} open */
async function thePageContinuesAfterItsNodeWasKilled(open) {
  const [page, alerts] = [await follow(await open(), "yard"), await open(`${nodes[0]}/alerts`)];
  await send("yard", 110);
  await finds(page, 110);
  await order("kill 0");
  await alerts.getByRole("link", { name: "Logs", exact: true }).click();
  await alerts.locator("#answer.bad").waitFor();
  await page.locator("#answer.bad").waitFor();
  await order("start 0");
  await send("yard", 100);
  await says(page, "Live.");
  await send("yard", 50);
  await finds(page, 260);
  assert.equal(param(page, "live"), "true");
  await says(alerts, "Complete.");
}

/** The settings are those of the manual, under a path prefix. nginx closes a connection that is silent for two seconds. @param {Open} open */
async function liveWorksBehindNginx(open) {
  const { NGINX, PROXY, SHOTS, REPOSITORY } = process.env;
  const [, location] = /```nginx\n([^`]*)/.exec(readFileSync(`${REPOSITORY}/deploy/manual/guides/security.md`, "utf8"));
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(name => `${name}_temp_path .;`).join(" ");
  const server = `server { listen ${PROXY}; ${location.replace("location /", "location /logs/").replace("http://127.0.0.1:3100", nodes[0])} }`;
  const http = `http { access_log off; proxy_read_timeout 2s; ${paths} ${server} }`;
  writeFileSync(`${SHOTS}/nginx.conf`, `daemon off; master_process off; pid nginx.pid; events {} ${http}`);
  const nginx = spawn(NGINX, ["-e", "stderr", "-c", "nginx.conf", "-p", SHOTS], { stdio: "ignore" });
  try {
    await eventually(() => fetch(`http://${PROXY}/logs/ready`));
    const page = await follow(await signIn(open, `http://${PROXY}/logs`, "right=read"), "gate", `http://${PROXY}/logs`);
    await send("gate", 20);
    await finds(page, 20);
    await says(page, "Live is interrupted");
    await send("gate", 30);
    await finds(page, 50);
    await send("gate", 1);
    await eventually(async () => assert.equal(await found(page), 51));
  } finally {
    nginx.kill();
  }
}

await runCases([
  oldLinesAreOffered,
  typedTextRuns,
  enterRunsWords,
  aSharedSelectionKeepsItsLines,
  aSelectionThatCutsBarsIsCountedExactly,
  newestFirstBeginsWithTheNewest,
  aPatternOpensTheLinesThatItHasCounted,
  aFinishedChartHasNoNotice,
  aRangeBeginsAtItsStart,
  backFromASharedLineStaysOnThePage,
  theNodeReadsTypedRanges,
  liveKeepsFieldsAndLevelsCurrent,
  thePageContinuesAfterItsNodeWasKilled,
  liveWorksBehindNginx,
]);
