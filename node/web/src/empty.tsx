// A mesh without logs: commands that send the first line. The page shows it as soon as it is stored.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { ALL } from "./logql";
import { ask, bounds, tenant } from "./node";
import { answer, complete, run } from "./search";
import { caller, may } from "./session";
import { adminFlags, NODE, nodeFlag, shellWord, tenantFlag } from "./shell";
import { copy } from "./toast";

/** Whether the mesh has no logs at all, as far as the nodes that answer know. */
export const isEmpty = signal(false);

const PAUSE = 1000;
/** The longest range that nodes accept by default. */
const LONGEST = 3650 * 86400e3;

const hasLogs = async (): Promise<boolean> => (await ask<string[]>("labels", bounds([Date.now() - LONGEST, Date.now() + 600e3]))).data.length > 0;

/** Looks whether there are logs outside the range, if the first answer has none. */
export async function checkEmpty(): Promise<void> {
  const isFirst = answer.value?.query === ALL && answer.value.lines?.rows.value.length === 0 && complete.value;
  if (isFirst) isEmpty.value = !(await hasLogs().catch(() => true));
}

export function Empty(): VNode {
  useEffect(() => {
    const timer = setInterval(async () => {
      if (document.hidden || !(await hasLogs().catch(() => false))) return;
      clearInterval(timer);
      await run();
      isEmpty.value = false;
    }, PAUSE);
    return () => clearInterval(timer);
  }, []);
  const [url, to] = [NODE, nodeFlag(NODE, "to") + tenantFlag()];
  const bearer = caller.value?.authenticated ? ' -H "Authorization: Bearer $LOGMESH_TOKEN"' : "";
  const headers = bearer + (tenant.value && ` -H ${shellWord(`X-Scope-OrgID: ${tenant.value}`)}`);
  const hello = `echo "hello from $(hostname)" | logmesh push --label job=hello${to}`;
  return (
    <main class="empty">
      <div>
        <h1>{may("push") ? "Send the first line" : "No lines yet"}</h1>
        <p>
          <span class="pulse" />
          Waiting at {url}. The first line appears here as soon as it is stored.
        </p>
        {bearer && <Credentials />}
        <div class="first">
          <code>{hello}</code>
          <button type="button" class="btn go" onClick={() => copy(hello, "Command")}>
            Copy
          </button>
        </div>
        <Group
          title="Or real lines"
          rows={[
            ["This host's journal", `journalctl --follow | logmesh push --label job=journal${to}`],
            ["A file, dated now", `logmesh push /var/log/dpkg.log --time-format none --label job=dpkg${to}`],
            [
              "Without the binary",
              `echo "hello" | curl${headers} --data-binary @- '${url}/logmesh/v1/lines?job=hello'`,
            ],
          ]}
        />
        <Group
          title="Or give this address to what you run already"
          rows={[
            ["Alloy, Promtail", `${url}/loki/api/v1/push`],
            ["OpenTelemetry", `${url}/otlp`],
            ["Vector, Grafana, logcli", url],
          ]}
        />
      </div>
    </main>
  );
}

/** Says how to get a token for the commands. Never shows the token of the session. */
function Credentials(): VNode {
  const [create, host] = [`logmesh token create --right push${tenantFlag()}${adminFlags()}`, caller.value?.host];
  const rows: [string, string][] = host
    ? [["On the node's host", `export LOGMESH_TOKEN=$(${create})`]]
    : [
        ["Ask an administrator for", create],
        ["Then", "export LOGMESH_TOKEN=lm_…"],
      ];
  const cert = shellWord(host?.cert_file ?? "tls.crt");
  if (NODE.startsWith("https:")) rows.unshift(["If self-signed", `export LOGMESH_CA=${cert} CURL_CA_BUNDLE=${cert}`]);
  return <Group title="Senders need a token. Shippers send it as a bearer token, or as a password" rows={rows} />;
}

const Group = ({ title, rows }: { title: string; rows: [string, string][] }): VNode => (
  <section>
    <h2>{title}</h2>
    <ul class="shells">
      {rows.map(([name, command]) => (
        <li key={name} class="shell">
          <span class="dim">{name}</span>
          <code>{command}</code>
          <button type="button" class="btn" aria-label={`Copy: ${name}`} onClick={() => copy(command, "Command")}>
            Copy
          </button>
        </li>
      ))}
    </ul>
  </section>
);
