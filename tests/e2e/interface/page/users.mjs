// Users of the host open the page of a node that requires no tokens.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { look, nodes, push, run } from "./browser.mjs";

/** Returns an address whose connections reach the node from a process of this user, as through `ssh -L`. */
async function asUser(id) {
  const script = `const net = require("node:net");
    const server = net.createServer(client => {
      const node = net.connect(${new URL(nodes[0]).port}, "127.0.0.1");
      for (const socket of [client, node]) socket.on("error", () => {});
      client.pipe(node).pipe(client);
    }).listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
    process.stdin.on("end", process.exit).resume();`;
  // Root opens the program, which can lie in a directory that is closed to the user.
  const relay = spawn(process.execPath, ["-e", `process.setgid(${id}); process.setuid(${id}); ${script}`]);
  return `http://127.0.0.1:${Number(await once(relay.stdout, "data"))}`;
}

const shows = page => page.locator(".row", { hasText: "a private line" }).waitFor();

await push([{ labels: { app: "shop" }, line: "a private line" }]);
await run(async open => {
  const reader = await open(await asUser(1));
  await shows(reader);
  await reader.click("#who");
  assert.match(await reader.locator("#account").innerText(), /daemon\s+Rights\s+push, read, metrics/);
  await look(reader, "reader");
  await reader.getByRole("button", { name: "Use a token" }).click();
  await reader.locator("#token").waitFor();

  const address = await asUser(65534);
  const other = await open(address);
  const refusal = other.getByRole("alert").filter({ hasText: "the Unix user nobody" });
  await refusal.waitFor();
  await look(other, "other");
  const create = ["token", "create", "--right", "read", "--link", address, "--node", nodes[0]];
  await other.goto(execFileSync(process.env.LOGMESH, create, { encoding: "utf8", stdio: "pipe" }).trim());
  await shows(other);
  assert.doesNotMatch(other.url(), /lm_/);
  await other.reload();
  await shows(other);
  await other.click("#who");
  await other.getByRole("button", { name: "Sign out" }).click();
  await refusal.waitFor();
  await other.goBack();
  await refusal.waitFor();
  assert.doesNotMatch(other.url(), /lm_/);
});
