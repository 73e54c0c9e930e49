// A mesh without logs: commands that send the first line. The page shows it as soon as it is stored.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { ALL } from "./logql";
import { ask, bounds, tenant } from "./node";
import { answer, complete, run } from "./search";
import { HOME } from "./send";
import { caller, may } from "./session";
import { shellWord } from "./shell";
import { copy } from "./toast";

/** Whether the mesh has no logs at all, as far as the nodes that answer know. */
export const isEmpty = signal(false);

const PAUSE = 1000;
const LONGEST = 30 * 86400e3;

async function hasLogs(): Promise<boolean> {
  const now = Date.now();
  return (await ask<string[]>("labels", bounds([now - LONGEST, now + 600e3]))).data.length > 0;
}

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
  const url = HOME.href.replace(/\/$/, "");
  const address = /^http:\/\/(127\.0\.0\.1|localhost):3100$/.test(url) ? "" : ` --to ${url}`;
  const of = tenant.value ? ` --tenant ${shellWord(tenant.value)}` : "";
  const to = address + of;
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
        {bearer && <Credentials flags={` --node ${url}${of}`} />}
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
            ["A file", `logmesh push /var/log/dpkg.log --label job=dpkg${to}`],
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
function Credentials({ flags }: { flags: string }): VNode {
  const create = `logmesh token create --right push${flags}`;
  const rows: [string, string][] = may("admin")
    ? [["On the node's host", `export LOGMESH_TOKEN=$(${create} --token-file data/admin.token)`]]
    : [
        ["Ask an administrator for", create],
        ["Then", "export LOGMESH_TOKEN=lm_…"],
      ];
  if (HOME.protocol === "https:") rows.unshift(["If self-signed", "export LOGMESH_CA=tls.crt CURL_CA_BUNDLE=tls.crt"]);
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
