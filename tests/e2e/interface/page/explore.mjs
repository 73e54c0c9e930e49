// Patterns, percentiles, saved queries, long lists, tenants, cancelling, and states that are hard to reach.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { choose, eventually, finds, look, nodes, push, query, run, search, shop } from "./browser.mjs";

/** Much less than the timeout of a query, which would end its scans, too. */
const CANCEL_DEADLINE = 10_000;
const records = shop();
const errors = records.filter(({ line }) => line.includes("level=error")).length;

await run(async open => {
  await push(records);
  const page = await open();
  await finds(page, records.length);
  for (const check of [patterns, values, downloads, savedQueries, longList, cancel, rareStates, tenant])
    await check(page);
});

async function patterns(page) {
  await page.keyboard.press("p");
  const first = page.locator("li.pattern").first();
  assert.match(await first.innerText(), new RegExp(`^${errors}\\s.*no free connection.*new at`, "s"));
  assert.equal(await page.locator(".pattern .new").count(), 1);
  assert.match(page.url(), /view=patterns/);
  await look(page, "patterns");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("x");
  await finds(page, records.length - errors);
  await page.goBack();
  await page.setViewportSize({ width: 420, height: 900 });
  await first.getByText("no free connection").waitFor();
  await look(page, "patterns-narrow");
  await page.setViewportSize({ width: 1440, height: 900 });
  await first.getByText("no free connection").click();
  await finds(page, errors);
  await page.locator(".row.error").first().waitFor();
}

/** The slow payments are not among the lines that the page has read, so only the nodes can count them. */
async function values(page) {
  await search(page, "");
  await finds(page, records.length);
  await choose(page.getByLabel(/^cart: /), "Not these");
  await finds(page, records.filter(({ labels }) => labels.service_name !== "cart").length);
  await choose(page.getByLabel("max: 2089ms"), "From here up");
  await finds(page, records.filter(({ line }) => line.includes("took=2089ms")).length);
}

async function downloads(page) {
  for (const [name, start] of [
    ["Text", /^\S+Z level=error/],
    ["CSV", /^time,.*pool.*,line\n\S+Z,/],
  ]) {
    await page.keyboard.press("s");
    if (name === "Text") await look(page, "download");
    const [file] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name }).press("Enter"),
    ]);
    assert.match(readFileSync(await file.path(), "utf8"), start);
  }
}

async function savedQueries(page) {
  const wanted = await query(page);
  await page.getByRole("button", { name: "Save the query" }).click();
  await page.goto(nodes[0]);
  await page.click("#query");
  await page
    .getByRole("option", { name: /recent$/ })
    .first()
    .waitFor();
  await look(page, "saved");
  await page.getByRole("option", { name: /saved$/ }).click();
  await eventually(async () => assert.equal(new URL(page.url()).searchParams.get("words"), wanted));
}

/** Scrolling reaches every line, although the page keeps only a part, and many lines have the same time. */
async function longList(page) {
  const [length, begin] = [11_000, Date.now() - 60e3];
  const values = Array.from({ length }, (_, n) => [
    `${begin + (n > 9000 && n < 9900 ? 9000 : n)}000000`,
    `number ${n}`,
  ]);
  const body = JSON.stringify({ streams: [{ stream: { app: "long" }, values }] });
  await fetch(`${nodes[1]}/loki/api/v1/push`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body,
  });
  await search(page, '{app="long"}');
  await finds(page, length);
  const scroll = (top, n) =>
    eventually(async () => {
      await page.locator("#list").evaluate((list, top) => (list.scrollTop = top), top);
      assert.equal(await page.locator(".row").getByText(`number ${n}`, { exact: true }).count(), 1);
    });
  await scroll(0, 0);
  assert((await page.getAttribute("#list", "aria-rowcount")) < length && (await page.locator(".row").count()) < 100);
  await scroll(1e9, length - 1);
}

/** Each node has old lines that take minutes to count. The newest lines and their counts arrive at once, however few. */
async function cancel(page) {
  const lines = (length, age, line) =>
    Array.from({ length }, (_, n) => ({ time: Date.now() - age, labels: { app: "slow", host: `${n % 3}` }, line }));
  await push(lines(30_000, 90 * 60e3, "old"));
  await push(lines(1500, 10e3, "level=info new"));
  const loops = "{{if eq __line__ `old`}}{{range $i := 1000}}{{range $j := 1000}}{{$i}}{{end}}{{end}}{{end}}";
  const slow = `{app="slow"} | label_format x="${loops}" | x!="nothing"`;
  await page.goto(`${nodes[0]}/?since=2h&query=${encodeURIComponent(slow)}`);
  const scans = () =>
    Promise.all(
      nodes.map(async url => +/^logmesh_scans_running (\d+)/m.exec(await (await fetch(`${url}/metrics`)).text())[1]),
    );
  await page.getByText(/ [1-9]\d?% of the range is counted/).waitFor();
  await page.locator(".levels").getByText("1,500").waitFor();
  await look(page, "counting");
  await eventually(async () => assert((await scans()).every(Boolean)));
  await page.keyboard.press("Escape");
  const begun = Date.now();
  await eventually(async () => assert.deepEqual(await scans(), [0, 0, 0]), CANCEL_DEADLINE);
  console.log(`all nodes had stopped after ${Date.now() - begun} ms`);
  await page.getByText(/Stopped. The counts cover only the newest \d+%/).waitFor();
  await look(page, "stopped");

  await push(lines(1, 5e3, "found early"));
  await search(page, `{app="slow"} != "new" | label_format x="${loops}" | x=""`);
  await page.locator(".row", { hasText: "found early" }).waitFor();
  await page.getByText("more may follow").waitFor();
  await eventually(async () => assert((await scans()).every(Boolean)));
  await look(page, "first-line");
  await page.keyboard.press("Escape");
  await eventually(async () => assert.deepEqual(await scans(), [0, 0, 0]), CANCEL_DEADLINE);
  await page.getByText("More lines may match").waitFor();
  await look(page, "first-line-stopped");
}

/** Other tests bring real nodes into these states. Here, the browser replaces their answers. */
async function rareStates(page) {
  const member = change => async route => {
    const all = await (await fetch(route.request().url())).json();
    await route.fulfill({ json: all.map(one => ({ ...one, ...(one.self && change) })) });
  };
  const refuse = (status, body) => route => route.fulfill({ status, body });
  const missing = [
    { node: "x", reason: "unreadable", message: "no intact copy was found of some batches from node x" },
  ];
  const part = { data: { resultType: "streams", result: [] }, done: true, complete: false, missing };
  for (const [name, path, answer, text] of [
    ["too-slow", /v1\/search/, refuse(504, "the query took longer than 60s"), "a shorter range"],
    ["starting", /v1\/search/, refuse(503, "not ready: this node is still looking for the other nodes"), "Not ready"],
    ["unreadable", /v1\/search/, route => route.fulfill({ body: `${JSON.stringify(part)}\n` }), "No intact"],
    ["other-version", /members/, member({ version: "9.9" }), "now runs 9.9"],
    ["disk-full", /members/, member({ disk: "full" }), "is full"],
    ["leaving", /members/, member({ state: "leaving" }), "is leaving"],
  ]) {
    await search(page, '{app="none"}');
    await page.getByText("Complete.", { exact: true }).waitFor();
    await page.route(path, answer);
    await search(page, '{app="none"}');
    await page.locator("#answer").getByText(text).waitFor();
    await look(page, name);
    await page.unrouteAll({ behavior: "wait" });
  }
}

/** Live lines and addresses keep the tenant, and an address finds a line that the query has rewritten. */
async function tenant(page) {
  let socket;
  await page.routeWebSocket(/tail/, route => (socket = route).connectToServer());
  await page.goto(
    `${nodes[0]}/?tenant=blue&query=${encodeURIComponent('{app="own"} | line_format "new {{__line__}}"')}`,
  );
  await page.getByText("No lines match").waitFor();
  await page.keyboard.press("l");
  await page.locator(".answer.live").waitFor();
  await fetch(`${nodes[2]}/logmesh/v1/lines?app=own`, {
    method: "POST",
    headers: { "x-scope-orgid": "blue" },
    body: "sky",
  });
  await page.locator(".row", { hasText: "new sky" }).waitFor();
  socket.send(JSON.stringify({ streams: [], dropped_entries: [{}], complete: true }));
  await page.getByText("lines were dropped").waitFor();
  await look(page, "dropped");
  const copied = async (key, what) => {
    await page.keyboard.press(key);
    await page.getByText(`${what} copied`).waitFor();
    return page.evaluate(() => navigator.clipboard.readText());
  };
  assert.equal(await copied("c", "Line"), "new sky");
  const address = await copied("y", "Address");
  assert.match(address, /\/line\/\d{19}-[0-9a-f]{8}\?tenant=blue$/);
  await page.goto(address);
  assert.equal(await page.locator(".row.on.open .tx").innerText(), "sky");
  await page.goto(address.replace("blue", "red"));
  await page.getByText("This line was not found").waitFor();
  await look(page, "line-not-found");
}
