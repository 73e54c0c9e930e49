// A benchmark: how fast a dashboard of twelve panels is drawn and refreshed, with ten million lines in its range.
// Prints each figure with its goal, and fails if one is missed. Needs an idle machine.

import assert from "node:assert/strict";
import { nodes, run } from "./browser.mjs";
import { fill, generate, LINES, missed, report, RUNS } from "./figures.mjs";

const took = { measure: "p95", of: "duration_ms" };
/** Each reads all streams. */
const PANELS = [
  { title: "Lines", kind: "number" },
  { title: "Errors", kind: "number", words: "level:error" },
  { title: "Failed requests", kind: "number", words: "status:5xx" },
  { title: "Volume", kind: "number", query: 'sum(bytes_over_time({job="generate"} [$__range]))' },
  { title: "Levels", kind: "chart", by: ["detected_level"], w: 8 },
  { title: "Statuses", kind: "chart", by: ["status"], w: 8 },
  { title: "Duration", kind: "chart", ...took, w: 8 },
  { title: "Rate", kind: "chart", query: 'sum by (host) (rate({job="generate"} [$__interval]))', w: 8 },
  { title: "Refused connections", kind: "chart", words: "connection refused", by: ["service_name"], w: 8 },
  { title: "Routes", kind: "top", by: ["route"], w: 8 },
  { title: "Services", kind: "table", by: ["service_name"] },
  { title: "Latest errors", kind: "lines", words: "level:error", w: 12, h: 8 },
];
/** Seconds for which new lines arrive during the refreshes, and milliseconds between two of these. */
const [ARRIVING, PAUSE] = [2 * RUNS, 1000];

await run(async open => {
  await fill();
  const body = JSON.stringify({ dashboard: { name: "Twelve panels", panels: PANELS } });
  const headers = { "content-type": "application/json" };
  const { id } = await (await fetch(`${nodes[0]}/logmesh/v1/dashboard`, { method: "POST", headers, body })).json();
  const page = await open(`${nodes[0]}/mesh`, { height: 1200 });
  await page.addInitScript(watch, PANELS.length);
  const draw = async () => {
    await page.goto(`${nodes[0]}/dashboards?id=${id}`);
    return painted(page);
  };
  // With this header, the nodes neither use nor fill their caches.
  await page.setExtraHTTPHeaders({ "Cache-Control": "no-cache" });
  report("twelve panels without the cache, goal 2000", await repeated(draw), "ms", ms => ms <= 2000);
  await page.setExtraHTTPHeaders({});
  report("twelve panels that fill the cache, goal 2000", [await draw()], "ms", ms => ms <= 2000);
  report("twelve panels, opened again", await repeated(draw), "ms");
  const arriving = generate("--rate", `${Math.ceil(1000 / nodes.length)}lines`, "--duration", `${ARRIVING}s`);
  // The search for the button would take the browser's time during the refresh.
  const { x, y, width, height } = await page.getByRole("button", { name: "Refresh now" }).boundingBox();
  const refresh = async () => {
    await page.waitForTimeout(PAUSE);
    await page.mouse.click(x + width / 2, y + height / 2);
    return painted(page);
  };
  report("a refresh while 1000 lines a second arrive, goal 500", await repeated(refresh), "ms", ms => ms <= 500);
  await arriving;
  await page.screenshot({ path: `${process.env.SHOTS}/panels.png` });
  assert.deepEqual(missed, []);
});

async function repeated(measure) {
  const times = [];
  while (times.length < RUNS) times.push(await measure());
  return times;
}

/** Runs in the page. Measures from its start, and from each click, until all panels have painted their new answers. */
function watch(panels) {
  const look = (begun, done) =>
    requestAnimationFrame(() =>
      document.querySelectorAll(".tile .body[aria-busy=false]").length === panels
        ? setTimeout(() => done(performance.now() - begun))
        : look(begun, done),
    );
  window.took = new Promise(done => look(0, done));
  addEventListener("click", ({ timeStamp }) => (window.took = new Promise(done => look(timeStamp, done))));
}

/** Returns the measured time, after checking that all panels have complete answers. */
async function painted(page) {
  const time = await page.evaluate(() => window.took);
  assert.equal(await page.locator(".tile:has(.body[aria-busy=false]):not(:has(.state))").count(), PANELS.length);
  assert.equal(await page.locator(".tile .nothing").count(), 0);
  assert((await page.locator(".numbers strong").first().innerText()).replaceAll(",", "") >= LINES);
  return time;
}
