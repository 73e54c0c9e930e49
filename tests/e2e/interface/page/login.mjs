// People sign in over TLS, with a pasted token and with a provider.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import { eventually, look, nodes, run } from "./browser.mjs";
import { call, newKey, signInAs, startProvider } from "./provider.mjs";

const provider = await startProvider([newKey("a")]);
const OPTIONS = { ignoreHTTPSErrors: true };

const send = async (tenant, body, job = "cart") =>
  assert.equal((await call(`/logmesh/v1/lines?job=${job}`, { method: "POST", tenant, body })).status, 204);
const create = async params => JSON.parse((await call(`/logmesh/v1/tokens?${params}`, { method: "POST" })).text);
const shows = (page, hasText) => page.locator(".row", { hasText }).waitFor();
const alerts = (page, hasText) => page.getByRole("alert").filter({ hasText }).waitFor();

async function paste(page, token) {
  await page.fill("#token", token);
  await page.keyboard.press("Enter");
}

async function signOut(page) {
  await page.click("#who");
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.locator("#token").waitFor();
}

async function follow(page, tenant, line) {
  const opened = page.waitForEvent("websocket");
  await page.getByRole("button", { name: "Live" }).click();
  assert.doesNotMatch((await opened).url(), /lm_|eyJ/);
  await send(tenant, line);
  await shows(page, line);
}

async function withTokens(page) {
  await page.getByText("Continue with").waitFor();
  await look(page, "sign-in");
  assert.equal(await page.evaluate(() => performance.getEntriesByType("navigation")[0].nextHopProtocol), "h2");
  await paste(page, "lm_wrong");
  await alerts(page, "unknown");
  await paste(page, (await create("right=push")).token);
  await alerts(page, "right to read");

  await paste(page, process.env.ADMIN_TOKEN);
  await page.getByText("Send the first line").waitFor();
  await page.click("#tenant");
  await look(page, "admin");
  const commands = await page.locator("main code", { hasText: /^(export|echo)/ }).allInnerTexts();
  const script = ["mkdir data", "echo $ADMIN_TOKEN > data/admin.token", ...commands].join("\n");
  const env = { PATH: `${dirname(process.env.LOGMESH)}:${process.env.PATH}`, ADMIN_TOKEN: process.env.ADMIN_TOKEN };
  execFileSync("bash", ["-eo", "pipefail", "-c", script], { env, cwd: dirname(process.env.TLS_CERT), stdio: "pipe" });
  await shows(page, "hello from");
  assert.match((await call('/loki/api/v1/query_range?query={job="hello"}')).text, /,"hello"]/, "curl has pushed");
  await page.getByLabel("Name of a tenant").fill("web");
  await page.keyboard.press("Enter");
  await shows(page, "line of the web");
  await signOut(page);

  const reader = await create('right=read&tenant=shop&name=support&selector={job="cart"}');
  await page.goto(nodes[0]);
  await paste(page, reader.token);
  const refused = [];
  page.on("response", reply => reply.status() === 403 && refused.push(reply.url()));
  await shows(page, "line of the shop");
  assert.equal(await page.locator(".row").count(), 1);
  await follow(page, "shop", "live with a token");
  await page.click("#who");
  await look(page, "reader");
  await page.getByRole("link", { name: "Mesh", exact: true }).click();
  await page.locator(".events li, .events .note").first().waitFor();
  await look(page, "reader-mesh");
  assert.deepEqual(refused, []);
  await call(`/logmesh/v1/tokens?id=${reader.id}`, { method: "DELETE" });
  await alerts(page, "Your session has ended");

  await page.goto(nodes[0]);
  await paste(page, "a+token/from,a(vault)==");
  await shows(page, "line of the shop");
  await follow(page, "shop", "live with the token of a file");
}

async function withProvider(page) {
  await signInAs(page, "strangers");
  await alerts(page, /has no rights here.*Its values: "strangers"/);
  await look(page, "no-rights");
  await signInAs(page, "shop+web");
  await shows(page, "line of the shop");
  assert.equal(page.url(), `${nodes[0]}/?since=2h`);
  await page.click("#tenant");
  await look(page, "tenants");
  await page.getByRole("link", { name: "web" }).click();
  await shows(page, "line of the web");

  const other = await page.context().newPage();
  await other.goto(nodes[0]);
  await shows(other, "line of the shop");
  await signOut(other);
  await page.locator("#token").waitFor();
  await other.close();

  // The node must not even see a code that this browser has not asked for.
  const exchanges = provider.requests["/token"];
  await page.getByText("Continue with").click();
  await page.locator("[name=account]").waitFor();
  await page.goto(`${nodes[0]}/?code=planted&state=planted`);
  await page.locator("#token").waitFor();
  assert.equal(provider.requests["/token"], exchanges);

  // The first token is short-lived. The tail must outlast it.
  provider.lifetime = 10;
  await signInAs(page, "shop+web");
  await shows(page, "line of the shop");
  const { token } = JSON.parse(await page.evaluate(() => localStorage.getItem("logmesh.session:/")));
  provider.lifetime = 3600;
  await follow(page, "shop", "before the renewal");
  await eventually(async () => assert.equal((await call("/logmesh/v1/whoami", { token })).status, 401));
  await send("shop", "after the renewal");
  await shows(page, "after the renewal");
  assert.deepEqual(page.problems, []);
}

await run(async open => {
  await send("shop", "line of the shop");
  await send("shop", "hidden by the selector", "payments");
  await send("web", "line of the web");
  await withTokens(await open(nodes[0], OPTIONS));
  await withProvider(await open(`${nodes[0]}/?since=2h`, { ...OPTIONS, width: 420, colorScheme: "dark" }));
});
