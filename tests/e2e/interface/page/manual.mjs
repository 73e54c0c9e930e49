// From the page to the manual: the words of a search, a search of the manual, and its look in both themes and on a phone.

import assert from "node:assert/strict";
import { look, nodes, run } from "./browser.mjs";

await run(async open => {
  const page = await open();
  await page.getByRole("button", { name: "Words and keys" }).click();
  await page.getByText("timeout OR refused").waitFor();
  await look(page, "words");
  const opened = page.context().waitForEvent("page");
  await page.getByRole("link", { name: "all forms of words" }).click();
  await (await opened).getByRole("heading", { level: 1, name: "Searching with words" }).waitFor();

  const manual = await open(`${nodes[0]}/manual`, { colorScheme: "dark" });
  await look(manual, "index");
  await manual.keyboard.press("/");
  await manual.keyboard.type("leaked password\n");
  const hit = manual.locator(".hits a", { hasText: "A leaked password" });
  await hit.waitFor();
  await look(manual, "results");
  await hit.click();
  await manual.waitForURL(/guides\/erasing#a-leaked-password$/);
  assert.equal(await manual.locator("html").getAttribute("data-theme"), "dark");

  const phone = await open(`${nodes[0]}/manual/guides/charts`, { width: 390, height: 800 });
  assert(await phone.locator("main img").first().evaluate(picture => picture.naturalWidth > 0), "the picture is shown");
  await look(phone, "phone");
});
