// An experiment is described in the form and shared by its address. Lines are compared with a saved baseline.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import { eventually, look, nodes, order, push, query, run } from "./browser.mjs";

/** The name of the new variant. It must stay text in the page and in the command. */
const NEW = "<img src=x onerror=alert(1)>'v2";
const UNITS = 1000;
const begin = Date.now() - 5 * 60e3;

await run(async open => {
  await push(experiment());
  const page = await open(`${nodes[0]}/experiments`);
  await fillIn(page);
  await share(await open(page.url(), { width: 380, colorScheme: "dark" }));
  await useFlag(page);
  await compareWithSaved(page);
  await loseNode(page);
});

/** Returns the lines of an experiment: 10% buy with v1, and 20% with the new variant, which is slower. */
function experiment() {
  const records = [];
  const log = (time, fields, metadata) =>
    records.push({ time, labels: { service_name: "shop" }, line: JSON.stringify(fields), metadata });
  for (let n = 0; n < 2 * UNITS; n++) {
    const [user, nth, isNew] = [`u${n}`, n >> 1, n % 2 === 1];
    const [version, country] = [isNew ? NEW : "v1", nth < 600 ? "de" : "fr"];
    log(begin, { event: "seen", user, version, country, ms: (isNew ? 50 : 40) + (nth % 5) });
    const flag = { feature_flag_key: "ranker", feature_flag_context_id: user };
    log(begin, { event: "flag" }, { ...flag, feature_flag_result_variant: nth % 10 === 1 ? "on" : "off" });
    if (nth % (isNew ? 5 : 10) === 0) log(begin + 1000, { event: "bought", user });
  }
  for (let n = 0; n < 7; n++) log(begin, { event: "seen", version: "v1" });
  return records;
}

/** Types each text, with Tab between them. */
async function type(page, ...texts) {
  for (const [at, text] of texts.entries()) {
    if (at) await page.keyboard.press("Tab");
    await page.keyboard.insertText(text);
  }
}

function verdictIs(page, text) {
  return eventually(async () => assert.equal(await page.locator(".verdict h2").innerText(), text));
}

/** Returns the rows of an outcome for all units. */
async function rowsOf(page, name) {
  const rows = await page.getByRole("region", { name }).locator("> table tbody tr").allInnerTexts();
  return rows.map(row => row.replace(/\s+/g, " ").trim());
}

async function fillIn(page) {
  await page.getByText("Is the new variant better?").waitFor();
  await look(page, "empty");
  // With the keyboard alone. The form offers the fields of the exposures.
  await page.getByLabel("Exposure").focus();
  await type(page, "event:seen", "");
  await page.locator("[name=unit] + datalist [value=user]").waitFor({ state: "attached" });
  await type(page, "user", "version", "", "event:bought");
  await page.getByLabel("Control").fill("v1");
  await page.keyboard.press("Enter");
  await verdictIs(page, "Pass");
  const [control, variant] = await rowsOf(page, "Goal");
  assert.equal(control, "v1 1,000 10.0% control");
  assert(variant.startsWith(`${NEW} 1,000 20.0% +10.0 points +100.0% +6.9 to +13.1 at any time: +`), variant);
  assert.match(variant, / better$/);
  assert.match(await page.locator(".notes").innerText(), /\b7 .*“Unit”/);
  await page.getByText("Matches the intended split").waitFor();
  const [zero, bar] = await Promise.all(
    ["tr.better .drawn", ".interval"].map(part => page.locator(part).boundingBox()),
  );
  assert(bar.x > zero.x + zero.width / 2, "the interval is drawn to the right of zero");

  await page.getByLabel("Groups").fill("country");
  await page.getByRole("button", { name: "Add a guardrail" }).press("Enter");
  const guardrail = page.getByRole("group", { name: "Guardrail 1" });
  await guardrail.locator("[name=outcome]:focus").waitFor();
  await type(page, "event:seen", "ms");
  await guardrail.getByLabel("For each unit").selectOption("mean");
  await guardrail.getByLabel("Tolerated loss").fill("5%");
  await page.keyboard.press("Enter");
  await verdictIs(page, "Fail");
  assert.match((await rowsOf(page, "Guardrail 1"))[1], / 1,000 52 \+10\.00 \+23\.8% .* worse$/);
  assert.deepEqual(await page.locator("details[open] .group").allInnerTexts(), ["de", "fr", "de", "fr"]);
  await look(page, "guardrail");

  await page.getByLabel("Final test").selectOption("true");
  await page.getByRole("textbox", { name: "Control" }).press("Enter");
  await page.locator(".verdict", { hasText: /valid once.*Covers /s }).waitFor();
  assert.match((await rowsOf(page, "Goal"))[1], /final test: \+6\.9 to \+13\.1 better$/);
  await look(page, "final");

  // The command gives the same verdict.
  const command = `${await page.locator(".cmd code").innerText()} --check >/dev/null 2>&1; echo $?`;
  const env = { PATH: `${dirname(process.env.LOGMESH)}:${process.env.PATH}`, HOME: "/nonexistent" };
  assert.equal(execFileSync("bash", ["-c", command], { env, encoding: "utf8" }), "5\n");
}

async function share(page) {
  await verdictIs(page, "Fail");
  assert.equal(await page.getByRole("group", { name: "Guardrail 1" }).getByLabel("Value").inputValue(), "ms");
  await look(page, "shared-narrow");
  assert(await page.locator("main").evaluate(main => main.scrollWidth <= main.clientWidth), "nothing is cut off");
  await page.close();
}

async function useFlag(page) {
  await page.goto(`${nodes[0]}/experiments?key=ranker&outcome=event:bought&outcome_unit=user`);
  await verdictIs(page, "No verdict");
  await page.getByText("Does not match the intended split").waitFor();
  await look(page, "wrong-split");
  await page.getByLabel("Intended split").fill("off=ninety");
  await page.keyboard.press("Enter");
  await page.locator(".answer.bad", { hasText: "split" }).waitFor();
  await page.getByLabel("Intended split").fill("off=90,on=10");
  await page.keyboard.press("Enter");
  await page.getByText("Matches the intended split").waitFor();
  await page.goBack();
  await eventually(async () => assert.equal(await page.getByLabel("Intended split").inputValue(), "off=ninety"));

  const design = "exposure=event:seen&unit=user&variant=version&control=v1&outcome=event:bought&outcome=event:crashed";
  await page.goto(`${nodes[0]}/experiments?${design}`);
  await verdictIs(page, "No verdict");
  await page.getByRole("group", { name: "Guardrail 1" }).getByLabel("Without lines").selectOption("pass");
  await page.getByRole("textbox", { name: "Control" }).press("Enter");
  await verdictIs(page, "Pass");
}

async function compareWithSaved(page) {
  const lines = (app, fields) =>
    Array.from({ length: 600 }, (_, n) => ({
      time: begin + n,
      labels: { service_name: app },
      line: JSON.stringify({ country: n % 2 ? "de" : "fr", trained_at: "2020-01-01T00:00:00Z", ...fields(n) }),
    }));
  await push([
    ...lines("training", n => ({ age: 20 + (n % 50), plan: "free", income: 1000 + (n % 7) })),
    ...lines("ranker", n => ({ age: 12 * (20 + (n % 50)), plan: n % 3 ? "free" : NEW, user_id: n % 300 })),
  ]);
  const saving = new URLSearchParams({ name: "training", query: '{service_name="training"}', each: "country" });
  const saved = await fetch(`${nodes[0]}/logmesh/v1/baseline?${saving}&since=1h`, { method: "POST" });
  assert(saved.ok, await saved.text());
  const rule = {
    alert: "Drift",
    expr: 'sum(count_over_time({service_name="ranker"} [10m]))',
    annotations: { logmesh_condition: "difference", logmesh_saved: "training", logmesh_ignore: "age" },
  };
  const old = {
    alert: "Old",
    expr: 'sum(count_over_time({service_name="ranker"} | json [10m]))',
    annotations: { logmesh_condition: "age", logmesh_max_age: "30d", logmesh_trained: "trained_at" },
  };
  const body = JSON.stringify({ name: "models", interval: "3s", rules: [rule, old] });
  const headers = { "content-type": "application/yaml" };
  const loaded = await fetch(`${nodes[0]}/loki/api/v1/rules/models`, { method: "POST", headers, body });
  assert(loaded.ok, await loaded.text());

  await page.goto(`${nodes[0]}/?query={service_name="ranker"}&compare=true`);
  await page.getByLabel("Compare with").selectOption({ label: "Saved: training" });
  const finding = text => page.locator(".diff > ul .odd", { hasText: text });
  await finding(/missing field.*income/).waitFor();
  await finding("age outside 20 to 69").waitFor();
  await page.getByRole("heading", { name: "Within country=de" }).waitFor();
  assert.match(page.url(), /saved=training/);
  await look(page, "saved-baseline");
  await page.getByRole("button", { name: "Count each once" }).click();
  await page.getByText("Compared 300 and 600 units").waitFor();
  assert.match(page.url(), /per=user_id/);
  await look(page, "units");
  await finding("new value").getByRole("button", { name: "Only these" }).click();
  await eventually(async () => assert((await query(page)).endsWith(`plan="${NEW}"`)));

  // The alert leads to the same comparison.
  await page.getByRole("link", { name: "Alerts" }).click();
  assert(await page.getByRole("link", { name: "Experiments" }).isVisible(), "what was used has left the menu");
  const alert = page.getByRole("region", { name: "Active alerts" }).locator("li", { hasText: "field=income" });
  await alert.waitFor();
  await page.getByRole("link", { name: "Lines of Old", exact: true }).waitFor();
  await page.getByText("older than 30d").waitFor();
  await look(page, "alerts");
  await alert.getByRole("link", { name: "Lines of Drift" }).click();
  await finding(/missing field.*income/).waitFor();
  assert.equal(await finding("age outside").count(), 0, "the rule ignores this field");
}

async function loseNode(page) {
  await order("kill 1");
  await page.goto(`${nodes[0]}/experiments?exposure=event:seen&unit=user&variant=version&outcome=event:bought`);
  await page.locator(".answer.warn", { hasText: "Lines may be missing" }).waitFor();
  await verdictIs(page, "No verdict");
  await look(page, "incomplete");
}
