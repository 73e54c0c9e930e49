// A dashboard of four panels is made with few clicks from the logs of real programs, and then used, changed and shared.

import assert from "node:assert/strict";
import { accepts, admin, eventually, fill, finds, look, nodes, order, run } from "./browser.mjs";
import { loadReal } from "./real.mjs";

const CLICKS_MAX = 20;
const NGINX = '{service_name="nginx"}';
const NAME = '<img src=x onerror="alert(1)"> Edge';
const [BY_STATUS, BY_HOST] = ["status", "host"].map(field => `Lines by ${field}: nginx`);

const tile = (page, title) =>
  page.locator(".tiles > .tile", { has: page.getByRole("heading", { name: title, exact: true }) });
const button = (within, name) => within.getByRole("button", { name, exact: true });
const written = n => n.toLocaleString("en");
const shows = (locator, texts) => eventually(async () => assert.deepEqual(await locator.allTextContents(), texts));
const number = (page, title, n) => shows(tile(page, title).locator("strong"), [written(n)]);
const complete = (page, panels) =>
  eventually(async () => assert.equal(await page.locator(".tile:has(.body[aria-busy=false]):not(:has(.state))").count(), panels));
const having = (records, status) => records.filter(({ line }) => new RegExp(`" ${status} `).test(line));

async function call(path, body, headers = admin) {
  const options = body && { method: "POST", body: JSON.stringify(body) };
  const reply = await fetch(`${nodes[0]}/logmesh/v1/${path}`, {
    ...options,
    headers: { ...headers, "content-type": "application/json" },
  });
  assert(reply.ok, await reply.clone().text());
  return reply.json();
}

await run(async open => {
  for (const url of nodes) await accepts(url, admin);
  const logs = await loadReal();
  const signIn = async (token, path, options) => {
    const page = await open(nodes[0] + path, options);
    await page.fill("#token", token);
    await page.keyboard.press("Enter");
    await page.locator(".top").waitFor();
    return page;
  };
  const page = await signIn(process.env.ADMIN_TOKEN, "/");
  const id = await build(page, logs.access);
  await narrowAndZoom(page, logs.access);
  await arrange(page, id);

  await button(page, "Settings").click();
  await page.getByLabel("Share with readers").check();
  await button(page, "Save").click();
  const { token } = await call('tokens?right=read&selector={host="edge-2"}', {});
  await eventually(async () => assert((await call(`dashboards/${id}`)).shared));
  const reader = await signIn(token, `/dashboards?id=${id}`, { width: 390, colorScheme: "dark" });
  await shows(tile(reader, BY_HOST).locator("td.name bdi"), ["edge-2"]);
  await complete(reader, 4);
  assert.equal(await reader.locator(".menu-button").count(), 0, "a reader can change nothing");
  assert((await reader.locator(".top").boundingBox()).height < 48, "the header has one row");
  await look(reader, "narrow-reader");
  await reader.context().close();

  await changeMeasure(page);
  await overview(page, logs);
  await plainLogql(page, logs.access);
});

/** Returns the id of the dashboard. Typed text needs no click where its field has the focus. */
async function build(page, access) {
  await page.evaluate(() => addEventListener("pointerdown", () => (window.clicks = (window.clicks ?? 0) + 1), true));
  const search = async (words, lines) => {
    await page.click("#query");
    await fill(page, words);
    await page.keyboard.press("Enter");
    await finds(page, lines);
  };
  const add = async (choose, last = "Add") => {
    await button(page, "Add to dashboard").click();
    await choose?.();
    await button(page, last).click();
    await page.locator("dialog.panel-form").waitFor({ state: "detached" });
  };
  const groupBy = async (name, field) => {
    await button(page, name).click();
    await page.keyboard.type(`${field}\n`);
  };
  await search(`${NGINX} status:404`, having(access, 404).length);
  await add(async () => {
    await page.getByLabel("Name", { exact: true }).click();
    await page.keyboard.type(NAME);
  });
  await search("status:5xx", having(access, "5..").length);
  await add(async () => {
    await page.keyboard.type("Failures");
    await button(page.locator("dialog"), "Number").click();
    await shows(page.locator("dialog .tile strong"), [written(having(access, "5..").length)]);
    await look(page, "add");
  });
  await search(NGINX, access.length);
  await button(page.locator(".tabs"), "Chart").click();
  await groupBy("Group by", "host");
  await add();
  await add(async () => {
    await page.getByLabel("Question").fill("* | stats count() by status");
    await button(page.locator("dialog"), "Chart").click();
  }, "Add and open");
  await complete(page, 4);
  // Filling in a field takes a click, too.
  const clicks = 1 + (await page.evaluate(() => window.clicks));
  console.log(`four panels took ${clicks} clicks`);
  assert(clicks <= CLICKS_MAX, `${clicks} clicks`);
  await number(page, "Failures", having(access, "5..").length);
  await shows(tile(page, BY_STATUS).locator(".legend li").first(), [`200${written(having(access, 200).length)}`]);
  const id = new URL(page.url()).searchParams.get("id");
  const { panels } = (await call(`dashboards/${id}`)).dashboard;
  assert.deepEqual([panels[1].words, panels[1].query], ["status:5xx", NGINX], "a panel keeps its words");
  await look(page, "four-panels");
  return id;
}

async function narrowAndZoom(page, access) {
  const address = page.url();
  await button(page, "Add variable").click();
  await page.keyboard.type("host\n");
  await button(page, "host All").click();
  await button(page.locator(".options"), "edge-1").click();
  await page.keyboard.press("Escape");
  const own = access.filter(({ labels }) => labels.host === "edge-1");
  await number(page, "Failures", having(own, "5..").length);
  await complete(page, 4);

  const chart = tile(page, BY_STATUS).locator(".chart");
  await chart.scrollIntoViewIfNeeded();
  const { x, y, width } = await chart.boundingBox();
  await page.mouse.move(x + 0.7 * width, y + 50);
  await page.mouse.down();
  await page.mouse.move(x + 0.9 * width, y + 50, { steps: 2 });
  await page.mouse.up();
  await page.waitForURL(/start=.*var-host=edge-1/);
  const [from, to] = ["start", "end"].map(name => Date.parse(new URL(page.url()).searchParams.get(name)));
  const zoomed = own.filter(({ time }) => time >= from && time < to);
  assert(zoomed.length > 0 && zoomed.length < own.length);
  await page.reload();
  await shows(tile(page, BY_HOST).locator("tbody tr"), [`edge-1${written(zoomed.length)}`]);
  await tile(page, BY_STATUS).locator(".legend").getByText("200", { exact: true }).click();
  await finds(page, having(zoomed, 200).length);
  await page.goto(address);
  await complete(page, 4);
}

async function arrange(page, id) {
  const boxOf = async title => {
    const { x, y, w, h } = (await call(`dashboards/${id}`)).dashboard.panels.find(panel => panel.title === title) ?? {};
    return [x, y, w, h];
  };
  const isAt = (title, box) => eventually(async () => assert.deepEqual(await boxOf(title), box));
  await button(page, "Move Failures").focus();
  for (const key of ["ArrowUp", "Shift+ArrowRight", "Shift+ArrowDown", "ArrowRight"]) await page.keyboard.press(key);
  await isAt("Failures", [1, 0, 7, 5]);
  const drag = async (handle, right, down) => {
    await handle.hover();
    const { x, y, width, height } = await handle.boundingBox();
    await page.mouse.down();
    await page.mouse.move(x + width / 2 + right, y + height / 2 + down, { steps: 2 });
    await page.mouse.up();
  };
  await drag(button(page, "Move Failures"), -60, 0);
  await drag(tile(page, "Failures").locator(".corner"), 120, -38);
  await isAt("Failures", [0, 0, 9, 4]);

  await button(page, "Change Failures").click();
  await button(page, "Rename or edit").click();
  await page.getByLabel("Title").fill("5xx of $host");
  await page.keyboard.press("Enter");
  await button(page, "Change 5xx of All").click();
  await button(page, "Remove").click();
  await complete(page, 3);
  await button(page, "Undo").click();
  await tile(page, "5xx of All").waitFor();
  await button(page, "History").click();
  await button(page, "Restore").nth(2).click();
  await tile(page, "Failures").waitFor();

  // Someone else saves meanwhile.
  await page.route(
    "**/v1/dashboard",
    async route => {
      const { dashboard } = await call(`dashboards/${id}`);
      await call("dashboard", { id, dashboard: { ...dashboard, name: "Edge" } });
      await route.continue();
    },
    { times: 1 },
  );
  await button(page, "Change Failures").click();
  await button(page, "Remove").click();
  await shows(page.locator("h1"), ["Edge"]);
  await complete(page, 3);
  await button(page, "Undo").click();
  await complete(page, 4);
}

/** The suggested title follows the measure. */
async function changeMeasure(page) {
  await button(page, `Change ${BY_HOST}`).click();
  await button(page, "Rename or edit").click();
  await page.getByLabel("Question").fill("* | stats count_distinct(service_name) as distinct_service_name by host");
  await button(page, "Save").click();
  await shows(tile(page, "Distinct of service_name by host: nginx").locator("tbody .num"), ["1", "1"]);
}

async function overview(page, { access, application }) {
  await page.getByRole("link", { name: "Dashboards" }).click();
  await page.getByRole("link", { name: "app-1" }).waitFor();
  await look(page, "list");
  await page.getByRole("link", { name: "nginx" }).click();
  await shows(tile(page, "Lines by status").locator(".legend li").first(), [
    `200${written(having(access, 200).length)}`,
  ]);
  assert.equal(await page.locator("main").getByText("Duration").count(), 0, "this access log has no durations");
  await page.goBack();
  await page.getByRole("link", { name: "app-1" }).click();
  const errors = application.filter(
    ({ labels, line }) => labels.host === "app-1" && JSON.parse(line).level === "error",
  );
  await number(page, "Errors", errors.length);
  await tile(page, "Lines by http_response_status").waitFor();
  await tile(page, "Duration over time: p95 of took").locator(".curve").waitFor();
  await tile(page, "Patterns").locator(".pattern").first().waitFor();
  await tile(page, "Lines by level").locator(".chart").hover();
  await eventually(async () =>
    assert.equal(await page.locator(".tile .pointer").count(), 4, "the charts share a cursor"),
  );
  await look(page, "overview");
  await button(page, "Save as dashboard").click();
  await button(page, "Save").click();
  await page.waitForURL(/id=/);
  await number(page, "Errors", errors.length);
}

/** Panels as an import from Grafana writes them, and what they show when something is wrong. */
async function plainLogql(page, access) {
  const lines = '{service_name="nginx", host="$host"} |= "$text"';
  const total = window => `sum(count_over_time(${lines} [${window}]))`;
  const dashboard = {
    name: "Imported",
    variables: [
      { name: "host", label: "host", multiple: true },
      { name: "text" },
      { name: "window", values: ["1h", "2h"] },
    ],
    panels: [
      { title: "Once", kind: "number", query: total("$window") },
      { title: "Summed", kind: "number", query: total("$__interval"), reduce: "sum" },
      {
        title: "Rates",
        kind: "chart",
        query: `sum by (host) (rate(${lines} [5m]))`,
        legend: "at {{host}}",
        more: [{ query: "vector(0)", legend: "zero in $window" }],
      },
      { title: "Typo", kind: "top", query: NGINX, by: ["stauts"] },
    ],
  };
  const { id } = await call("dashboard", { dashboard });
  const visit = parameters => page.goto(`${nodes[0]}/dashboards?id=${id}&${new URLSearchParams(parameters)}`);
  // As a regular expression, the second host would match. As LogQL, the window would change the sum.
  const text = '"GET /cart HTTP/1.1"';
  await visit([
    ["var-host", "edge-1"],
    ["var-host", "edge-."],
    ["var-host", '"} or {a=`'],
    ["var-text", text],
    ["var-window", "1h])) * 2 #"],
  ]);
  const carts = access.filter(({ labels, line }) => labels.host === "edge-1" && line.includes(text)).length;
  for (const title of ["Once", "Summed"]) await number(page, title, carts);
  await shows(tile(page, "Rates").locator(".legend bdi"), ["at edge-1", "zero in 1h"]);
  await tile(page, "Typo")
    .getByText(/has the field stauts/)
    .waitFor();

  await visit({});
  await number(page, "Once", access.length);
  await page.route("**/api/v1/query", route => route.fulfill({ status: 504, body: "the query took too long" }));
  await button(page, "Refresh now").click();
  await tile(page, "Once").getByText("The query took too long.").waitFor();
  assert.equal(await tile(page, "Once").locator("strong").count(), 0, "the old number is gone");
  await page.unroute("**/api/v1/query");
  await order("kill 2");
  await shows(page.locator(".tile .state"), Array(4).fill("Incomplete"));
  await page.locator(".answer.warn", { hasText: "Lines may be missing in 4 of 4 panels" }).waitFor();
  await look(page, "incomplete");
}
