// A member and its forwarder: answers name a late forwarder, and one host is found among ten thousand with the keyboard.

import assert from "node:assert/strict";
import { eventually, look, nodes, order, push, run, settled } from "./browser.mjs";

const [member, forwarder] = nodes;
const names = page => page.locator(".hosts .node-name b").allTextContents();
const says = (page, selector, pattern) =>
  eventually(async () => assert.match(await page.locator(selector).innerText(), pattern));

await run(async open => {
  const signIn = async (path, options) => {
    const page = await open(member + path, options);
    await page.fill("#token", process.env.ADMIN_TOKEN);
    await page.keyboard.press("Enter");
    await page.locator("header.top").waitFor();
    return page;
  };
  await push([{ labels: { app: "web" }, line: "sent by the forwarder" }], forwarder, {});
  const own = await open(forwarder);
  await says(own, "#answer", /^Only this host\. This node is a forwarder/);
  await look(own, "forwarder");
  await own.keyboard.press("m");
  await says(own, ".sum", /web-1[^]*searches only this host[^]*members have confirmed all records/);
  await look(own, "delivery");
  await own.context().close();

  const page = await signIn("/");
  await page.getByText("sent by the forwarder").waitFor();
  await says(page, "#answer", /^Complete, except for the last seconds of forwarders/);
  await order("kill 1");
  await eventually(async () => {
    await page.locator(".ask .go").click();
    await page.waitForTimeout(500);
    await settled(page);
    assert.match(await page.locator("#answer").innerText(), /^Lines of web-1 may be missing\. Those of web-1 are incl/);
  });
  assert.doesNotMatch(await page.locator("#answer").innerText(), /Complete|Older lines/);
  await says(page, ".gone", /web-1 late/);
  await look(page, "late");
  await page.getByRole("link", { name: "What to do" }).click();
  await says(page, ".hosts tbody", /^\s*web-1\s+forwarder\s+silent[^]*\ba\s+member\s+live/);
  await look(page, "silent");
  await page.context().close();

  for (const [name, options] of Object.entries({ light: {}, narrow: { width: 420, colorScheme: "dark" } })) {
    const page = await signIn("/mesh", options);
    await page.route("**/logmesh/v1/hosts", route => route.fulfill({ json: tenThousand() }));
    await page.reload();
    await page.getByText("10,000 hosts").waitFor();
    await look(page, `many-${name}`);
    if (name === "light") await findAmongMany(page);
    await page.context().close();
  }
});

function tenThousand() {
  return Array.from({ length: 10_000 }, (_, at) => ({
    name: `${["web", "db", "worker"][at % 3]}-${at}`,
    id: String(at * 7919).padStart(16, "0"),
    role: "forwarder",
    state: at >= 9997 ? "silent" : at === 4711 ? "late" : at % 1000 === 1 ? "stopped" : "live",
    version: "0.2.0",
    contact_seconds_ago: at >= 9997 ? 600 : at % 15,
    lag_seconds: at === 4711 ? 7200 : at >= 9997 ? 601 : at % 15,
    lines_per_second: (at * 37) % 1000,
    bytes_per_second: ((at * 37) % 1000) * 150,
    key: "fleet",
    labels: { env: at % 2 ? "prod" : "test" },
    notes: at === 5 ? ["<img src=x onerror=alert(1)> \x1b[2J is only text"] : [],
  }));
}

async function findAmongMany(page) {
  const begins = expected => eventually(async () => assert.deepEqual((await names(page)).slice(0, expected.length), expected));
  await begins(["db-9997", "web-9999", "worker-9998", "db-4711"]);
  assert.equal((await names(page)).length, 25, "only the first rows are in the document");
  await page.keyboard.press("/");
  await page.keyboard.type("SILENT env=prod");
  await page.getByText("2 of 10,000 hosts").waitFor();
  await begins(["db-9997", "web-9999"]);
  await page.getByLabel("Find a host").fill("worker-5");
  await page.getByText("<img src=x onerror=alert(1)> \\x1b[2J is only text").waitFor();
  await page.getByLabel("Find a host").fill("");
  const lag = page.locator(".hosts").getByRole("button", { name: "Lag" });
  while (!(await lag.evaluate(button => button === document.activeElement))) await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await begins(["db-4711", "db-9997"]);
  await page.getByRole("button", { name: "Show 200 more" }).press("Enter");
  await eventually(async () => assert.equal((await names(page)).length, 225));
  await page.getByRole("button", { name: "10 stopped" }).press("Enter");
  await page.getByText("10 of 10,000 hosts").waitFor();
  for (const button of ["10 stopped", "Host", "Rate"]) {
    const took = await page.locator(".hosts").getByRole("button", { name: button, exact: true }).evaluate(async element => {
      const began = performance.now();
      element.click();
      await new Promise(resolve => setTimeout(resolve));
      return performance.now() - began;
    });
    console.log(`a click on "${button}" took ${Math.round(took)} ms`);
  }
}
