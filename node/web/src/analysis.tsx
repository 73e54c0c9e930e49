// Turns the selected lines into an answer: a top list, a table or a chart over time.

import type { VNode } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Controls } from "./controls";
import { csvRow, saveFile } from "./download";
import { fields } from "./fieldlist";
import type { Field } from "./fields";
import { filter } from "./filter";
import { count, length, plural, visible } from "./format";
import { CopyForGrafana } from "./grafana";
import { KeepButton } from "./kept/dialog";
import type { Labels } from "./lines";
import { type Filter, withParser, withStage } from "./logql";
import { type Asked, limitOf, measure, type Measured, queryOf } from "./measure";
import { type Curve, keyOf, numbersOf } from "./metric";
import { Chart, Partly } from "./plot";
import { COUNT, type Measure, MEASURES, needsNumbers, type Question } from "./question";
import { type Column, Ranking } from "./ranking";
import { withSaved } from "./saved";
import { adjust, type Answer, answer, busy, go, live, note, place, stop, total, untilStopped } from "./search";
import type { Range } from "./time";
import { copy } from "./toast";
import { NUMBER, scaleOf } from "./units";

/** Groups the lines by a field, or measures it if it has numbers. The rest of an open question stays. */
export function questionAbout({ name, unit }: Field): Question {
  const before = place.value.tab === "chart" ? place.value.question : COUNT;
  const change: Partial<Question> = unit ? { measure: "p95", of: name, unit } : { by: [name], show: null };
  return { ...before, ...change };
}

export const analyse = (field: Field): void => adjust({ tab: "chart", question: questionAbout(field) });

export const Analysis = (): VNode => (answer.value ? <Pane of={answer.value} /> : <section class="analysis" />);

const STOPPED = "it was stopped";

function Pane({ of }: { of: Answer }): VNode {
  const { question, selection } = place.value;
  const lines = linesWith(of.query, question);
  const asked: Asked = {
    ...question,
    show: question.show ?? (question.by.length ? "top" : "time"),
    lines,
    range: selection ?? of.range,
    isGrowing: true,
  };
  const [attempt, setAttempt] = useState(0);
  const key = JSON.stringify([asked, of.run, attempt]);
  const lacksField = asked.measure !== "count" && !asked.of;
  // The last answer stays until the next one begins.
  const [state, setState] = useState<{ key: string; measured?: Measured; error?: string }>({ key: "" });
  useEffect(() => {
    if (lacksField) return;
    const controller = untilStopped();
    let isCurrent = true;
    const show = (measured: Measured) => isCurrent && setState({ key, measured });
    measure(asked, controller.signal, { show, note }).catch((failure: Error) => {
      const error = controller.signal.aborted ? STOPPED : failure.message;
      controller.abort();
      if (isCurrent) setState(before => ({ key, error, measured: before.key === key ? before.measured : undefined }));
    });
    return () => {
      isCurrent = false;
      controller.abort();
    };
  }, [key]);
  const { measured } = state;
  // A new query stops this one, which then begins again.
  const error = state.key === key && !(state.error === STOPPED && busy.value) && state.error;
  const isRunning = !lacksField && !error && (state.key !== key || !measured?.isDone);
  return (
    <section class="analysis" aria-label="Chart">
      <Controls show={asked.show} limit={limitOf(asked)} />
      <div class={`values${state.key === key ? "" : " old"}`} tabIndex={0} role="region" aria-label="Result">
        {isRunning && (
          <p class="progress">
            Counting…{" "}
            <button type="button" class="btn" onClick={stop}>
              Stop
            </button>
          </p>
        )}
        {error && (
          <p class="answer bad" role="alert">
            <span>
              <b>{measured ? "A part of this answer is missing:" : "There is no answer:"}</b> {error}
            </span>
            <button type="button" class="btn" onClick={() => setAttempt(attempt + 1)}>
              Try again
            </button>
          </p>
        )}
        {lacksField ? <p class="note">Choose the field to measure.</p> : measured && <Result {...measured} />}
      </div>
    </section>
  );
}

/** Returns where a field comes from. One that is not in the sample of the lines can come from anywhere. */
function originOf(name: string): Pick<Filter, "source" | "parser"> {
  if (name === "detected_level") return { source: "metadata", parser: null };
  const { source = "parsed" } = fields.value.find(field => field.name === name) ?? {};
  // Lines outside the sample can have other formats.
  return { source, parser: source !== "parsed" ? null : "fields" };
}

/** Adds the parser and the saved fields that a question needs, and merges its ids. */
export function linesWith(query: string, { by, of, merge }: Pick<Question, "by" | "of"> & Partial<Question>): string {
  const parsers = [...by, of].flatMap(name => (name && originOf(name).parser) || []);
  const parsed = withParser(query, parsers[0] ?? null);
  const merged = by.filter(name => merge?.includes(name)).map(name => merging(name, name));
  return merged.reduce(withStage, withSaved(parsed, [...by, of]));
}

/** Returns the stage that writes a field with merged ids to a label. */
export const merging = (label: string, name: string): string => `| label_format ${label}="{{ mergeIds .${name} }}"`;

/** Shows the lines of a group. They keep their own paths, so the merged one gets another label. */
function openGroup({ by, merge }: Question, labels: Labels, window?: Range): void {
  const merged = by.filter(name => merge.includes(name));
  const tests = by.map((name): Filter => {
    const test = { name, op: "=" as const, value: labels[name] ?? "" };
    return { ...originOf(name), ...test, ...(merged.includes(name) && { source: "metadata", name: `${name}_merged` }) };
  });
  const stages = merged.map(name => merging(`${name}_merged`, name));
  const lines = linesWith(place.value.query, { by: merged, of: "" });
  filter(tests, { query: stages.reduce(withStage, lines), tab: "lines", ...(window && { selection: window }) });
}

function Result(measured: Measured): VNode {
  const { asked, rows, measures, chart } = measured;
  const { by, show, top } = asked;
  const open = (labels: Labels, window?: Range) => openGroup(asked, labels, window);
  // Another question has other columns, so it begins with its own order.
  const key = JSON.stringify([by, measures, show, top < 0]);
  const isCurrent = !live.value && `${asked.range}` === `${place.value.selection ?? answer.value?.range}`;
  const whole = by.length && asked.measure === "count" && isCurrent ? total.value : null;
  if (!rows.length) return <Nothing {...asked} />;
  return (
    <>
      <Partly progress={chart?.progress} />
      {chart ? (
        <OverTime key={key} {...measured} chart={chart} open={open} />
      ) : (
        <Ranking
          key={key}
          names={by}
          columns={measures.map(measure => columnOf(asked, measure))}
          rows={rows}
          open={open}
          isLowestFirst={top < 0}
          hasBars={show === "top"}
          whole={whole}
        />
      )}
      <Footer {...measured} />
    </>
  );
}

export function columnOf({ of, unit, measure: main }: Asked, measure: Measure): Column {
  const title = MEASURES[measure][1] + (measure === main && of ? ` ${measure === "distinct" ? "" : "of "}${of}` : "");
  return { title, scale: needsNumbers(measure) ? scaleOf(of, unit) : NUMBER };
}

type OverTimeProps = Measured & {
  chart: NonNullable<Measured["chart"]>;
  open: (labels: Labels, window?: Range) => void;
};

function OverTime({ asked, rows, chart, open }: OverTimeProps): VNode {
  const { by, measure, of, range, top } = asked;
  const curves = useMemo(() => {
    const found = new Map(chart.curves.map(curve => [keyOf(curve.labels), curve]));
    return rows.map(({ labels }) => found.get(keyOf(labels)) ?? { labels, values: [] });
  }, [chart]);
  const column = columnOf(asked, measure);
  const step = length(chart.step);
  const peaks = curves.map(numbersOf).map(numbers => (numbers.length ? Math.max(...numbers) : undefined));
  const legend = {
    names: by,
    columns: [column, { ...column, title: `Peak in ${step}` }],
    rows: rows.map(({ labels, values }, at) => ({ labels, values: [values[0], peaks[at]] })),
    isLowestFirst: top < 0,
  };
  return (
    <Chart
      {...{ curves, range, legend, open }}
      points={chart.points}
      scale={column.scale}
      isAdditive={measure === "count" || measure === "sum"}
      title={`${of ? `${MEASURES[measure][0]} of ${of}` : "Lines"} per ${step}`}
    />
  );
}

function Nothing({ by, of, measure }: Asked): VNode {
  const needs = by.map(name => `a value in ${name}`);
  if (of) needs.push(`${needsNumbers(measure) ? "a number" : "a value"} in ${of}`);
  return (
    <div class="none-found">
      <b>No values</b>
      <p>{needs.length && total.value !== 0 ? `None of these lines has ${needs.join(" and ")}.` : "No lines match."}</p>
    </div>
  );
}

function Footer(measured: Measured): VNode {
  const { asked, rows, groups, chart, complete, isDraft, isDone } = measured;
  const { by, top, range } = asked;
  const { span, selection } = place.value;
  const query = chart?.query ?? queryOf(asked, "since" in span && !selection ? span.since : range[1] - range[0]);
  // A selection becomes the range, because a typed query is evaluated at the end of that.
  const edit = () =>
    go({
      query,
      tab: "lines",
      question: { ...COUNT, show: chart ? "time" : "top" },
      span: selection ? { from: selection[0], to: selection[1] } : span,
    });
  const all = by.length > 1 ? "combination" : "value";
  const among = groups ? ` of ${plural(groups, all)}` : isDraft ? " among the newest lines" : "";
  const some = `The ${top < 0 ? "lowest" : "top"} ${count(rows.length)}${among}.`;
  return (
    <footer>
      <p>
        {!complete && <b>Lines may be missing. </b>}
        {by.length > 0 && `${groups === rows.length ? `${plural(groups, all)} in all.` : some} `}
        {by.length > 0 && `Lines without ${by.join(" or ")} are left out. `}
        Click a row{chart ? " or the chart" : ""} for its lines.
      </p>
      <p class="cmd">
        <code>{visible(query.length > QUERY_SHOWN ? `${query.slice(0, QUERY_SHOWN)}…` : query)}</code>
        <button type="button" class="btn" onClick={() => copy(query, "LogQL")}>
          Copy LogQL
        </button>
        <CopyForGrafana query={query} />
        <button type="button" class="btn" onClick={edit}>
          Edit as LogQL
        </button>
        <button type="button" class="btn" disabled={!isDone} onClick={() => saveTable(measured)}>
          Save as CSV
        </button>
      </p>
      {chart && !isDraft && <KeepButton query={query} />}
    </footer>
  );
}

/** Most characters of the query that are shown. */
const QUERY_SHOWN = 400;

/** Saves the values as the nodes have given them: durations in seconds, and sizes in bytes. */
function saveTable({ asked: { by, of, range }, measures, rows, chart }: Measured): void {
  const titles = measures.map(measure => (measure === "count" ? "lines" : `${measure}_${of}`));
  const cells = (labels: Labels, values: Curve["values"]) => [...by.map(name => labels[name]), ...values];
  const overTime = chart?.points.flatMap(({ window }, at) =>
    chart.curves.map(({ labels, values }) => [new Date(window[0]).toISOString(), ...cells(labels, [values[at]])]),
  );
  const body = overTime ?? rows.map(({ labels, values }) => cells(labels, values));
  const table = [[...(chart ? ["time"] : []), ...by, ...titles], ...body];
  saveFile("table.csv", range[0], new Blob(table.map(csvRow), { type: "text/csv" }));
}
