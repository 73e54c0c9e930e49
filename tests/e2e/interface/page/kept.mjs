// A chart is kept, and filled from the logs. Its rule shows it for a year, with its gaps.

import assert from "node:assert/strict";
import { look, nodes, push, run } from "./browser.mjs";

const HOUR = 3600e3;
const end = Math.floor(Date.now() / HOUR) * HOUR;
await push(
  Array.from({ length: 48 }, (_, at) => ({
    time: end - 3 * HOUR - ((at + 1) * HOUR) / 4,
    labels: { app: "shop" },
    line: `status=${at % 4 ? 200 : 500}`,
  })),
);

await run(async (/** @type {(url: string) => Promise<import("playwright-core").Page>} */ open) => {
  const params = new URLSearchParams({ query: '{app="shop"}', since: "24h", view: "chart", by: "status", show: "time" });
  const page = await open(`${nodes[0]}/?${params}`);
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Keep this chart" }).click();
  await dialog.getByLabel("Name").fill("Shop statuses");
  assert.equal(await dialog.getByLabel("Keep for").inputValue(), "400d");
  await look(page, "keeping");
  await dialog.getByRole("button", { name: "Keep it" }).click();
  await dialog.getByText("Samples are kept for 400d", { exact: true }).waitFor();
  assert.match(await dialog.locator("tbody").innerText(), /200\s+2\.\d+\s+0\s+3\s[^]*500\s+0\.\d+\s+0\s+1\s/);
  await look(page, "kept");

  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 900 });
  await page.goto(`${nodes[0]}/alerts`);
  await page.getByRole("button", { name: "Shop statuses" }).click();
  await page.getByRole("button", { name: "Kept chart" }).click();
  await dialog.getByLabel("Range").selectOption({ label: "365 d" });
  await dialog.getByText("364 points without samples").waitFor();
  assert.match(await dialog.locator("tbody").innerText(), /200\s+36\s/);
  assert.equal(await dialog.locator("svg .doubt-incomplete").count(), 1);
  await look(page, "year-narrow");
});
