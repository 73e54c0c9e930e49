// All hosts of a mesh that has forwarders. There can be tens of thousands, so only the first rows are in the document.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { usePolled } from "./asked";
import { overviewOf } from "./dashboards/address";
import { BoardLink } from "./dashboards/link";
import { FindBar } from "./findbar";
import { bytes, count, length, plural, visible } from "./format";
import { getJson } from "./node";
import type * as api from "./openapi";
import { adminFlags, Command } from "./shell";
import { useSorting } from "./sorting";

type Host = api.Answers["GET hosts"][number];

/** A host, and the text in which words are looked for. */
type Listed = Host & { text: string };

interface Column {
  title: string;
  kind: string;
  /** The value by which the column sorts. */
  value: (host: Host) => string | number | null;
  /** Without it, the value is shown. */
  show?: (value: number, host: Host) => VNode | string;
}

const COLUMNS: Column[] = [
  { title: "Host", kind: "", value: ({ name }) => name, show: (_, host) => <Name {...host} /> },
  { title: "Role", kind: "dim wide", value: ({ role }) => role },
  { title: "State", kind: "st", value: rankOf, show: (_, { state }) => state },
  { title: "Version", kind: "dim wide", value: ({ version }) => version || null },
  { title: "Lag", kind: "num", value: host => host.lag_seconds, show: n => length(n * 1000) },
  { title: "Lines/s", kind: "num wide", value: host => host.lines_per_second, show: n => n.toFixed(1) },
  { title: "Rate", kind: "num wide", value: host => host.bytes_per_second, show: n => `${bytes(n)}/s` },
  { title: "Last contact", kind: "num", value: host => host.contact_seconds_ago, show: n => `${length(n * 1000)} ago` },
  { title: "Key", kind: "dim wide", value: ({ key }) => key },
];
const STATE_COLUMN = COLUMNS.findIndex(({ title }) => title === "State");

/** The worst first. */
const STATES = ["silent", "late", "live", "stopped"];
/** Rows that are shown at first. */
const ROWS_FIRST = 25;
/** Rows that each press of the button adds. */
const ROWS_MORE = 200;
/** Milliseconds between two requests. The list of a large mesh has megabytes. */
const PAUSE = 10_000;

const collator = new Intl.Collator("en", { numeric: true });

/** Within a state, hosts with notes come first. */
function rankOf({ state, notes }: Host): number {
  return 2 * STATES.indexOf(state) + (notes.length ? 0 : 1);
}

const isLacking = (state: string): boolean => state === "silent" || state === "late";

function toListed(host: Host): Listed {
  const labels = Object.entries(host.labels).map(([name, value]) => `${name}=${value}`);
  const text = [host.name, host.id, host.role, host.state, host.version, host.key, ...labels].join(" ");
  return { ...host, text: text.toLowerCase() };
}

const readHosts = async (stop: AbortSignal): Promise<Listed[]> =>
  (await getJson<Host[]>("logmesh/v1/hosts", stop)).map(toListed).sort((a, b) => collator.compare(a.name, b.name));

/** Sorts the hosts. `Table` filters them, so that typing sorts nothing. */
export function Hosts(): VNode {
  const { sort, head } = useSorting(STATE_COLUMN, false);
  const { data, error } = usePolled(readHosts, PAUSE, null);
  const sorted = data && sort(data, (host, at) => COLUMNS[at].value(host) ?? undefined);
  return (
    <section class="hosts" aria-label="Hosts">
      {error && <p class="answer warn">The list of hosts is not current: {error}</p>}
      {sorted?.some(({ role, state }) => role === "forwarder" && isLacking(state)) && <Advice />}
      {sorted && <Table sorted={sorted} heads={COLUMNS.map(({ title, kind }, at) => head(at, title, kind))} />}
    </section>
  );
}

const Advice = (): VNode => (
  <div class="away-advice">
    <p>
      <b>A forwarder that is late or silent keeps its logs, and sends them when it can.</b>
    </p>
    <Command text="logmesh status">on its host says why it does not.</Command>
    <Command text={`logmesh hosts revoke NAME${adminFlags()}`}>if the host is gone for good. Answers then no longer mention it.</Command>
  </div>
);

function Table({ sorted, heads }: { sorted: Listed[]; heads: VNode[] }): VNode {
  const [wanted, setWanted] = useState("");
  const [state, setState] = useState("");
  const [limit, setLimit] = useState(ROWS_FIRST);
  const words = wanted.toLowerCase().split(/\s+/);
  const found = sorted.filter(host => (!state || host.state === state) && words.every(word => host.text.includes(word)));
  const counts = STATES.map(name => ({ name, size: sorted.filter(host => host.state === name).length }));
  return (
    <>
      <FindBar
        name="Find a host"
        placeholder="Find a host, role, key or label"
        value={wanted}
        change={text => {
          setWanted(text);
          setLimit(ROWS_FIRST);
        }}
      >
        {counts
          .filter(({ name, size }) => size || name === state)
          .map(({ name, size }) => (
            <button
              key={name}
              type="button"
              class="btn"
              aria-pressed={state === name}
              onClick={() => {
                setState(state === name ? "" : name);
                setLimit(ROWS_FIRST);
              }}
            >
              <b>{count(size)}</b> <span class={isLacking(name) ? "lacking" : ""}>{name}</span>
            </button>
          ))}
        <span class="dim" role="status">
          {found.length < sorted.length && `${count(found.length)} of `}
          {plural(sorted.length, "host")}
        </span>
      </FindBar>
      <table class="nodes">
        <thead>
          <tr>{heads}</tr>
        </thead>
        <tbody>
          {found.slice(0, limit).map(host => (
            <Row key={host.id} host={host} />
          ))}
          {found.length > limit && (
            <tr key="rest" class="rest">
              <td colSpan={COLUMNS.length}>
                <button type="button" class="btn" onClick={() => setLimit(limit + ROWS_MORE)}>
                  Show {count(Math.min(ROWS_MORE, found.length - limit))} more
                </button>
              </td>
            </tr>
          )}
        </tbody>
      </table>
      {!found.length && <p class="note">No host matches.</p>}
    </>
  );
}

const Row = ({ host }: { host: Host }): VNode => (
  <>
    <tr class={isLacking(host.state) ? "away" : host.state === "stopped" ? "stopped" : ""}>
      {COLUMNS.map(({ title, kind, value, show }) => {
        const found = value(host);
        return (
          <td key={title} class={kind}>
            {found === null ? <span class="dim">–</span> : (show?.(+found, host) ?? visible(`${found}`))}
          </td>
        );
      })}
    </tr>
    {host.notes.length > 0 && (
      <tr class="advice">
        <td colSpan={COLUMNS.length}>{visible(host.notes.join("; "))}</td>
      </tr>
    )}
  </>
);

const Name = ({ name, id, labels }: Host): VNode => (
  <span class="node-name" title={[name, id, ...Object.entries(labels).map(label => label.join("="))].join("\n")}>
    <span class="dot" />
    <BoardLink board={overviewOf("host", name)}>
      <b>{visible(name)}</b>
    </BoardLink>
  </span>
);
