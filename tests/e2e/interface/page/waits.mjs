// A node freezes while the page of another one searches.

import assert from "node:assert/strict";
import { eventually, finds, look, nodes, order, push, run, search, settled } from "./browser.mjs";

await run(async open => {
  const labels = { app: "shop" };
  await push(Array.from({ length: 90 }, (_, at) => ({ time: Date.now() - 60e3, labels, line: `order ${at}` })));
  for (const url of nodes)
    await eventually(async () => {
      const members = await (await fetch(`${url}/logmesh/v1/members`)).json();
      assert(members.every(({ owed_batches }) => !owed_batches));
    });
  const page = await open();
  await settled(page);
  const waiting = page.locator(".answer.warn", { hasText: "Waiting for b." });

  /** Runs a query while node b is frozen, until `shown` is there. */
  async function check(query, shown, name) {
    await order("freeze 1");
    const searched = search(page, query);
    await waiting.getByText("Below is what the other nodes have").waitFor();
    await shown.waitFor();
    assert.equal(await page.getByText("Complete.").count(), 0);
    await page.screenshot({ path: `${process.env.SHOTS}/${name}.png` });
    await order("thaw 1");
    await searched;
    await page.getByText("Complete.").waitFor();
  }

  await check('{app="shop"} |= "order 7"', page.getByRole("treegrid").getByText("order 7").first(), "lines");
  await finds(page, 11);
  assert.equal(await page.locator("[role=treegrid] [aria-rowindex]").count(), 11);
  await check('sum(count_over_time({app="shop"}[5m]))', page.getByText("All lines").first(), "metric");
  await look(page, "complete");
});
