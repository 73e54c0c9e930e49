// Logs that are not those of the demo: an access log, the JSON of an application, one line of each real program in
// `formats/samples`, and a request that passes five services.

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { push } from "./browser.mjs";

export const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

/** Pushes all these logs to the nodes, with times in the last half hour, and returns their records. */
export async function loadReal() {
  const now = Date.now();
  const logs = {
    access: generated("access", "nginx", ["edge-1", "edge-2"], now),
    application: generated("application", "api", ["app-1", "app-2", "app-3"], now),
    samples: samples(now - 20 * 60e3),
    trace: trace(now - 5 * 60e3),
  };
  await push(Object.values(logs).flat());
  return logs;
}

function generated(kind, service_name, hosts, now) {
  const options = ["generate", "--kind", kind, "--size", "500kB", "--since", "30m"];
  const lines = execFileSync(process.env.LOGMESH, options, { encoding: "utf8" }).trimEnd().split("\n");
  return lines.map((line, at) => ({
    time: Math.round(now - 30 * 60e3 * (1 - at / lines.length)),
    labels: { service_name, host: hosts[at % hosts.length] },
    line,
  }));
}

/** The label `format` has the name of each sample. */
function samples(start) {
  const read = name => readFileSync(`${process.env.REPOSITORY}/tests/e2e/ingest/formats/samples/${name}.toml`, "utf8");
  const tables = ["captured", "files"].flatMap(name => read(name).split("[[format]]").slice(1));
  return tables.flatMap((table, at) => {
    const [, lines, literal, basic] = /^text = (?:'''\n?([^]*?)'''|'(.*)'$|("(?!"").*")$)/m.exec(table) ?? [];
    const line = lines ?? literal ?? (basic && JSON.parse(basic));
    const labels = { service_name: "programs", format: /^name = "(.*)"/m.exec(table)[1] };
    return line ? [{ time: start + 1000 * at, labels, line: line.replaceAll("␛", "\x1b") }] : [];
  });
}

/** Each service writes the id in its own way. The only error has it in its metadata. */
function trace(start) {
  const json = fields => JSON.stringify({ level: "info", ...fields });
  return [
    [0, "gateway", `level=info msg="request received" route=/checkout trace_id=${TRACE}`],
    [12, "checkout", json({ message: "order created", traceId: TRACE, order: 7001 })],
    [47, "stock", `INFO [stock,${TRACE},00f067aa0ba902b7] 3 items reserved`],
    [2047, "payments", "ERROR Card declined: no free connection to the bank", { trace_id: TRACE }],
    [2051, "mailer", json({ msg: "apology queued", traceparent: `00-${TRACE}-53995c3f42cd8ad8-01` })],
  ].map(([after, service_name, line, metadata]) => ({
    time: start + after,
    labels: { service_name, host: `${service_name}-1` },
    line,
    metadata,
  }));
}
