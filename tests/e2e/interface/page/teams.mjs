// An admin gives an alert to a team. A member signs in with a provider, silences it and edits it. Another team sees nothing.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { eventually, look, looks, nodes, push, run } from "./browser.mjs";
import { call, newKey, signInAs, startProvider } from "./provider.mjs";

/** @typedef {import("playwright-core").Page} Page */

const CART = '{team="cart"}';
/** The summaries that the receiver has got. @type {string[]} */
const received = [];
const webhook = createServer(async (request, response) => {
  const { alerts } = JSON.parse(Buffer.concat(await request.toArray()).toString());
  for (const { annotations } of alerts) received.push(annotations.summary);
  response.end();
}).listen(0, "127.0.0.1");
await once(webhook, "listening");
await startProvider([newKey("a")]);

/** @type {(page: Page, name: string) => Promise<void>} */
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();
/** @type {(page: Page, name: string) => import("playwright-core").Locator} */
const rows = (page, name) => page.getByRole("region", { name }).locator("li", { hasText: "Declined" });

/** @param {string} path @param {object} value @returns {Promise<{ id?: string }>} */
async function post(path, value) {
  const { status, text } = await call(path, { method: "POST", body: JSON.stringify(value) });
  assert(status < 300, text);
  return JSON.parse(text);
}

/** @type {(alert: string, above: number) => Promise<unknown>} */
const addRule = (alert, above) =>
  post("/loki/api/v1/rules/quick", { name: alert, interval: "1s", rules: [{ alert, search: "card level:error", above }] });

/** @param {Page} page */
async function give(page) {
  await rows(page, "Rules").getByRole("button").click();
  await click(page, "Edit");
  await page.getByLabel("Team").fill(CART);
  await click(page, "Save the rule");
  await page.getByText(/^Rule "Declined": search: it reads beyond/).waitFor();
  await look(page, "refused");
  await page.getByLabel("Within").fill(CART);
  await click(page, "Save the rule");
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  await page.close();
}

/** @param {Page} page */
async function silenceAndEdit(page) {
  await rows(page, "Rules").getByRole("button").click();
  await click(page, "Silence this rule");
  await looks(page, "silence");
  await click(page, "Add the silence");
  await click(page, "Edit");
  assert.equal(await page.getByLabel("Threshold").inputValue(), "10");
  await page.getByLabel("Threshold").fill("2");
  await page.getByText("would be firing now").waitFor();
  await looks(page, "edit");
  await click(page, "Save the rule");
  await rows(page, "Active alerts").filter({ hasText: "is 3, above 2" }).getByText("silenced").waitFor();
  await page.getByRole("link", { name: "1 silenced" }).waitFor();
  await looks(page, "silenced");
  // A later alert shows that the receiver works.
  await addRule("Later", 0);
  await eventually(() => assert.deepEqual(received, ["The number of lines in 5m is 4, above 0"]));
  await page.close();
}

/** @param {Page} page */
async function seeNothing(page) {
  await page.getByText("No rules for your team yet").waitFor();
  await page.getByText("No alert is silenced").waitFor();
  await look(page, "other");
  assert.doesNotMatch(await page.locator("main").innerText(), /Declined|Later|cart/);
  const panels = [{ title: "Cart", query: CART }, { title: "In words", words: "service:cart" }];
  const { id } = await post("/logmesh/v1/dashboard", { dashboard: { name: "Shop", shared: true, panels } });
  await page.goto(`${nodes[0]}/dashboards?id=${id}`);
  await page.getByText('This query is outside your streams: you can read only {team="pay"}').waitFor();
  await page.getByText('You can read only the streams {team="pay"}, and there no line').waitFor();
  assert.doesNotMatch(await page.locator("main").innerText(), /spelling/);
  await looks(page, "panels");
  assert.equal(await page.locator(".top .badge").count(), 0);
}

await run(async open => {
  const url = `http://127.0.0.1:${webhook.address().port}`;
  await post("/logmesh/v1/alerts/receivers", { name: "pager", kind: "webhook", url, matchers: "alertname!~Logmesh.*" });
  const teams = ["cart", "cart", "cart", "pay"];
  await push(teams.map(team => ({ labels: { service_name: team, team }, line: "level=error card declined" })));
  await addRule("Declined", 10);
  for (const [account, task] of Object.entries({ operators: give, cart: silenceAndEdit, pay: seeNothing })) {
    const page = await open(`${nodes[0]}/alerts`, { ignoreHTTPSErrors: true });
    await signInAs(page, account);
    await task(page);
  }
});
