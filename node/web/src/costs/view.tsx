// The view of costs: which services, hosts, levels and patterns write the most, and when the disks are full.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { Link } from "../alerts/active";
import { cut, Select } from "../alerts/parts";
import { useAsked } from "../asked";
import { bytes, count, moment, plural, share as percent, visible } from "../format";
import { gapsOf } from "../gaps";
import { askOwn, type Reply, tenant } from "../node";
import { go, place, placeOf } from "../search";
import { may } from "../session";
import { type Figure, Summary } from "../summary";
import { sentence } from "../translation";
import type { Amount, Breakdown, Outlook, Report, Share } from "./api";
import { Changed, type Draft, RuleDialog, Rules } from "./rules";

const RANGES = { "1h": "hour", "6h": "6 hours", "24h": "24 hours", "7d": "7 days", "30d": "30 days" };
const OVERLAP = "A line can match several patterns. Each row has all lines that its rule would match.";
/** Most nodes whose disks are listed. The answer begins with those that fill first. */
const NODES_MAX = 10;
/** The share of lines that a new sample keeps. */
const ONE_IN = 10;

const show = (to: Record<string, string>): void => void go({ view: "costs", costs: { ...place.value.costs, ...to } });

interface Asked {
  reply?: Reply<Report>;
  error?: string;
  /** Whether no further answer follows. */
  isDone?: boolean;
}

/** Asks twice, because patterns take much longer than the rest. */
function useCosts(since: string, query: string): Asked {
  const key = JSON.stringify([since, query, tenant.value]);
  const first = useAsked(signal => askOwn<Report>("costs", { since, query, patterns: 0 }, signal), key);
  const all = useAsked(async signal => first.data && askOwn<Report>("costs", { since, query }, signal), first.data ?? key);
  const error = first.error ?? all.error;
  return { reply: all.data ?? first.data, error, isDone: !!(all.data ?? error) };
}

export function Costs(): VNode {
  const { since = "24h", query = "" } = place.value.costs ?? {};
  const asked = useCosts(since, query);
  const [draft, setDraft] = useState<Draft | null>(null);
  const report = asked.reply?.data;
  const ranges = since in RANGES ? RANGES : { ...RANGES, [since]: since };
  return (
    <main class="mesh costs" aria-busy={!asked.isDone}>
      <header>
        <h1>What do my logs cost?</h1>
        {query && (
          <span class="chip">
            <bdi class="mono">{cut(query, 40)}</bdi>
            <button type="button" aria-label="Count all services" onClick={() => show({ query: "" })}>
              ✕
            </button>
          </span>
        )}
        <span class="gap" />
        <Select
          name="Time range"
          value={since}
          options={Object.entries(ranges).map(([value, text]) => [value, `Last ${text}`] as const)}
          choose={since => show({ since })}
        />
      </header>
      <State {...asked} />
      <Changed />
      {report && <Figures report={report} />}
      {report && <Tables report={report} isDone={asked.isDone} reduce={setDraft} />}
      {may("admin") && <Rules />}
      {report?.disks && <Disks nodes={report.disks.nodes} />}
      {draft && <RuleDialog draft={draft} onClose={() => setDraft(null)} />}
    </main>
  );
}

function State({ reply, error }: Asked): VNode {
  const { complete, data } = reply ?? {};
  const causes = reply ? gapsOf(reply) : [];
  const [kind, word] = error
    ? ["bad", sentence(error)]
    : !reply
      ? ["busy", "Counting the lines."]
      : !complete
        ? ["warn", "Lines may be missing, so the figures may be too low."]
        : causes.length || data?.notes.length
          ? ["warn", "Note."]
          : ["", "Complete."];
  return (
    <div class={`answer ${kind}`} role="status">
      <p>
        {kind ? <b>{word}</b> : word} {[...causes, ...(data?.notes ?? [])].map(sentence).join(" ")}{" "}
        {data && "Sizes are those of the lines, before compression and copies."}
      </p>
    </div>
  );
}

function growth(amount: Amount, total: Amount): string {
  if (!amount.previous_bytes) return total.previous_bytes ? "new" : "–";
  const change = Math.round(100 * (amount.bytes / amount.previous_bytes - 1));
  return `${change > 0 ? "+" : change < 0 ? "−" : ""}${count(Math.abs(change))}%`;
}

const about = (size: number | null): string => (size === null ? "–" : `≈ ${bytes(size)}`);

function fullIn({ state, days }: Outlook): string {
  if (days === null) return state === "full" ? "Now" : state === "never" ? "Never" : "Unknown";
  const time = days < 2 ? plural(Math.round(24 * days), "hour") : plural(Math.round(days), "day");
  return days > 3650 ? "in ≈ 10 years or more" : `in ≈ ${time}`;
}

function Figures({ report: { total, start, end, steps, disks } }: { report: Report }): VNode {
  const [from, to] = [start, end].map(Date.parse);
  const figures: Figure[] = [
    ["Logs", bytes(total.bytes), plural(total.lines, "line")],
    ["Growth", growth(total, total), `${bytes(total.previous_bytes)} in the range before`],
  ];
  if (disks) {
    const daily = disks.bytes_per_day === null ? "" : `; ${about(disks.bytes_per_day)} new per day`;
    const first = disks.nodes.length > 1 && disks.state !== "never" ? `${visible(disks.node)}: ` : "";
    figures.push(["On disks", about(disks.stored_bytes), `all tenants and copies${daily}`]);
    figures.push(["Disks full (estimate)", fullIn(disks), first + visible(disks.summary)]);
  }
  const [most, half] = [Math.max(1, ...steps), steps.length / 2];
  const bars = (first: number) =>
    steps.slice(first, first + half).map((size, at) => `M${first + at} 40v-${Math.ceil((40 * size) / most)}h.8V40`);
  return (
    <>
      <Summary figures={figures} />
      <figure>
        <svg role="img" aria-label="Bytes over time" viewBox={`0 0 ${2 * half} 40`} preserveAspectRatio="none">
          <path class="earlier" d={bars(0).join("")} />
          <path d={bars(half).join("")} />
        </svg>
        <figcaption>
          {[2 * from - to, from, to].map(time => (
            <span key={time}>{moment(time, 5)}</span>
          ))}
        </figcaption>
      </figure>
    </>
  );
}

function Tables({ report, isDone, reduce }: { report: Report; isDone?: boolean; reduce: (draft: Draft) => void }) {
  const { total, tenants, patterns } = report;
  if (!total.lines && !total.previous_lines) return <p class="note">There are no lines in this range.</p>;
  const [from, to] = [report.start, report.end].map(Date.parse);
  const lines = ({ name, selector, filter }: Share) => (
    <Link
      to={{ ...placeOf(new URLSearchParams({ query: `${selector} ${filter}`.trim() })), span: { from, to: to + 1 } }}
      name={`Lines of ${cut(name, 80)}`}
    >
      Lines
    </Link>
  );
  // A rule is for one tenant.
  const rules = (share: Share) =>
    Object.entries(tenants.length === 1 ? { Sample: ONE_IN, Drop: 0 } : {}).map(([verb, oneIn]) => (
      <button
        key={verb}
        type="button"
        class="btn"
        aria-label={`${verb} ${cut(share.name, 80)}`}
        onClick={() => reduce({ share, tenant: tenants[0], oneIn })}
      >
        {verb}
      </button>
    ));
  const narrow = ({ name, selector }: Share) => (
    <button type="button" class="btn" aria-label={`Only ${cut(name, 80)}`} onClick={() => show({ query: selector })}>
      Only
    </button>
  );
  return (
    <>
      <Table title="Pattern" total={total} rows={patterns} left_out={0} acts={row => [lines(row), rules(row)]}>
        <p class="note">
          {!isDone ? "The nodes are looking for patterns …" : patterns.length ? OVERLAP : "No patterns."}
        </p>
      </Table>
      <div class="three">
        <Table title="Service" total={total} {...report.services} acts={row => [lines(row), narrow(row)]} />
        <Table title="Host" total={total} {...report.hosts} acts={lines} />
        <Table title="Level" total={total} {...report.levels} acts={row => [lines(row), rules(row)]} />
      </div>
    </>
  );
}

interface TableProps extends Breakdown {
  title: string;
  total: Amount;
  acts: (row: Share) => ComponentChildren;
  children?: ComponentChildren;
}

const Table = ({ title, total, rows, left_out, acts, children }: TableProps): VNode => (
  <section aria-label={`By ${title.toLowerCase()}`}>
    <div class="cost titles" aria-hidden="true">
      <b>{title}</b>
      {["Bytes", "Share", "Growth", "Lines"].map(name => (
        <span key={name}>{name}</span>
      ))}
    </div>
    <ul>
      {rows.map(row => (
        <li key={row.selector + row.filter} class="cost" style={{ "--share": row.bytes / (total.bytes || 1) }}>
          <bdi dir="ltr" title={cut(row.name, 2000)}>
            {row.service && <b>{cut(row.service, 40)} </b>}
            <span class={row.name ? "mono" : "dim"}>{cut(row.name, 600) || "(none)"}</span>
          </bdi>
          <span>{bytes(row.bytes)}</span>
          <span>{percent(row.bytes, total.bytes)}</span>
          <span>
            <span class="sr">growth </span>
            {growth(row, total)}
          </span>
          <span>
            {count(row.lines)}
            <span class="sr"> lines</span>
          </span>
          <div class="acts">{row.name && acts(row)}</div>
        </li>
      ))}
    </ul>
    {left_out > 0 && <p class="note">{plural(left_out, `smaller ${title.toLowerCase()}`)} not shown.</p>}
    {children}
  </section>
);

const Disks = ({ nodes }: { nodes: Outlook[] }): VNode => (
  <section aria-label="Disks">
    <h2>Disks, estimated with retention, budgets and copies</h2>
    <ul class="entries">
      {nodes.slice(0, NODES_MAX).map(({ node, state, summary, stored_bytes, bytes_per_day, room_bytes }, at) => (
        <li key={at}>
          <span class="what">
            <span class={state === "never" ? "" : "lacking"}>
              <b>{visible(node)}</b>: {visible(summary)}
            </span>
          </span>
          {stored_bytes !== null && (
            <span class="when">
              {about(stored_bytes)} stored, {bytes_per_day !== null && `${about(bytes_per_day)} per day, `}
              {about(room_bytes)} free
            </span>
          )}
        </li>
      ))}
    </ul>
    {nodes.length > NODES_MAX && <p class="note">{plural(nodes.length - NODES_MAX, "further node")} not shown.</p>}
  </section>
);
