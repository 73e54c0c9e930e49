// What all scripts need: a browser that reports everything that is wrong, a log store with lines, and checks.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

export const nodes = process.argv.slice(2);
/** The headers with the right to do everything. */
export const admin = process.env.ADMIN_TOKEN ? { authorization: `Bearer ${process.env.ADMIN_TOKEN}` } : {};
/** Most milliseconds of a wait. Only a failing test waits so long, or one on a very busy machine. */
const DEADLINE = +(process.env.LOGMESH_TEST_PAGE_DEADLINE ?? 60_000);
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const answers = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** Runs `check` in a browser, closes it, and ends the process. */
export async function run(check) {
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking"],
  });
  let page = null;
  try {
    await check(async (url = nodes[0], options = {}) => (page = await open(browser, url, options)));
    await browser.close();
    process.exit(0);
  } catch (error) {
    console.error(error);
    await page?.screenshot({ path: `${process.env.SHOTS}/failed.png` }).catch(() => {});
    await browser.close();
    process.exit(1);
  }
}

async function open(browser, url, { width = 1440, height = 900, ...options }) {
  const context = await browser.newContext({ viewport: { width, height }, locale: "en", ...options });
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  const page = await context.newPage();
  page.setDefaultTimeout(DEADLINE);
  const hosts = [url, process.env.LOGMESH_OIDC_ISSUER ?? url].map(address => new URL(address).host);
  page.problems = [];
  page.on("pageerror", error => page.problems.push(`error: ${error}`));
  page.on("dialog", dialog => page.problems.push(`dialog: ${dialog.message()}`));
  page.on(
    "request",
    request =>
      hosts.includes(new URL(request.url()).host) ||
      /^(data|blob):/.test(request.url()) ||
      page.problems.push(request.url()),
  );
  // The browser itself reports refused queries and lost connections; the page shows them.
  page.on(
    "console",
    message =>
      message.type() === "error" &&
      !/Failed to load|WebSocket|ERR_/.test(message.text()) &&
      page.problems.push(message.text()),
  );
  await page.goto(url);
  return page;
}

/** Takes a screenshot and checks the accessibility of what it shows. */
export async function look(page, name) {
  await page.waitForTimeout(150);
  await page.screenshot({ path: `${process.env.SHOTS}/${name}.png` });
  // The page's policy forbids scripts from elsewhere, but not those of the test.
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(`${axe}; 0`);
  const found = await page.evaluate(`axe.run(document, { resultTypes: ["violations"] }).then(result =>
    result.violations.map(({ id, nodes }) => id + ": " + nodes.slice(0, 3).map(node => node.html.slice(0, 200) + " " + node.failureSummary).join("; ")))`);
  assert.deepEqual(found, [], `${name}: findings of the accessibility checker`);
  assert.deepEqual(page.problems, [], name);
  const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert(wide <= 0, `${name}: the page is ${wide} pixels wider than the window`);
}

/** Looks at the page in light, and in dark at the width of a phone. */
export async function looks(page, name) {
  await look(page, name);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 844 });
  await look(page, `${name}-narrow`);
  await page.setViewportSize({ width: 1440, height: 900 });
  await page.emulateMedia({ colorScheme: "light" });
}

/** Waits until a node knows the token in `headers`. */
export function accepts(url, headers) {
  return eventually(async () => assert((await fetch(`${url}/logmesh/v1/whoami`, { headers })).ok));
}

/** Opens the page of a node with a new token, and waits for its first line. */
export async function signIn(open, url, rights, options) {
  const created = await fetch(`${nodes[0]}/logmesh/v1/tokens?${rights}`, { method: "POST", headers: admin });
  const { token } = await created.json();
  await accepts(url, { authorization: `Bearer ${token}` });
  const page = await open(url, options);
  await page.fill("#token", token);
  await page.keyboard.press("Enter");
  await page.locator(".row").first().waitFor();
  return page;
}

/** Returns the text in the query field. */
export const query = page =>
  page.locator("#query").evaluate(field => (field.querySelector(".cm-placeholder") ? "" : field.textContent));

export async function search(page, text) {
  await fill(page, text);
  await page.locator(".ask .go").click();
}

/** Replaces the query. The editor can restore its own selection after the browser has selected the old text. */
export const fill = (page, text) =>
  eventually(async () => {
    await page.fill("#query", text);
    assert.equal(await query(page), text);
  });

/** Presses a button that appears under the pointer. Its value can move at any time, as answers arrive in parts. */
export async function choose(value, name) {
  const button = value.getByRole("button", { name, includeHidden: true });
  await eventually(async () => {
    await value.hover();
    assert(await button.isVisible(), `the button "${name}" appears`);
  });
  await button.evaluate(element => {
    element.focus();
    element.click();
  });
}

/** Runs `act`, and returns the text that it puts into the clipboard, which happens a moment later. */
export async function copiedBy(page, act) {
  await page.evaluate(() => navigator.clipboard.writeText(""));
  await act();
  return eventually(async () => (await page.evaluate(() => navigator.clipboard.readText())) || assert.fail("no text"));
}

/** Waits until the nodes have counted everything that the page shows. */
export const settled = page => page.waitForFunction(() => !document.querySelector("main[aria-busy=true], .progress"), null, { timeout: 90_000 });

export const found = async page => +(await page.locator("#total").innerText()).replaceAll(",", "");

/** Waits until the page has found this many lines, and only them. */
export async function finds(page, n) {
  await eventually(async () => assert.equal(await found(page), n));
  await settled(page);
}

/** Repeats `check` until it succeeds. */
export async function eventually(check, milliseconds = DEADLINE) {
  const end = Date.now() + milliseconds;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
      await new Promise(resolve => setTimeout(resolve, 50));
    }
  }
}

/** Asks the test to kill or start a node. */
export async function order(text) {
  console.log(text);
  assert.equal((await answers.next()).value, "done");
}

/** Pushes records, each with its labels, to the nodes in turn. */
export async function push(records, url, credentials = admin) {
  const shares = nodes.map(() => new Map());
  records.forEach(({ time = Date.now(), labels, line, metadata }, at) => {
    const streams = shares[at % nodes.length];
    const key = JSON.stringify(labels);
    if (!streams.has(key)) streams.set(key, { stream: labels, values: [] });
    const ns = `${Math.round(time)}${String(at % 1e6).padStart(6, "0")}`;
    streams.get(key).values.push(metadata ? [ns, line, metadata] : [ns, line]);
  });
  for (const [at, streams] of shares.entries()) {
    if (!streams.size) continue;
    const body = JSON.stringify({ streams: [...streams.values()] });
    const reply = await fetch(`${url ?? nodes[at]}/loki/api/v1/push`, {
      method: "POST",
      headers: { "content-type": "application/json", ...credentials },
      body,
    });
    assert.equal(reply.status, 204, await reply.text());
  }
}

/** Returns half an hour of a web shop. For six minutes, payments fail because a pool has no free connection. */
export function shop(now = Date.now()) {
  const records = [];
  const [from, bad] = [now - 30 * 60e3, [now - 16 * 60e3, now - 10 * 60e3]];
  const pods = { web: ["web-7kq2p", "web-m4xzt"], payments: ["payments-q6t8j"], cart: ["cart-j5n2r"] };
  for (let time = from, n = 0; time < now - 1000; time += 300, n++) {
    const isBad = time > bad[0] && time < bad[1];
    const service = isBad && n % 2 ? "payments" : ["web", "web", "cart", "web", "payments"][n % 5];
    const labels = { service_name: service, pod: pods[service][n % pods[service].length], namespace: "shop" };
    const took = isBad && n % 2 ? 2000 + (n % 90) : 5 + ((n * 7) % 60);
    const line =
      service === "cart"
        ? JSON.stringify({
            level: n % 40 ? "info" : "debug",
            msg: "cart updated",
            cart: { items: n % 7, user: `u${n}` },
            took_ms: took,
          })
        : service === "payments"
          ? isBad && n % 2
            ? `level=error msg="no free connection" pool=ledger in_use=64 waiting=${n % 128} took=${took}ms`
            : `level=info msg="payment done" order=${480000 + n} took=${took}ms`
          : `level=${n % 50 ? "info" : "warn"} method=${n % 3 ? "GET" : "POST"} route=${["/", "/cart", "/products/:id"][n % 3]} status=${n % 50 ? 200 : 404} took=${took}ms`;
    records.push({ time, labels, line });
  }
  return records;
}
