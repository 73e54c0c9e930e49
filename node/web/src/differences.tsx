// "What is different here?" Nodes compare the selection with the rest of the range, errors with the other lines, or
// the lines with a saved baseline.

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { cut, Select } from "./alerts/parts";
import { useAsked } from "./asked";
import { type Finding, Findings } from "./finding";
import { count, plural, visible } from "./format";
import { gapsOf } from "./gaps";
import { focusActive } from "./list";
import { withStage } from "./logql";
import { askOwn, bounds, getJson, type Reply } from "./node";
import type * as api from "./openapi";
import { adjust, type Answer, answer, place } from "./search";
import { describeBounds, nanos, type Range } from "./time";

/** Only a comparison with a saved baseline has all fields of `Drift`. */
type Report = api.Answers["GET compare"]["data"] & Partial<api.Drift>;
type Baseline = api.Answers["GET baselines"][number];

const TITLE = "What is different here?";
/** The fields that the histogram already shows. */
const LEVELS = "detected_level,level,level_extracted,severity,severity_text,severity_number";

export function toggleDifferences(): void {
  adjust({ compare: !place.value.compare, options: {} }, false);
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
  const { saved, options = {} } = place.value;
  const { unit = "", ...ofRule } = options;
  const given = Object.entries(ofRule).map(pair => pair.join(" "));
  useLayoutEffect(() => panel.current!.focus(), []);
  const { data: reply, error } = useAsked(
    signal => (saved ? compareWith(saved, of.query, selection ?? of.range, signal) : compare(of, selection, signal)),
    JSON.stringify([of.run, selection, saved, unit, given]),
  );
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key !== "Escape") return;
    event.stopPropagation();
    toggleDifferences();
  };
  const report = reply?.data;
  const usual = selection ? ["Selection", "Rest of the range"] : ["Errors", "Other lines"];
  const names = saved ? [selection ? "Selection" : "All lines", "Saved baseline"] : usual;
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
        <BaselineChoice usual={usual[1]} />
        <UnitChoice unit={unit} usual={report?.units?.field} />
      </header>
      <div role="status">
        {!reply && !error && <p class="note waiting">Comparing…</p>}
        {error && <p class="answer bad">{visible(error)}</p>}
        {(reply ? gapsOf(reply) : []).map((gap, at) => (
          <p key={at} class="answer warn">
            Incomplete: {gap}
          </p>
        ))}
        {report && <p class={report.findings.length ? "sr" : "note"}>{summary(report, !!selection)}</p>}
      </div>
      {given.length > 0 && <p class="note">As in the rule: {cut(given.join("; "), 600)}.</p>}
      {report && <UnitNotes report={report} />}
      {report && <Sections report={report} names={names} />}
    </section>
  );
}

function Sections({ report, names }: { report: Report; names: string[] }): VNode {
  const { findings, selection, baseline, minor = [], groups = [], left_out = [], each, units, range, baseline_range } = report;
  const list = (findings: Finding[]) => <Findings {...{ findings, names }} onChoose={uncover} />;
  const unjudged = groups.filter(({ verdict }) => verdict === "too_few_lines").length + (report.groups_left_out ?? 0);
  return (
    <>
      {list(findings)}
      {groups
        .filter(({ findings }) => findings.length)
        .map(({ value, findings }) => (
          <div key={value}>
            <h3>
              Within <bdi class="mono">{cut(`${each}=${value}`)}</bdi>
            </h3>
            {list(findings)}
          </div>
        ))}
      {minor.length > 0 && (
        <div>
          <h3>Below the threshold</h3>
          {list(minor)}
        </div>
      )}
      {unjudged > 0 && (
        <p class="note">
          Too small to compare: {plural(unjudged, "group")} of {cut(each ?? "")}.
        </p>
      )}
      {left_out.length > 0 && <p class="note">Not compared: {cut(left_out.join(", "), 600)}.</p>}
      {units && (
        <p class="note">
          Compared {count(units.selection)} and {plural(units.baseline, "unit")}.
        </p>
      )}
      {range && (
        <p class="note">
          Covers {describeBounds(range)}
          {baseline_range && `; the baseline covers ${describeBounds(baseline_range)}`}.
        </p>
      )}
      {[selection, baseline].some(size => size.examined < size.lines) && (
        <p class="note">
          Estimated from {count(selection.examined)} and {count(baseline.examined)} random lines.
        </p>
      )}
    </>
  );
}

function chooseUnit(unit: string): void {
  const options = Object.entries({ ...place.value.options, unit });
  adjust({ options: Object.fromEntries(options.filter(([, value]) => value)) });
}

/** Takes the field of which one line for each value counts. `usual` is that of a saved baseline. */
function UnitChoice({ unit, usual }: { unit: string; usual?: string }): VNode {
  const [draft, setDraft] = useState(unit);
  useLayoutEffect(() => setDraft(unit), [unit]);
  return (
    <label class="against">
      <span class="dim">One line for each</span>
      <input
        class="mono"
        value={draft}
        placeholder={usual ?? "e.g. user_id"}
        autocapitalize="off"
        spellcheck={false}
        onInput={event => setDraft(event.currentTarget.value)}
        onChange={event => chooseUnit(event.currentTarget.value.trim())}
      />
    </label>
  );
}

/** Says why the findings may mislead, and offers an id that repeats as the unit. */
function UnitNotes({ report: { units, repetition, unmatched = [] } }: { report: Report }): VNode {
  return (
    <>
      {unmatched
        .filter(({ parameter }) => parameter === "unit")
        .map(({ summary }) => (
          <p key={summary} class="answer warn">
            {visible(summary)}
          </p>
        ))}
      {repetition && (
        <div class="answer warn">
          <p>
            <bdi class="mono">{cut(repetition.field)}</bdi> repeats{units && " in the baseline"}, so chance can look
            like a difference.
          </p>
          {!units && (
            <button type="button" class="btn" onClick={() => chooseUnit(repetition.field)}>
              Count each once
            </button>
          )}
        </div>
      )}
    </>
  );
}

/** On a narrow screen, the panel would cover the lines. */
function uncover(): void {
  if (matchMedia("(max-width: 760px)").matches) toggleDifferences();
}

/** Offers the saved baselines, if there are any. */
function BaselineChoice({ usual }: { usual: string }): VNode | null {
  const [listed, setListed] = useState<Baseline[]>([]);
  useEffect(() => void readBaselines().then(setListed, () => undefined), []);
  const saved = place.value.saved ?? "";
  const names = [...new Set([...listed.map(({ name }) => name), saved])].filter(Boolean);
  if (!names.length) return null;
  const options = [["", usual] as const, ...names.map(name => [name, `Saved: ${cut(name)}`] as const)];
  return (
    <div class="against">
      <span class="dim">Compare with</span>
      <Select name="Compare with" value={saved} options={options} choose={saved => adjust({ saved })} />
    </div>
  );
}

const readBaselines = (signal?: AbortSignal): Promise<Baseline[]> => getJson("logmesh/v1/baselines", signal);

/** Compares each group, too, if the baseline was saved with groups. */
async function compareWith(saved: string, query: string, range: Range, signal: AbortSignal): Promise<Reply<Report>> {
  const each = (await readBaselines(signal)).find(({ name }) => name === saved)?.each ?? undefined;
  return askOwn<Report>("compare", { query, ...bounds(range), saved, each, ...place.value.options }, signal);
}

function compare({ query, range }: Answer, selection: Range | null, signal: AbortSignal): Promise<Reply<Report>> {
  const { options } = place.value;
  const params = {
    query: selection ? query : withStage(query, '| detected_level=~"error|critical|fatal"'),
    ...bounds(selection ?? range),
    baseline_query: query,
    baseline_start: nanos(range[0]),
    baseline_end: nanos(range[1]),
    ...options,
    ignore: options?.ignore ? `${LEVELS},${options.ignore}` : LEVELS,
  };
  if (selection && selection[0] <= range[0] && selection[1] >= range[1])
    return Promise.reject(new Error("The whole range is selected. Select only a part of it."));
  return askOwn<Report>("compare", params, signal);
}

function summary({ verdict, findings, selection, baseline, reason, units }: Report, hasSelection: boolean): string {
  if (reason) return visible(reason);
  if (verdict === "different") return plural(findings.length, "difference");
  if (verdict === "alike") return "Nothing stands out. All differences are small, or chance explains them.";
  if (units) return "Too few units to compare.";
  const isSmall = selection.lines <= baseline.lines;
  if (!hasSelection)
    return `Too few ${isSmall ? "errors" : "other lines"} to compare. Drag over the graph to compare a time with the rest.`;
  return isSmall ? "The selection has too few lines to compare." : "Too few lines outside the selection to compare.";
}
