// Answers a question about lines: writes its LogQL, and lets the nodes evaluate it.

import { estimated } from "./gaps";
import type { Labels } from "./lines";
import { lex, quote, withStage } from "./logql";
import { askEvery, askOnce, controllerOf, FIRST_SHARE, keyOf, PATIENCE, withPoints } from "./metric";
import type { Curve, Curves, Point } from "./metric";
import { type Measure, needsNumbers, type Question, type Show } from "./question";
import { hasStatus } from "./send";
import { type Range, stepOf, writeLength } from "./time";

export interface Asked extends Question {
  show: Show;
  /** A log query whose lines have the fields of the question. */
  lines: string;
  range: Range;
  /** The length of a point of the chart, if the range does not decide. */
  step?: number;
  /** Whether the number of all groups is not needed, which saves a query. */
  isBrief?: boolean;
  /** Whether a slow chart is shown while it fills in. */
  isGrowing?: boolean;
  /** Whether each line counts for its sample rate. */
  isEstimate?: boolean;
}

export interface Measured {
  asked: Asked;
  /** The measures in the rows. The first one has chosen the groups. */
  measures: Measure[];
  rows: Curve[];
  /** The number of all groups; none while it is not known. */
  groups: number | null;
  /** The groups over time; none unless they were asked for. */
  chart: (OverTime & Pick<Curves, "curves" | "progress">) | null;
  /** Whether only the newest lines have chosen the groups, which have no values yet. */
  isDraft?: boolean;
  complete: boolean;
  isDone: boolean;
}

export interface OverTime {
  points: Point[];
  step: number;
  query: string;
}

/** Most series in a chart, so that each has a colour of its own. */
export const SERIES_MAX = 10;

export const limitOf = ({ show, top }: Asked): number =>
  Math.min(Math.abs(top), show === "time" ? SERIES_MAX : Infinity);

/** Returns the query that chooses the groups, with their values in windows of this length. */
export function queryOf(asked: Asked, window: number): string {
  const all = measureOf(asked, asked.measure, window);
  return asked.by.length ? `${asked.top < 0 ? "bottomk" : "topk"}(${limitOf(asked)}, ${all})` : all;
}

/** Calls `show` each time the answer has grown, and `note` with each reply. */
export async function measure(
  asked: Asked,
  signal: AbortSignal,
  { show, note }: { show: (measured: Measured) => void; note: (reply: Curves) => void },
): Promise<void> {
  const [from, to] = asked.range;
  let complete = true;
  const take = (reply: Curves): Curve[] => {
    note(reply);
    complete &&= reply.complete;
    return reply.curves;
  };
  const once = async (query: string) => take(await askOnce(query, to, signal));
  const draw = (rows: Curve[], isDraft: boolean, patience: number, signal: AbortSignal, lines: string) => {
    const grow = (chart: Curves & OverTime) => {
      take(chart);
      show({ asked, measures: [asked.measure], rows, groups: null, chart, complete, isDraft, isDone: false });
      return chart;
    };
    if (!asked.isGrowing) return askOverTime({ ...asked, lines }, signal);
    return askOverTime({ ...asked, lines }, signal, { show: grow, patience }).then(grow);
  };
  const drafting = controllerOf(signal);
  const draft: { groups?: string; chart?: Promise<(Curves & OverTime) | null> } = {};
  const sketch = async () => {
    let found: Pick<Curve, "labels">[] = asked.by.length ? [] : [{ labels: {} }];
    for (let share = FIRST_SHARE; !found.length && share < 1; share *= 4)
      found = (await askOnce(queryOf(asked, Math.ceil((to - from) * share)), to, drafting.signal)).curves;
    const rows = found.map(({ labels }) => ({ labels, values: [] }));
    draft.groups = only(asked, rows);
    return rows.length ? draw(rows, true, 0, drafting.signal, draft.groups) : null;
  };
  const isSketched = asked.isGrowing && asked.show === "time";
  const timer = setTimeout(() => isSketched && (draft.chart = sketch().catch(() => null)), PATIENCE);
  let rows = await once(queryOf(asked, to - from))
    .finally(() => clearTimeout(timer))
    // The parts of the chart can succeed where the whole range takes too long.
    .catch(async error => (hasStatus(error, 504) && (await draft.chart), Promise.reject(error)));
  const sketched = rows.length && draft.groups === only(asked, rows) ? await draft.chart : null;
  drafting.abort();
  rows.sort((a, b) => Math.sign(asked.top) * (b.values[0]! - a.values[0]!));
  let groups = !asked.by.length || rows.length < limitOf(asked) ? rows.length : null;
  const chosen = groups === null ? { ...asked, lines: only(asked, rows) } : asked;
  const measures = [...new Set([asked.measure, ...(asked.show === "table" ? furtherMeasures(asked) : [])])];
  const hasChart = asked.show === "time" && rows.length > 0;
  const overTime = sketched
    ? { ...sketched, query: measureOf(chosen, asked.measure, sketched.step) }
    : hasChart
      ? await draw(rows, false, draft.chart ? 0 : PATIENCE, signal, chosen.lines)
      : null;
  const chart = overTime && { ...overTime, curves: take(overTime) };
  const update = (isDone: boolean) => show({ asked, measures, rows, groups, chart, complete, isDone });
  for (const further of rows.length ? measures.slice(1) : []) {
    update(false);
    const found = new Map((await once(measureOf(chosen, further, to - from))).map(row => [keyOf(row.labels), row]));
    rows = rows.map(({ labels, values }) => ({ labels, values: [...values, found.get(keyOf(labels))?.values[0]] }));
  }
  if (groups === null && !asked.isBrief) {
    update(false);
    const cheapest = needsNumbers(asked.measure) ? "max" : "count";
    const lines = asked.measure === "distinct" ? withStage(asked.lines, `| ${asked.of}!=""`) : asked.lines;
    groups = (await once(`count(${measureOf({ ...asked, lines }, cheapest, to - from)})`))[0]?.values[0] ?? null;
  }
  update(true);
}

const furtherMeasures = ({ measure }: Asked): Measure[] =>
  needsNumbers(measure) ? ["count", "mean", "p50", "p95", "max"] : ["count"];

interface Filling {
  show: (chart: Curves & OverTime) => void;
  patience: number;
}

/** Evaluates the measure of all groups for each step. */
export function askOverTime(asked: Asked, signal: AbortSignal, filling?: Filling): Promise<Curves & OverTime> {
  const { range, step = stepOf(2 * (range[1] - range[0])) } = asked;
  return askSteps(window => measureOf(asked, asked.measure, window), { range, step }, signal, filling);
}

/** The last step can be shorter than the others. It has its own query, so that it counts no lines after the range. */
export async function askSteps(
  queryFor: (window: number) => string,
  { range: [from, to], step: wanted }: { range: Range; step: number },
  signal: AbortSignal,
  filling?: Filling,
): Promise<Curves & OverTime> {
  const step = Math.min(wanted, to - from);
  const [count, rest] = [Math.floor((to - from) / step), (to - from) % step];
  const query = queryFor(step);
  const points = Array.from({ length: count + Math.sign(rest) }, (_, at): Point => {
    const window: Range = [from + at * step, Math.min(to, from + (at + 1) * step)];
    return { time: (window[0] + window[1]) / 2, window };
  });
  let last: Curves | null = null;
  const chartOf = (some: Curves) => {
    return { ...(last ? withPoints(some, last, count) : some), progress: some.progress, points, step, query };
  };
  const growth = filling && { ...filling, show: (some: Curves) => filling.show(chartOf(some)) };
  const [whole] = await Promise.all([
    askEvery(query, { first: from + step, step, count }, signal, { growth }),
    rest ? askOnce(queryFor(rest), to, signal).then(found => (last = found)) : null,
  ]);
  return chartOf(whole);
}

/** Returns the query for a measure of all groups, in windows of this length. */
export function measureOf(
  asked: Pick<Asked, "lines" | "by" | "of" | "unit" | "isEstimate">,
  measure: Measure,
  window: number,
): string {
  const { lines, by, of, unit } = asked;
  const needed = measure === "distinct" ? [...new Set([...by, of])] : by;
  const stages = needed.map(name => `| ${name}!=""`);
  if (mayHaveErrors(lines)) stages.push("| drop __error__, __error_details__");
  if (needsNumbers(measure)) stages.push(`| unwrap ${unit === "number" ? of : `${unit}(${of})`} | __error__=""`);
  const samples = [...stages, `[${writeWindow(window)}]`].reduce(withStage, lines);
  const grouped = (outer: string, names: string[], inner: string) =>
    `${outer}${names.length ? ` by (${names.join(", ")}) ` : ""}(${inner})`;
  const count = grouped("sum", by, `count_over_time(${samples})`);
  if (measure === "count") return (asked.isEstimate && estimated(count)) || count;
  if (measure === "distinct") return grouped("count", by, grouped("sum", needed, `count_over_time(${samples})`));
  if (measure === "sum") return grouped("sum", by, `sum_over_time(${samples})`);
  const call = measure.startsWith("p")
    ? `quantile_over_time(${+measure.slice(1) / 100}, `
    : `${measure === "mean" ? "avg" : measure}_over_time(`;
  return `${call}${samples}) by (${by.join(", ")})`;
}

/** Writes milliseconds as a duration of LogQL. */
export const writeWindow = (window: number): string => (window % 1000 ? `${window}ms` : writeLength(window));

/** The list shows lines on which a stage has failed, so they count. A metric query would refuse them. */
function mayHaveErrors(query: string): boolean {
  const tokens = lex(query).filter(({ kind }) => kind !== "blank");
  return tokens.some(({ text }, at) => FALLIBLE.includes(text) || (text === "=" && tokens[at + 1]?.kind === "number"));
}

const FALLIBLE = "json logfmt unpack line_format label_format ip == > >= < <=".split(" ");

/** Returns the log query for the lines of these groups. */
function only({ lines, by }: Asked, rows: Curve[]): string {
  if (!by.length || !rows.length) return lines;
  const test = (labels: Labels) => by.map(name => `${name}=${quote(labels[name] ?? "")}`).join(" and ");
  // Halves keep the expression shallow, because nodes limit its depth.
  const any = (some: Curve[]): string => {
    const half = some.length >> 1;
    return half ? `(${any(some.slice(0, half))} or ${any(some.slice(half))})` : test(some[0].labels);
  };
  // The nodes cache by the text of a query, so it must not depend on the ranks.
  return withStage(lines, `| ${any([...rows].sort((a, b) => (test(a.labels) < test(b.labels) ? -1 : 1)))}`);
}
