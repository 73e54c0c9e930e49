// A panel for the quality of a model is made in the form, and another one comes from a file.

import assert from "node:assert/strict";
import { eventually, look, nodes, push, run } from "./browser.mjs";

/** The name of the new version. It must stay text. */
const NEW = "<img src=x onerror=alert(1)>";
const FIELDS = { Words: "event:scored", Outcomes: "event:settled", Id: "order", Score: "risk", Label: "frad" };
const FROM_FILE = {
  title: "Canary",
  words: "event:scored",
  measure: "auc",
  quality: { outcome: "event:settled", id: "order", score: "risk", label: "fraud", threshold: 0.5, version: "model" },
};

await run(async open => {
  await push(orders());
  const quality = { ...FROM_FILE.quality, by: "country", min: "accuracy=0.9" };
  const body = JSON.stringify({ dashboard: { name: "Fraud", panels: [{ ...FROM_FILE, quality }] } });
  const headers = { "content-type": "application/json" };
  const saved = await (await fetch(`${nodes[0]}/logmesh/v1/dashboard`, { method: "POST", body, headers })).json();
  const page = await open(`${nodes[0]}/dashboards?id=${saved.id}`);
  const tiles = page.locator(".tiles > .tile");
  await tiles.getByText(`Fails: accuracy of "${NEW}" is 0.7500`).waitFor();
  await tiles.getByRole("row", { name: /^Largest gap .*50\.0%/ }).waitFor();
  await tiles.getByRole("heading", { name: "AUC by the time of the prediction" }).waitFor();
  await look(page, "quality");

  await page.getByRole("button", { name: "Add panel" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Quality", exact: true }).click();
  for (const [name, text] of Object.entries(FIELDS)) await dialog.getByLabel(name, { exact: true }).fill(text);
  await dialog.getByText('which lack a usable value in "frad"').waitFor();
  await dialog.getByLabel("Label", { exact: true }).fill("fraud");
  await page.keyboard.press("Enter");
  await tiles.getByRole("row", { name: /^All 800 10\.0% 88\.9%/ }).waitFor();
  await eventually(async () => assert.deepEqual(await page.locator("#answer, .state").allInnerTexts(), ["Complete."]));
});

/** Returns the lines of two versions. The new one is wrong for half of the orders from `fr`, and lacks some outcomes. */
function orders() {
  const records = [];
  const log = (time, fields) => records.push({ time, labels: { service_name: "shop" }, line: JSON.stringify(fields) });
  for (let order = 0; order < 800; order++) {
    const [isNew, fraud, isFrench] = [order >= 400, order % 2 === 0, order % 4 < 2];
    const risk = fraud !== (isNew && order % 8 < 2) ? 0.8 : 0.2;
    const time = Date.now() - 50 * 60e3 + (order % 400) * 7000;
    log(time, { event: "scored", order, model: isNew ? NEW : "v1", country: isFrench ? "fr" : "de", risk });
    if (order < 720) log(time + 60e3, { event: "settled", order, fraud });
  }
  return records;
}
