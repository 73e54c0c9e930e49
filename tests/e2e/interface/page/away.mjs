// A node is killed while the page of another one is open.

import assert from "node:assert/strict";
import { eventually, look, nodes, order, push, run, settled, shop } from "./browser.mjs";

await run(async open => {
  await push(shop());
  // Without copies of all its batches, the others cannot tell until when the lines of a node are included.
  for (const url of nodes)
    await eventually(async () => {
      const members = await (await fetch(`${url}/logmesh/v1/members`)).json();
      assert(members.every(({ owed_batches }) => !owed_batches));
    });
  const page = await open();
  await page.getByLabel("3 of 3 nodes are live").waitFor();
  await page.getByText("Complete.").waitFor();
  await settled(page);
  await order("kill 1");
  const begun = Date.now();
  await page
    .locator(".answer.warn")
    .getByText(/Lines that b received after .*\d may be missing/)
    .waitFor();
  console.log(`the banner appeared after ${Date.now() - begun} ms`);
  await page.locator(".gone", { hasText: "b away" }).waitFor();
  await page.keyboard.press("d");
  await page.locator(".diff", { hasText: "Incomplete: node b" }).waitFor();
  await look(page, "away");
  await page.keyboard.press("d");
  await page.getByRole("link", { name: "What to do" }).click();
  await page.getByText("logmesh forget b").waitFor();
  await page.locator(".events li", { hasText: "b is away" }).waitFor();
  await look(page, "mesh-away");
  await page.goBack();
  await page.locator(".answer.warn").waitFor();
  await order("start 1");
  await page.getByText("Complete.").waitFor();
  assert.equal(await page.locator(".gone").count(), 0);

  // The node that serves the page goes away itself.
  await order("kill 0");
  await page.locator(".answer.bad").getByText("does not answer").waitFor();
  await look(page, "silent");
  await order("start 0");
  await page.getByText("Complete.").waitFor();
});
