// No change replaces another one unnoticed, nothing of one user stays for the next, and advice works as printed.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import { eventually, finds, look, looks, nodes, push, search, signIn } from "./browser.mjs";
import { address, button, call, param, runCases, shows } from "./cases.mjs";

/** @typedef {import("./cases.mjs").Open} Open */
/** @typedef {import("./cases.mjs").Page} Page */

const SHOP = '{service_name="shop"}';

/** @type {(open: Open, name: string, path: string) => Promise<Page>} */
async function visit(open, name, path) {
  const page = await signIn(open, nodes[0], `right=read&right=save&right=alert&name=${name}`);
  await page.goto(new URL(path, nodes[0]).href);
  return page;
}

/** @type {(page: Page, section: string, text: string) => import("./cases.mjs").Locator} */
const row = (page, section, text) => page.getByRole("region", { name: section }).locator("li", { hasText: text });
/** @type {(page: Page, titles: string[]) => Promise<void>} */
const hasPanels = (page, titles) => shows(page.locator(".tiles > .tile").getByRole("heading"), titles);
const ruleNames = async () =>
  (await call("/prometheus/api/v1/rules")).data.groups.flatMap(({ file, rules }) => (file === "page" ? rules.map(({ name }) => name) : []));

/** The commands run in another directory, with nothing in their environment. @param {Open} open */
async function theCommandsOfAnEmptyMeshRun(open) {
  const page = await open();
  await page.fill("#token", process.env.ADMIN_TOKEN);
  await page.keyboard.press("Enter");
  await page.getByText("Send the first line").waitFor();
  await looks(page, "empty");
  const [credentials, ...others] = (await page.locator(".empty code").allInnerTexts()).filter(text => !text.startsWith("http"));
  const script = ["journalctl() { echo started; }", credentials, ...others].join("\n");
  const env = { PATH: `${dirname(process.env.LOGMESH)}:${process.env.PATH}`, HOME: "/nonexistent" };
  execFileSync("bash", ["-eo", "pipefail", "-c", script], { env, cwd: "/", timeout: 60_000 });
  assert.deepEqual((await call("/loki/api/v1/label/job/values")).data, ["dpkg", "hello", "journal"]);
}

/** @param {Open} open */
async function twoUsersEditADashboard(open) {
  const line = (/** @type {number} */ n) => `level=error took=${n}00ms card of ${n % 2 ? "ann" : "bob"} declined`;
  await push([1, 2, 3].map(n => ({ labels: { service_name: "shop", team: "cart" }, line: line(n) })));
  const panels = ["One", "Two"].map(title => ({ title, kind: "number", query: SHOP }));
  const { id } = await call("/logmesh/v1/dashboard", { dashboard: { name: "Shop", panels } });
  const [first, second] = [await visit(open, "first", `/dashboards?id=${id}`), await visit(open, "second", `/dashboards?id=${id}`)];
  await button(first, "Change One").click();
  await button(first, "Remove").click();
  await hasPanels(first, ["Two"]);
  await button(second, "Change Two").click();
  await button(second, "Rename or edit").click();
  await second.getByLabel("Title").fill("Second");
  await button(second, "Save").click();
  await hasPanels(second, ["Second"]);

  await button(second, "Add panel").click();
  await second.getByLabel("Title").fill("Three");
  await second.mouse.click(5, 500);
  await button(first, "Undo").click();
  await hasPanels(first, ["One", "Second"]);
  await button(second.getByRole("dialog"), "Save").click();
  await hasPanels(second, ["One", "Second", "Three"]);

  await first.route("**/v1/dashboard", route => route.fetch().then(() => route.abort()), { times: 1 });
  await button(first, "Change One").click();
  await button(first, "Remove").click();
  await hasPanels(first, ["Second", "Three"]);
  assert.equal(await first.getByText("Nothing was changed").count(), 0);
  await button(first, "History").click();
  await first.getByText("Present").waitFor();
  await looks(first, "history");
  const { dashboard } = await call(`/logmesh/v1/dashboards/${id}`);
  await first.route("**/dashboard/undo", route => call("/logmesh/v1/dashboard", { id, dashboard: { ...dashboard, name: "Unseen" } }).then(() => route.continue()));
  await button(first, "Restore").last().click();
  await first.getByRole("dialog").getByText("meanwhile").waitFor();
}

/** @param {Open} open */
async function enterOpensAViewAndUndoRestoresIt(open) {
  const parameters = async () => (await call("/logmesh/v1/views"))[0].parameters;
  const page = await visit(open, "viewer", address({ words: "bob" }));
  await button(page, "Views").click();
  await page.getByText("No views yet").waitFor();
  await page.keyboard.type("Cards\n");
  await page.getByRole("link", { name: "Cards" }).waitFor();
  const saved = await parameters();
  for (const replaces of [false, true]) {
    await page.goto(address({ words: "ann" }));
    await button(page, "Views").click();
    await page.getByRole("link", { name: "Cards" }).waitFor();
    await page.keyboard.type(replaces ? "Cards" : "Cards\n");
    if (!replaces) await eventually(() => assert.equal(param(page, "words"), "bob"));
    assert.equal(await parameters(), saved);
  }
  await button(page, "Replace").click();
  await look(page, "replace");
  await button(page, "Replace it for all").click();
  await button(page, "Undo").waitFor();
  assert.match(await parameters(), /words=ann/);
  await button(page, "Undo").click();
  await eventually(async () => assert.equal(await parameters(), saved));
}

/** @param {Open} open */
async function aFieldIsReplacedOnlyOnRequest(open) {
  const expression = async () => (await call("/logmesh/v1/fields"))[0]?.expression;
  /** @type {(page: Page, word: string) => Promise<void>} */
  const save = async (page, word) => {
    await page.locator(".row", { hasText: "bob" }).click();
    await page.getByRole("button", { name: "Group by a word" }).click();
    await button(page.getByRole("dialog"), word).click();
    await page.getByLabel("Name of the new field").fill("holder");
    await page.getByLabel("Save it for everyone").check();
    await page.locator(".capture").first().click();
  };
  const [first, second] = [await visit(open, "one", address({ query: SHOP })), await visit(open, "two", address({ query: SHOP }))];
  await save(first, "bob");
  const saved = await eventually(async () => (await expression()) ?? assert.fail("no field"));
  await save(second, "declined");
  await second.getByText("A saved field has this name").waitFor();
  assert.equal(await expression(), saved);
  await button(second, "Replace it for all").click();
  await button(second, "Undo").waitFor();
  assert.notEqual(await expression(), saved);
  await button(second, "Undo").click();
  await eventually(async () => assert.equal(await expression(), saved));
}

/** @param {Open} open */
async function aRenamedAlertKeepsItsSilenceAndFreesItsName(open) {
  const page = await visit(open, "operator", "/");
  const create = async () => {
    await page.goto(address({ question: "service:shop | stats max(took)" }));
    await page.locator("#answer", { hasText: "Complete." }).waitFor();
    await button(page, "Alert on this").click();
    await page.getByLabel("Name", { exact: true }).fill("Slow");
    await page.getByLabel("Threshold").fill("100ms");
    await page.locator("#yaml", { hasText: "above: 0.1" }).waitFor();
    await button(page, "Create the alert").click();
    await page.waitForURL(/alerts/);
  };
  await create();
  await row(page, "Rules", "Slow").getByRole("button").click();
  await button(page, "Silence this rule").click();
  await button(page, "Add the silence").click();
  await row(page, "Silences", "Slow").waitFor();
  await button(page, "Edit").click();
  await page.getByLabel("Name", { exact: true }).first().fill("Late");
  await page.getByLabel("Threshold").fill("200ms");
  await page.getByText("That is 200 ms.").waitFor();
  await button(page, "Save the rule").click();
  await row(page, "Silences", "Late").waitFor();
  await create();
  assert.deepEqual((await ruleNames()).sort(), ["Late", "Slow"]);

  await row(page, "Rules", "Late").getByRole("button").click();
  await button(page, "Remove").dblclick();
  await button(page, "Remove").click();
  await looks(page, "remove");
  assert.equal((await ruleNames()).length, 2);
  await button(page, "Remove it for all").click();
  await page.getByText("The rule is removed").waitFor();
  await button(page, "Undo").click();
  await eventually(async () => assert.deepEqual((await ruleNames()).sort(), ["Late", "Slow"]));
}

/** @param {Open} open */
async function aTeamSeesTheSilenceOfAnAdmin(open) {
  const team = '{team="cart"}';
  const rules = [{ alert: "Declined", search: "declined", within: team, above: 0 }];
  await call("/loki/api/v1/rules/teams", { name: "cart", interval: "1s", team, rules });
  const page = await signIn(open, nodes[0], `right=read&right=alert&selector=${team}`);
  await call("/logmesh/v1/alerts/silences", { matchers: "alertname=Declined", duration: "1h" });
  await page.goto(`${nodes[0]}/alerts`);
  await row(page, "Active alerts", "Declined").getByText("silenced").waitFor();
  await row(page, "Silences", "Declined").waitFor();
}

/** @param {Open} open */
async function aKeptChartHasItsName(open) {
  const page = await visit(open, "keeper", address({ query: SHOP, view: "chart", show: "time" }));
  await button(page, "Keep this chart").click();
  await page.getByRole("dialog").getByLabel("Name").fill("エラー");
  await button(page, "Keep it").click();
  await page.getByRole("heading", { name: "Kept chart: エラー" }).waitFor();
}

/** @param {Open} open */
async function theNextUserSeesNoEarlierSearch(open) {
  const page = await visit(open, "earlier", "/");
  for (const [words, lines] of Object.entries({ hunter2: 0, "hunter2 OR bob": 1 })) {
    await search(page, words);
    await finds(page, lines);
  }
  const tab = await page.context().newPage();
  await tab.goto(page.url());
  await finds(tab, 1);
  await page.click("#who");
  await button(page, "Sign out").click();
  await tab.locator("#token").waitFor();
  await eventually(async () => assert.doesNotMatch(tab.url() + (await tab.title()), /hunter2/));
  await page.fill("#token", process.env.ADMIN_TOKEN);
  await page.keyboard.press("Enter");
  await page.locator(".row").first().waitFor();
  const everything = () => page.evaluate("location.href + document.title + document.body.innerText + JSON.stringify(localStorage)");
  await page.click("#query");
  await page.waitForTimeout(300);
  assert.doesNotMatch(await everything(), /hunter2/);
  await page.goBack();
  await page.locator(".row").nth(1).waitFor();
  assert.doesNotMatch(await everything(), /hunter2/);
}

await runCases([
  theCommandsOfAnEmptyMeshRun,
  twoUsersEditADashboard,
  enterOpensAViewAndUndoRestoresIt,
  aFieldIsReplacedOnlyOnRequest,
  aRenamedAlertKeepsItsSilenceAndFreesItsName,
  aTeamSeesTheSilenceOfAnAdmin,
  aKeptChartHasItsName,
  theNextUserSeesNoEarlierSearch,
]);
