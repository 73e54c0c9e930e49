// "What is different here?" Nodes compare the selection with the rest of the range, or errors with the other lines.

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Choice, filter } from "./filter";
import { bytes, count, length, plural, share, visible } from "./format";
import { focusActive } from "./list";
import { type Filter, withStage } from "./logql";
import { members } from "./members";
import { askOwn, bounds, type Reply, toMissing } from "./node";
import { addressFor, type Answer, answer, place } from "./search";
import { nanos, type Range } from "./time";

/** The answer of `/logmesh/v1/compare`. */
interface Report {
  verdict: "different" | "alike" | "too_few_lines";
  selection: { lines: number; examined: number };
  baseline: { lines: number; examined: number };
  findings: Finding[];
}

type Finding = {
  field: string;
  sources: ("labels" | "metadata" | "query" | "json" | "logfmt")[];
  selection: number;
  baseline: number;
  with?: Finding[];
} & (
  | { kind: "value"; value: string }
  | { kind: "presence" }
  | { kind: "numbers"; percentile: number; unit: "none" | "seconds" | "bytes" }
);

const TITLE = "What is different here?";

export function toggleDifferences(): void {
  place.value = { ...place.value, compare: !place.value.compare };
  history.replaceState(null, "", addressFor(place.value));
  if (!place.value.compare) focusActive();
}

export const DifferencesButton = (): VNode => (
  <button
    type="button"
    class="btn"
    title="Compare the selection with the rest, or errors with other lines (d)"
    aria-pressed={!!place.value.compare}
    onClick={toggleDifferences}
  >
    {TITLE}
  </button>
);

export const Differences = (): VNode | null =>
  place.value.compare && answer.value?.lines ? <Panel of={answer.value} selection={place.value.selection} /> : null;

function Panel({ of, selection }: { of: Answer; selection: Range | null }): VNode {
  const panel = useRef<HTMLElement>(null);
  const [result, setResult] = useState<Reply<Report> | Error | null>(null);
  useLayoutEffect(() => panel.current!.focus(), []);
  useEffect(() => {
    const running = new AbortController();
    const show = (result: Reply<Report> | Error) => running.signal.aborted || setResult(result);
    setResult(null);
    compare(of, selection, running.signal).then(show, show);
    return () => running.abort();
  }, [of.run, selection?.[0], selection?.[1]]);
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key !== "Escape") return;
    event.stopPropagation();
    toggleDifferences();
  };
  const reply = result instanceof Error ? null : result;
  const report = reply?.data;
  const shares = report?.findings.filter(({ kind }) => kind !== "numbers").flatMap(sizesOf) ?? [];
  const names = selection ? ["Selection", "Rest of the range"] : ["Errors", "Other lines"];
  return (
    <section ref={panel} class="diff" tabIndex={0} aria-label={TITLE} onKeyDown={onKeyDown}>
      <header>
        <h2>{TITLE}</h2>
        <button type="button" class="btn" aria-label="Close the differences" onClick={toggleDifferences}>
          ✕
        </button>
        {[report?.selection, report?.baseline].map((size, at) => (
          <p key={at}>
            <i class="fill" />
            {names[at]}
            <span>{size && plural(size.lines, "line")}</span>
          </p>
        ))}
      </header>
      <div role="status">
        {!result && <p class="note waiting">Comparing…</p>}
        {result instanceof Error && <p class="answer bad">{result.message}</p>}
        {reply?.missing?.map((cause, at) => (
          <p key={at} class="answer warn">
            Incomplete: {toMissing(cause, members.value).text}
          </p>
        ))}
        {report && <p class={report.findings.length ? "sr" : "note"}>{summary(report, !!selection)}</p>}
      </div>
      <ul>
        {report?.findings.map((finding, at) => (
          <Item key={at} finding={finding} names={names} scale={Math.max(...shares)} />
        ))}
      </ul>
      {report && [report.selection, report.baseline].some(size => size.examined < size.lines) && (
        <p class="note">
          Estimated from {count(report.selection.examined)} and {count(report.baseline.examined)} random lines.
        </p>
      )}
    </section>
  );
}

function compare({ query, range }: Answer, selection: Range | null, signal: AbortSignal): Promise<Reply<Report>> {
  const params = {
    query: selection ? query : withStage(query, '| detected_level=~"error|critical|fatal"'),
    ...bounds(selection ?? range),
    baseline_query: query,
    baseline_start: nanos(range[0]),
    baseline_end: nanos(range[1]),
    // The histogram already shows the levels.
    ignore: "detected_level,level,level_extracted,severity,severity_text,severity_number",
  };
  if (selection && selection[0] <= range[0] && selection[1] >= range[1])
    return Promise.reject(new Error("The whole range is selected. Select only a part of it."));
  return askOwn<Report>("compare", params, signal);
}

function summary({ verdict, findings, selection, baseline }: Report, hasSelection: boolean): string {
  if (verdict === "different") return plural(findings.length, "difference");
  if (verdict === "alike") return "Nothing stands out. All differences are small, or chance explains them.";
  const isSmall = selection.lines <= baseline.lines;
  if (!hasSelection)
    return `Too few ${isSmall ? "errors" : "other lines"} to compare. Drag over the graph to compare a time with the rest.`;
  return isSmall ? "The selection has too few lines to compare." : "Too few lines outside the selection to compare.";
}

/** A finding. `scale` is the share of lines that fills a bar. */
function Item({ finding, names, scale }: { finding: Finding; names: string[]; scale: number }): VNode {
  const sizes = sizesOf(finding);
  const texts = sizes.map(size => measurement(finding, size));
  const whole = finding.kind === "numbers" ? Math.max(...sizes.map(Math.abs)) || 1 : scale;
  const others = finding.with?.flatMap(one => (one.kind === "value" ? `${one.field}=${quoted(one.value)}` : []));
  const also = others?.length ? visible(`with ${others.join(", ")}`) : "";
  const title = `${finding.field} ${subject(finding)}`;
  return (
    <Choice
      class="odd"
      of={finding.kind === "value" ? filterOf(finding, true) : undefined}
      only={() => choose(finding, true)}
      not={() => choose(finding, false)}
      isAmount={finding.kind === "numbers"}
      label={`${title}. ${names[0]}: ${texts[0]}. ${names[1]}: ${texts[1]}. ${also}`}
    >
      <p class="what mono" title={title}>
        <span class="dim">{finding.field}</span> {subject(finding)}
      </p>
      {sizes.map((size, at) => (
        <p key={at} class="size" style={{ "--share": Math.abs(size) / whole }}>
          {texts[at]}
        </p>
      ))}
      {also && (
        <p class="also mono" title={also}>
          {also}
        </p>
      )}
    </Choice>
  );
}

const quoted = (value: string): string => (/[\s,]/.test(value) ? `"${value}"` : value);

function subject(finding: Finding): string {
  if (finding.kind === "value") return visible(finding.value);
  if (finding.kind === "presence") return isMissing(finding) ? "is missing" : "is present";
  return finding.percentile === 50 ? "median" : `percentile ${finding.percentile}`;
}

/** A field that has become rarer is shown as the share of lines without it. */
const isMissing = ({ kind, selection, baseline }: Finding): boolean => kind === "presence" && selection < baseline;

const sizesOf = (finding: Finding): number[] =>
  [finding.selection, finding.baseline].map(size => (isMissing(finding) ? 1 - size : size));

function measurement(finding: Finding, size: number): string {
  if (finding.kind !== "numbers") return share(size, 1);
  if (finding.unit === "seconds") return size < 0.01 ? `${+(size * 1000).toPrecision(2)} ms` : length(size * 1000);
  return finding.unit === "bytes" ? bytes(size) : String(+size.toPrecision(4));
}

function choose(finding: Finding, isWanted: boolean): void {
  // On a narrow screen, the panel would cover the lines.
  if (matchMedia("(max-width: 760px)").matches) toggleDifferences();
  filter(filterOf(finding, isWanted));
}

function filterOf(finding: Finding, isWanted: boolean): Filter {
  const { field: name, sources } = finding;
  const parser = sources.filter(source => source === "json" || source === "logfmt").join(" | ") || null;
  const isLabel = finding.kind === "value" && sources.join() === "labels";
  const source = parser ? "parsed" : isLabel ? "labels" : "metadata";
  const field = { source, name, parser } as const;
  if (finding.kind === "value") return { ...field, op: isWanted ? "=" : "!=", value: finding.value };
  if (finding.kind === "presence") return { ...field, op: isWanted === isMissing(finding) ? "=" : "!=", value: "" };
  const number = finding.selection.toLocaleString("en", { useGrouping: false, maximumFractionDigits: 9 });
  return { ...field, op: ">=", value: number + { none: "", seconds: "s", bytes: "B" }[finding.unit] };
}
