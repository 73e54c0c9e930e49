// Among the logs of real programs, the noisiest pattern is found and sampled, and the rule is undone.

import assert from "node:assert/strict";
import { eventually, look, nodes, push, run } from "./browser.mjs";
import { loadReal } from "./real.mjs";

const HOUR = 3600e3;
const labels = { service_name: "ingress", host: "edge-1" };

/** Returns the lines of nginx for probes of Kubernetes, evenly within a time range. One in 100 has failed. */
const probes = (count, from, to) =>
  Array.from({ length: count }, (_, at) => {
    const time = from + ((to - from) * at) / count;
    const [, day, month, year, clock] = new Date(time).toUTCString().split(" ");
    const request = `"GET /healthz HTTP/1.1" ${at % 100 ? 200 : 503} ${at}`;
    const head = `10.244.0.${1 + (at % 9)} - - [${day}/${month}/${year}:${clock} +0000]`;
    return { time, labels, line: `${head} ${request} "-" "kube-probe/1.31"` };
  });

await run(async open => {
  const now = Date.now();
  await loadReal();
  await push([...probes(3000, now - 47 * HOUR, now - 25 * HOUR), ...probes(9000, now - 23 * HOUR, now - 1000)]);
  // The other node tells of its disk a moment later.
  const disks = async () => (await (await fetch(`${nodes[0]}/logmesh/v1/costs?since=1s`)).json()).disks;
  await eventually(async () => assert.equal((await disks()).state, "never"));
  const page = await open(`${nodes[0]}/mesh`);
  await page.getByRole("link", { name: "Costs" }).click();
  const first = page.getByRole("region", { name: "By pattern" }).getByRole("listitem").first();
  assert.match(await first.innerText(), /^ingress .*GET \/healthz[^]*\+20\d%\s+8,910/);
  await page.locator(".answer", { hasText: "Complete." }).waitFor();
  assert.match(await page.locator(".sum").innerText(), /Disks full \(estimate\)\s+Never/);
  await look(page, "light");

  await first.getByRole("button", { name: /^Sample/ }).click();
  await page.getByText(/ records of the last 1h .* would have been sampled/).waitFor();
  await look(page, "preview");
  await page.getByRole("button", { name: "Apply on all nodes" }).click();
  await page.getByText("keeps 1 in 10 of tenant default").waitFor();
  const sampled = await stored(1000);
  assert.equal(sampled.filter(([, line]) => line.includes('" 503 ')).length, 10, "all errors are kept");
  const marked = sampled.filter(([, , extra]) => extra.structuredMetadata.logmesh_sample_rate === "10");
  assert(marked.length > 40 && marked.length < 170 && sampled.length === marked.length + 10, `${marked.length} kept`);

  await page.emulateMedia({ colorScheme: "dark" });
  await look(page, "dark");
  await page.setViewportSize({ width: 390, height: 844 });
  await look(page, "narrow-dark");
  await page.getByRole("button", { name: "Undo" }).click();
  await page.getByRole("region", { name: "Rules" }).waitFor({ state: "detached" });
  assert.equal((await stored(200)).length, 200);

  await page.emulateMedia({ colorScheme: "light" });
  await page.getByRole("button", { name: "Only api" }).click();
  await eventually(async () => assert.match(await first.innerText(), /^api /));
  await page.getByRole("button", { name: "Drop info" }).click();
  await page.getByText(/would have been dropped/).waitFor();
  await look(page, "narrow-preview");
  await estimate(open, marked.length);
});

/** Panels still say that lines were sampled when the rule is gone. */
async function estimate(open, kept) {
  const lines = '{host="edge-1000"}';
  const queries = [lines, `sum(count_over_time(${lines} [$__range]))`, '{host="edge-200"}'];
  const panels = queries.map(query => ({ kind: "number", query }));
  const body = JSON.stringify({ dashboard: { name: "Probes", panels } });
  const headers = { "content-type": "application/json" };
  const { id } = await (await fetch(`${nodes[0]}/logmesh/v1/dashboard`, { method: "POST", headers, body })).json();
  const page = await open(`${nodes[0]}/dashboards?id=${id}`);
  const shows = (selector, texts) =>
    eventually(async () => assert.deepEqual(await page.locator(selector).allTextContents(), texts));
  const numbers = n => [n + 10, n + 10, 200].map(n => n.toLocaleString("en"));
  await shows(".tile .state", ["Sampled", "Sampled"]);
  await shows(".tile strong", numbers(kept));
  for (const button of await page.getByRole("button", { name: "Estimate" }).all()) await button.click();
  await shows(".tile .state", ["Estimated", "Estimated"]);
  await shows(".tile strong", numbers(10 * kept));
  await look(page, "estimate");
}

/** Pushes new probes to the first node, and returns those that it has stored. */
async function stored(count) {
  const [host, now] = [`edge-${count}`, Date.now()];
  const records = probes(count, now - 1000, now).map(record => ({ ...record, labels: { ...labels, host } }));
  await push(records, nodes[0]);
  const headers = { "X-Loki-Response-Encoding-Flags": "categorize-labels" };
  const query = new URLSearchParams({ query: `{host="${host}"}`, limit: count, end: `${now + 1000}000000` });
  const { data } = await (await fetch(`${nodes[0]}/loki/api/v1/query_range?${query}`, { headers })).json();
  return data.result.flatMap(({ values }) => values);
}
