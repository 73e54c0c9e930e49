// The view of the mesh tells the truth about nodes that restart or die, and is readable with 100 nodes.

import assert from "node:assert/strict";
import { eventually, look, nodes, order, run } from "./browser.mjs";
import { loadReal } from "./real.mjs";

const status = async () => (await fetch(`${nodes[0]}/logmesh/v1/status`)).json();
const names = page => page.locator(".node-name b").allTextContents();

await run(async open => {
  await loadReal();
  await order("kill 2");
  await order("start 2");
  await order("kill 1");
  const page = await open(`${nodes[0]}/mesh`);
  const row = name => page.locator(".nodes tr", { has: page.locator("b", { hasText: name }) });
  const cell = async (name, title) => {
    const titles = await page.locator(".nodes thead th").allTextContents();
    return row(name).locator("td").nth(titles.indexOf(title)).innerText();
  };
  await page.getByText("b is away.").waitFor();
  await eventually(async () => {
    const { members, segments } = await status();
    const stored = members.find(({ name }) => name === "c").usage.stored_bytes;
    assert(stored > segments.bytes / 10 && stored < segments.bytes * 1.1, `${stored} of ${segments.bytes} bytes`);
    assert.equal(await cell("c", "Stored"), `${Math.round(stored / 1000)} kB`);
  });
  for (const title of ["Stored", "Disk used", "Free"]) assert.equal(await cell("b", title), "–");
  const commands = await page.locator(".away-advice code").allTextContents();
  assert.deepEqual(commands, ['replace = "b"', "[node]", `logmesh forget b --node ${nodes[0]}`]);
  await look(page, "away");

  const large = hundred(await status());
  for (const [name, options] of Object.entries({ light: {}, dark: { colorScheme: "dark" }, narrow: { width: 420 } })) {
    const page = await open(`${nodes[0]}/mesh`, options);
    await page.route("**/logmesh/v1/status", route => route.fulfill({ json: large }));
    await page.route("**/logmesh/v1/members", route => route.fulfill({ json: large.members }));
    await page.reload();
    await page.getByText("95 of 100 live").waitFor();
    await look(page, `hundred-${name}`);
    if (name === "light") await findAmongHundred(page);
    await page.context().close();
  }
});

/** Returns the status of a mesh with four zones, in which five nodes are away and two have trouble with their disks. */
function hundred(real) {
  const members = Array.from({ length: 100 }, (_, at) => ({
    ...real.members[0],
    node: `12D3KooW${String(at * 7919).padStart(8, "x")}`,
    name: `${["web", "db", "worker"][at % 3]}-${at}`,
    self: at === 0,
    zone: `rack-${1 + Math.floor(at / 25)}`,
    address: `10.0.${Math.floor(at / 25)}.${10 + at}:7946`,
    state: at >= 95 ? "away" : "live",
    disk: at >= 95 ? "unknown" : at === 40 ? "full" : "writable",
    since_seconds: at >= 95 ? 470 : 86400 * 12 + 900 * at,
    owed_bytes: at >= 95 ? 4e6 * at : 0,
    usage: {
      disk_bytes: 1e12,
      free_bytes: { 40: 1e9, 70: 1e11 }[at] ?? 3e11 + 5e9 * ((at * 37) % 100),
      stored_bytes: 1e11 + 1e9 * at,
      lines_per_second: 40 * ((at * 13) % 100),
      bytes_per_second: 9000 * ((at * 13) % 100),
    },
  }));
  return { ...real, members };
}

async function findAmongHundred(page) {
  const troubled = ["db-40", "db-70", "db-97", "web-96", "web-99", "worker-95", "worker-98"];
  assert.deepEqual((await names(page)).slice(0, 7), troubled);
  assert.equal((await names(page)).length, 7 + 15);
  assert.equal(await page.locator(".away-advice").count(), 1);
  assert.equal(await page.locator(".glyph .away").count(), 1);
  const meter = page.locator("tr", { hasText: "db-70" }).locator(".disk");
  assert.equal(await meter.innerText(), "90%");
  await page.getByRole("button", { name: "Stored" }).click();
  assert.equal((await names(page))[7], "db-94");
  await page.getByRole("button", { name: "Show 78 more" }).click();
  assert.equal((await names(page)).length, 100);
  await page.getByRole("button", { name: "rack-4 20 of 25 live" }).click();
  assert.equal((await names(page)).length, 25);
  await page.getByLabel("Find a node").fill("db-13");
  assert.deepEqual(await names(page), ["db-13"]);
}
