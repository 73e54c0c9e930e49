// A benchmark: how fast the page is with ten million lines in its range, and how much memory live lines need.
// Prints each figure with its goal, and fails if one is missed. Needs Linux and an idle machine.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { found, nodes, run, settled } from "./browser.mjs";
import { fill, generate, LINES, missed, report, RUNS } from "./figures.mjs";

const LIVE_SECONDS = +(process.env.LOGMESH_BENCH_LIVE_SECONDS ?? 30);

await run(async open => {
  await fill();
  const page = await open(`${nodes[0]}/mesh`);
  await load(page);
  await scroll(page);
  await click(page);
  await words(page);
  await page.context().close();
  await topList(await open(`${nodes[0]}/mesh`));
  await follow(await open());
  assert.deepEqual(missed, []);
});

/** Runs in the page. Notes when each part of the next answer has been painted, in milliseconds after `begun`. */
function watch(begun) {
  const one = selector => document.querySelector(selector);
  const old = one(".row");
  const parts = {
    lines: () => one(".row") && !old?.isConnected,
    bars: () => one(".ymax")?.textContent,
    counts: () => one(".ymax")?.textContent && !one("main[aria-busy=true]"),
    fields: () => one(".value") && !one(".progress"),
  };
  window.painted = {};
  const look = () => {
    for (const [name, isThere] of Object.entries(parts))
      if (isThere() && delete parts[name]) setTimeout(() => (painted[name] = performance.now() - begun));
    if (Object.keys(parts).length) requestAnimationFrame(look);
  };
  requestAnimationFrame(look);
}

async function load(page) {
  const painted = async () => {
    await page.waitForFunction(() => Object.keys(painted).length === 4, null, { polling: 500, timeout: 120e3 });
    assert((await found(page)) >= LINES);
    return page.evaluate(() => painted);
  };
  const [searches, loads] = [[], []];
  for (let n = 0; n < RUNS; n++) {
    await page.goto(`${nodes[0]}/?query={app="none"}`, { waitUntil: "networkidle" });
    await page.fill("#query", "");
    await page.evaluate(
      `addEventListener("keydown", event => (${watch})(event.timeStamp), { capture: true, once: true })`,
    );
    await page.keyboard.press("Enter");
    searches.push(await painted());
  }
  await page.addInitScript(watch, 0);
  for (let n = 0; n < RUNS; n++) {
    await page.goto(nodes[0]);
    loads.push(await painted());
  }
  report("in the range", [await found(page)], "lines");
  const of = (runs, part) => runs.map(times => times[part]);
  report("first bars after Enter, goal 200", of(searches, "bars"), "ms", ms => ms <= 200);
  report("first lines after Enter, goal 300", of(searches, "lines"), "ms", ms => ms <= 300);
  report("all bars after Enter", of(searches, "counts"), "ms");
  report("all open fields after Enter", of(searches, "fields"), "ms");
  report("first bars after opening the address", of(loads, "bars"), "ms");
  report("first lines after opening the address", of(loads, "lines"), "ms");
  await page.screenshot({ path: `${process.env.SHOTS}/loaded.png` });
}

/** The words are in 20 %, 0.06 % and 0.002 % of the lines, but not in this case and order. */
async function words(page) {
  for (const text of ["Miss Cache", "Refused Connection", "failover"]) {
    const times = [];
    for (let n = 0; n < RUNS; n++) {
      await page.goto(`${nodes[0]}/?words=level:error`, { waitUntil: "networkidle" });
      await page.locator(".row").first().waitFor();
      await page.fill("#query", text);
      await page.evaluate(
        `addEventListener("keydown", event => (${watch})(event.timeStamp), { capture: true, once: true })`,
      );
      await page.keyboard.press("Enter");
      await page.waitForFunction(() => painted.lines, null, { polling: 500, timeout: 120e3 });
      assert((await page.locator(".row mark").count()) > 0);
      times.push(await page.evaluate(() => painted.lines));
    }
    report(`first lines for plain words (${text}), goal 300`, times, "ms", ms => ms <= 300);
  }
}

/** Scrolls up by three lines in each frame, so that the page has to read more lines several times. */
async function scroll(page) {
  const times = await page.locator("#list").evaluate(async list => {
    const times = [];
    while (times.length <= 600) {
      times.push(await new Promise(requestAnimationFrame));
      list.scrollTop -= 60;
    }
    return times;
  });
  assert((await page.getAttribute("#list", "aria-rowcount")) > 1800);
  report("scrolling, goal 60", [600e3 / (times[600] - times[0])], "frames/s", rate => rate >= 59);
  report(
    "one frame",
    times.slice(1).map((time, at) => time - times[at]),
    "ms",
  );
}

async function click(page) {
  await page.evaluate(() =>
    addEventListener("click", ({ timeStamp }) => {
      window.took = new Promise(done =>
        requestAnimationFrame(() => setTimeout(() => done(performance.now() - timeStamp))),
      );
    }),
  );
  for (const [name, target] of [
    ["a line", page.locator(".row .t").nth(15)],
    ["Wrap", page.getByRole("button", { name: "Wrap" })],
    ["the order", page.getByRole("button", { name: /est first/ })],
    ["a field", page.locator(".field > button").first()],
  ]) {
    const times = [];
    for (let n = 0; n < 2 * RUNS; n++) {
      await target.click({ delay: 50 });
      times.push(await page.evaluate(() => took));
    }
    report(`click on ${name}, goal 50`, times, "ms", ms => ms < 50);
  }
}

/** Measures the time from choosing a field to the painted list. `user_id` has many values, and `route` few. */
async function topList(page) {
  page.setDefaultTimeout(120e3);
  for (const [name, field, measure] of [
    ["a top list of routes, goal 1000", "route", ""],
    ["a top list of users, goal 1000", "user_id", ""],
    ["the slowest routes", "route", "&measure=p95&of=duration_ms"],
  ]) {
    const times = [];
    for (let n = 0; n < 5; n++) {
      await page.goto(`${nodes[0]}/?view=chart&show=top${measure}`);
      await page.locator(".ranking").waitFor();
      await settled(page);
      await page.getByRole("button", { name: "Group by", exact: true }).click();
      await page.keyboard.type(field);
      await page.evaluate(() => {
        const look = (begun, done) =>
          document.querySelectorAll(".ranking tbody tr").length > 1
            ? setTimeout(() => done(performance.now() - begun))
            : requestAnimationFrame(() => look(begun, done));
        window.took = new Promise(done => addEventListener("submit", ({ timeStamp }) => look(timeStamp, done), true));
      });
      await page.keyboard.press("Enter");
      times.push(await page.evaluate(() => window.took));
    }
    report(name, times, "ms", ms => !!measure || ms <= 1000);
  }
  await page.screenshot({ path: `${process.env.SHOTS}/top-list.png` });
  await page.context().close();
}

async function follow(page) {
  await page.getByRole("button", { name: "Live" }).click();
  await page.locator(".answer.live").waitFor();
  const session = await page.context().browser().newBrowserCDPSession();
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  // The private memory of the page's process, which Chromium's task manager shows as its footprint.
  const footprint = ({ id }) => /RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${id}/status`, "utf8"))[1] * 1024e-6;
  const [sizes, rates] = [[], []];
  const timer = setInterval(async () => {
    sizes.push(Math.max(...processInfo.filter(({ type }) => type === "renderer").map(footprint)));
    rates.push(+(await page.locator(".answer .stats").innerText()).replace(/\D/g, ""));
  }, 5000);
  await generate("--rate", `${Math.ceil(1000 / nodes.length)}lines`, "--duration", `${LIVE_SECONDS}s`);
  clearInterval(timer);
  report("live, goal 1000", rates, "lines/s", rate => rate > 950);
  report(`memory after ${LIVE_SECONDS} s of live lines`, sizes.slice(-1), "MB");
  report("most memory meanwhile, goal 200", [Math.max(...sizes)], "MB", size => size < 200);
  await page.getByText("Nothing dropped").waitFor();
  await page.screenshot({ path: `${process.env.SHOTS}/live.png` });
}
