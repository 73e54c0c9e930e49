// The same search with the keyboard alone.

import assert from "node:assert/strict";
import { eventually, look, push, query, run, settled, shop } from "./browser.mjs";

await run(async open => {
  const records = shop();
  await push(records);
  const page = await open();
  const press = async (...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  const focused = selector =>
    eventually(async () =>
      assert(await page.evaluate(selector => document.activeElement.matches(selector), selector), selector),
    );
  await page.locator(".row").nth(5).waitFor();

  // Completions write the query.
  await press("/");
  await focused("#query");
  await page.keyboard.type("{service");
  await page.locator("#complete [aria-selected=true]", { hasText: "service_name" }).waitFor();
  await press("Enter");
  await page.locator("#complete li", { hasText: "payments" }).waitFor();
  await page.keyboard.type("pay");
  await eventually(async () => assert.equal(await page.locator("#complete li").count(), 1));
  await page.locator("#complete [aria-selected=true]").waitFor();
  await look(page, "completion");
  await press("Tab");
  await page.keyboard.type("}");
  await press("Enter");
  await eventually(async () => assert.match(page.url(), /payments/));
  assert.equal(await query(page), '{service_name="payments"}');

  // To the last error, into its fields, and a filter from there.
  await settled(page);
  await focused(".row");
  await press("N");
  await focused(".row.error");
  // Both keys arrive within one frame, as on a busy computer. The first must not take the focus back later.
  await page.evaluate(async () => {
    for (const key of ["Enter", "ArrowRight"]) {
      document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
      await Promise.resolve();
    }
    for (let n = 0; n < 3; n++) await new Promise(requestAnimationFrame);
  });
  await focused(".row.open.error .detail *");
  await press(...Array(6).fill("ArrowDown"));
  await focused(".detail .pair");
  await look(page, "fields-of-a-line");
  await press("ArrowDown", "i");
  await eventually(async () =>
    assert.match(await query(page), /^\{service_name="payments"\} \| logfmt \| \w+="[^"]+"$/),
  );
  await settled(page);
  await focused(".row");
  for (const [key, state] of [
    ["g", ".row[aria-rowindex='1']:focus"],
    ["j", ".row[aria-rowindex='2']:focus"],
    ["n", ".row.error[aria-rowindex='3']:focus"],
    ["k", ".row[aria-rowindex='2']:focus"],
    ["G", ".row:last-child:focus"],
    ["w", "#list.wrap"],
    ["o", "text=Newest first"],
    ["o", "text=Oldest first"],
    ["w", "#list:not(.wrap)"],
  ]) {
    await press(key);
    await page.locator(state).waitFor();
  }

  // A field is found by its name.
  await press("f");
  await focused("#find");
  await page.keyboard.type("wait");
  await eventually(async () => assert.equal(await page.locator(".field").count(), 1));
  await press("Escape");
  await focused(".row");

  // A stretch of the graph is selected and becomes the range.
  await page.locator("#plot").focus();
  await press("ArrowLeft");
  for (let n = 0; n < 60; n++) await press("Shift+ArrowLeft");
  await page.keyboard.down("Shift");
  await page.keyboard.up("Shift");
  await page.locator(".chip").waitFor();
  await look(page, "selection");
  await press("z");
  await eventually(async () => assert.match(page.url(), /start=.*end=/));

  // Another range, the lines around one, and back.
  await press("t");
  await focused(".pop input");
  await look(page, "range");
  await page.keyboard.type("2h");
  await press("Enter");
  await eventually(async () => assert.match(page.url(), /since=2h/));
  await settled(page);
  await press("g", "a");
  await page.locator(".row.on.open").waitFor();
  await settled(page);
  await press("Escape");
  await page.locator(".row.on.open").waitFor({ state: "detached" });
  await press("Escape");
  await eventually(async () => assert.match(page.url(), /since=2h/));

  await press("?");
  await page.getByRole("dialog", { name: "Words and keys" }).waitFor();
  await look(page, "help");
  await press("Escape", "m");
  await page.locator(".nodes tbody tr").first().waitFor();
  await press("m");
  await page.locator(".row").nth(2).waitFor();

  // Tab reaches every group once, in the order of the page.
  await page.locator("#query").focus();
  const order = [];
  for (let n = 0; n < 18; n++) {
    await press("Tab");
    order.push(await page.evaluate(() => document.activeElement.id || document.activeElement.className.split(" ")[0]));
  }
  const groups = ["plot", "find", "row"].map(name => order.indexOf(name));
  assert(groups.every(at => at >= 0) && groups[0] < groups[1] && groups[1] < groups[2], order.join());
});
