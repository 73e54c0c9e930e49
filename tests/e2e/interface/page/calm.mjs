// A year of access logs: the page marks only what needs attention, and its colours, axes and patterns stay readable.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { eventually, look, nodes, push, run, settled } from "./browser.mjs";

/** @typedef {import("playwright-core").Page} Page */

const AGENTS = ["curl/8.5.0", "Mozilla/5.0 (X11; Linux x86_64) Firefox/146.0", "Mozilla/5.0 (iPhone) Safari/604.1"];
const STATUSES = [200, 200, 200, 200, 404, 404, 404, 500, 500, 503];
const QUERY = '{service_name="nginx"}';

/** @type {(page: Page, selector: string, texts: string[]) => Promise<void>} */
const shows = (page, selector, texts) =>
  eventually(async () => assert.deepEqual(await page.locator(selector).allTextContents(), texts));
/** @type {(page: Page, name: string | RegExp) => import("playwright-core").Locator} */
const button = (page, name) => page.getByRole("button", { name, exact: true });

/** @param {string} path @param {object} value @returns {Promise<{ id?: string }>} */
async function post(path, value) {
  const reply = await fetch(nodes[0] + path, { method: "POST", body: JSON.stringify(value) });
  assert(reply.ok, await reply.clone().text());
  return reply.json();
}

/** Checks that an axis has months that do not touch, in light, and in dark at 390 pixels. @type {(page: Page, name: string, marks: string) => Promise<void>} */
async function checkYear(page, name, marks) {
  for (const [width, colorScheme] of [[390, "dark"], [1440, "light"]]) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    await look(page, `${name}-${colorScheme}`);
    assert.match((await page.locator(marks).allTextContents()).join(), /^(([A-Z][a-z]{2}|\d{4}),?){3,12}$/);
    const boxes = await page.locator(marks).evaluateAll(all => all.map(mark => mark.getBoundingClientRect().toJSON()));
    assert(boxes.slice(1).every(({ left }, at) => left > boxes[at].right + 8));
  }
  assert.match(await page.locator(".range").textContent(), /^Last 36\d d \w+ \d+, \d{4} – \w+ \d+, \d{4}/);
}

/** @param {Page} page */
async function patterns(page) {
  await page.locator(".range").click();
  await page.keyboard.insertText("12 months");
  await page.keyboard.press("Enter");
  await shows(page, "#total", ["400"]);
  await shows(page, ".pattern bdi", [...new Set(STATUSES)].map(status => `<_> - - [<_>] "GET / HTTP/1.1" ${status} <_> "<_>" "<_>"`));
  await settled(page);
  await checkYear(page, "patterns", ".axis span");
  await page.locator(".pattern bdi", { hasText: "500" }).click();
  await shows(page, "#total", ["80"]);
}

/** @param {Page} page */
async function dashboard(page) {
  const panels = [
    { title: "Requests", kind: "chart", query: QUERY, by: ["status"] },
    { title: "Dotted", query: QUERY, by: ["http.status"] },
    { title: "Legend", kind: "chart", query: `sum by (http_status) (count_over_time(${QUERY} |= " 500 " [$__interval]))`, legend: "HTTP {{http.status}}" },
  ];
  const { id } = await post("/logmesh/v1/dashboard", { dashboard: { name: "Year", since: "1y", panels } });
  await page.goto(`${nodes[0]}/dashboards?id=${id}`);
  await shows(page, "#answer, .state", ["Complete."]);
  await shows(page, ".legend bdi", ["200", "404", "500", "503", "HTTP 500"]);
  const colours = await page.locator(".swatch, .bar i").evaluateAll(all => all.map(({ style }) => style.color || style.background));
  const fixed = ["green-0", "amber-0", "red-0", "red-2"].map(name => `var(--${name})`);
  assert.deepEqual(colours, [...fixed, ...fixed, fixed[2]]);
  await checkYear(page, "dashboard", "svg[aria-label=Requests] text:not(.amount)");
  await button(page, "Add panel").click();
  assert.equal(await button(page, "Quality").count(), 0);
  await button(page.getByRole("dialog"), "More").click();
  await look(page, "kinds");
  await button(page, "Quality").click();
  await shows(page, "dialog .switch [aria-pressed=true]", ["Quality"]);
  await page.keyboard.press("Escape");
}

/** @param {Page} page */
async function header(page) {
  await page.getByRole("link", { name: /^\d+ firing$/ }).click();
  const healthy = page.locator("li:has(.badge.normal)", { hasText: "watches the mesh" });
  const folded = button(page, /^\d+ built-in rules/);
  await folded.waitFor();
  assert.equal(await healthy.count(), 0);
  await look(page, "alerts");
  await folded.click();
  await eventually(async () => assert.equal(await healthy.count(), parseInt(await folded.innerText())));
  await folded.click();
  await page.getByLabel("Find a rule").fill("logmesh");
  await healthy.first().waitFor();
  await button(page, "Silence all alerts").click();
  await button(page, "Add the silence").click();
  await page.getByRole("link", { name: /^\d+ silenced$/ }).waitFor();
  await page.route("**/prometheus/api/v1/*", route => route.abort());
  await shows(page, ".top .badge", ["Alerts unknown"]);

  await button(page, "More").click();
  await button(page, "Experiments").click();
  await shows(page, "nav [aria-current]", ["Experiments"]);
  await page.getByRole("link", { name: "Mesh", exact: true }).click();
  await shows(page, "nav a", ["Logs", "Dashboards", "Alerts", "Costs", "Mesh"]);
}

await run(async open => {
  // The built-in rules run only with a receiver.
  const webhook = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
  await once(webhook, "listening");
  await post("/logmesh/v1/alerts/receivers", { name: "pager", kind: "webhook", url: `http://127.0.0.1:${webhook.address().port}` });
  await post("/loki/api/v1/rules/shop", { name: "Down", interval: "1s", rules: [{ alert: "Down", expr: "vector(1)" }] });
  await push(
    Array.from({ length: 400 }, (_, at) => ({
      time: Date.now() - 60e3 - Math.floor(at / 10) * 9 * 86400e3,
      labels: { service_name: "nginx" },
      line: `192.0.2.4 - - [${at}] "GET / HTTP/1.1" ${STATUSES[at % 10]} ${at} "-" "${AGENTS[at % 3]}"`,
      metadata: { "http.status": `${STATUSES[at % 10]}` },
    })),
  );
  await eventually(async () => assert.match(await (await fetch(`${nodes[0]}/prometheus/api/v1/alerts`)).text(), /firing/));
  const page = await open(`${nodes[0]}/?view=patterns`);
  for (const check of [patterns, dashboard, header]) await check(page);
});
