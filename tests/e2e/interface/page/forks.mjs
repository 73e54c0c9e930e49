// Two browsers change a dashboard on both sides of a partition.

import assert from "node:assert/strict";
import { eventually, looks, nodes, order, push, run } from "./browser.mjs";
import { button, call, shows } from "./cases.mjs";

/** @typedef {import("./cases.mjs").Page} Page */

/** @type {(page: Page, titles: string[]) => Promise<void>} */
const hasPanels = (page, titles) => shows(page.locator(".tiles > .tile").getByRole("heading"), titles);

/** @type {(page: Page, from: string, to: string) => Promise<void>} */
async function rename(page, from, to) {
  await button(page, `Change ${from}`).click();
  await button(page, "Rename or edit").click();
  await page.getByLabel("Title").fill(to);
  await button(page, "Save").click();
  await button(page, `Change ${to}`).waitFor();
}

await run(async (/** @type {import("./cases.mjs").Open} */ open) => {
  await push([{ labels: { app: "shop" }, line: "sold" }]);
  const panels = ["One", "Two", "Three"].map(title => ({ title, kind: "number", query: '{app="shop"}' }));
  const { id } = await call("/logmesh/v1/dashboard", { dashboard: { name: "Shop", panels } });
  /** @type {(node: string) => Promise<{ version: string, dashboard: { panels: { title: string }[] } }>} */
  const read = node => call(`/logmesh/v1/dashboards/${id}`, undefined, node);
  const agreed = () =>
    eventually(async () => {
      const [a, b] = await Promise.all(nodes.map(read));
      assert.equal(a.version, b.version);
      return a.dashboard.panels.map(({ title }) => title);
    });
  await agreed();
  const pages = await Promise.all(nodes.map(node => open(`${node}/dashboards?id=${id}`)));
  await order("cut 1");
  for (const [at, side] of ["East", "West"].entries()) {
    await rename(pages[at], panels[at].title, side);
    await rename(pages[at], "Three", `Three ${side}`);
  }
  await order("heal 0");

  await eventually(async () => assert.deepEqual((await agreed()).slice(0, 2), ["East", "West"]));
  const kept = (await agreed())[2];
  for (const page of pages) {
    await button(page, "Refresh now").click();
    await hasPanels(page, ["East", "West", kept]);
    await page.getByRole("alert").filter({ hasText: "changed on two nodes at once" }).waitFor();
  }
  await looks(pages[0], "lost");
  await button(pages[0], "Restore the lost version").click();
  const restored = ["East", "West", kept === "Three East" ? "Three West" : "Three East"];
  await hasPanels(pages[0], restored);
  assert.deepEqual(await agreed(), restored);
  await button(pages[1], "Refresh now").click();
  await pages[1].getByText("changed on two nodes at once").waitFor({ state: "detached" });
});
