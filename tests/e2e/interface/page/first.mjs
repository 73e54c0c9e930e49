// An empty mesh shows commands. They are pasted into a shell as they are.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import { copiedBy, look, nodes, run } from "./browser.mjs";

const paste = command => {
  const env = { PATH: `${dirname(process.env.LOGMESH)}:${process.env.PATH}`, HOME: "/nonexistent" };
  return execFileSync("bash", ["-eo", "pipefail", "-c", command], { env, encoding: "utf8", timeout: 60_000 });
};

await run(async open => {
  const page = await open();
  await page.getByText("Send the first line").waitFor();
  await look(page, "empty");
  const dark = await open(nodes[0], { width: 420, colorScheme: "dark" });
  await dark.getByText("Send the first line").waitFor();
  await look(dark, "empty-narrow");
  const first = await copiedBy(page, () => page.getByRole("button", { name: "Copy", exact: true }).first().click());
  assert.match(first, /logmesh push/);
  const curl = await page.locator(".shell code", { hasText: "curl" }).innerText();
  paste(first);
  await page.locator(".row", { hasText: "hello from" }).waitFor();
  await look(page, "first-line");
  paste(curl);
  await page.getByRole("button", { name: "Run" }).click();
  await page.locator(".row").nth(1).waitFor();
  await page.getByRole("link", { name: "Mesh", exact: true }).click();
  await page.getByText("add 2 nodes for 3 copies").waitFor();
});
