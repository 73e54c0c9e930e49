// Runs metric queries, and chooses their times and steps. People never do that on the page.

import type { Labels } from "./lines";
import { askInForm, readParts, sendForParts } from "./node";
import type { Completeness, Part, Reply, Sample, Series, Stats } from "./node";
import { NodeError } from "./send";
import { nanos, type Range } from "./time";

/** The values of one group, one for each point. A point without lines has none. */
export interface Curve {
  labels: Labels;
  values: (number | undefined)[];
}

/** A time for which a query has values, and the times of the lines from which they come. */
export interface Point {
  time: number;
  window: Range;
}

export interface Curves extends Completeness {
  curves: Curve[];
  /** Bytes that the nodes have read. */
  bytes: number;
}

type Result = { stats?: Stats } & (
  | { resultType: "matrix"; result: Series[] }
  | { resultType: "vector"; result: Sample[] }
  | { resultType: "scalar"; result: Sample["value"] }
);

/** Returns a text that is equal for equal labels. */
export const keyOf = (labels: Labels): string => JSON.stringify(Object.entries(labels).sort());

/** Receives a result without the nodes that the query waits for. */
export type Preview<T = Curves> = (result: T) => void;

/** Evaluates a query for the lines before `time`. */
export function askOnce(query: string, time: number, signal: AbortSignal, preview?: Preview): Promise<Curves> {
  return request({ query, time: justBefore(time) }, () => 0, signal, preview);
}

/** Evaluates a query `count` times, for the lines before `first`, before `first + step`, and so on. */
export function askEvery(
  query: string,
  { first, step, count }: Record<"first" | "step" | "count", number>,
  signal: AbortSignal,
  preview?: Preview,
): Promise<Curves> {
  const [start, end] = [first, first + (count - 1) * step].map(justBefore);
  const params = { query, start, end, step: step / 1000, align: "false" };
  return request(params, time => Math.round((time - first) / step), signal, preview);
}

/** Adds the curves of a single further point, which has the index `at`. */
export function withPoint(all: Curves, point: Curves, at: number): Curves {
  const curves = new Map(all.curves.map(curve => [keyOf(curve.labels), curve]));
  for (const { labels, values } of point.curves) {
    const curve = curves.get(keyOf(labels)) ?? { labels, values: [] };
    curve.values[at] = values[0];
    curves.set(keyOf(labels), curve);
  }
  const warnings = [...(all.warnings ?? []), ...(point.warnings ?? [])];
  return { ...(all.complete ? point : all), warnings, curves: [...curves.values()], bytes: all.bytes + point.bytes };
}

/** A point includes its own nanosecond, but a range on the page excludes its end. */
const justBefore = (time: number): string => String(BigInt(nanos(time)) - 1n);

async function request(
  params: Parameters<typeof askInForm>[1],
  indexOf: (time: number) => number,
  signal: AbortSignal,
  preview?: Preview,
): Promise<Curves> {
  const isInstant = "time" in params;
  try {
    if (!preview)
      return toCurves(await askInForm<Result>(isInstant ? "query" : "query_range", params, signal), indexOf);
    let last!: Part<Result>;
    const sent = sendForParts("search", { ...params, instant: String(isInstant), interim: "true" }, signal, "POST");
    await readParts<Part<Result>>(sent, {
      show: part => (part.done ? (last = part) : preview(toCurves(part, indexOf))),
    });
    return toCurves(last, indexOf);
  } catch (error) {
    if (!(error instanceof NodeError)) throw error;
    throw new NodeError(error.message.replace(STEP_ADVICE, "; choose a shorter range or fewer lines"), error.status);
  }
}

/** The advice at the end of an error, if it is meant for clients that choose their step. */
const STEP_ADVICE = /; [^;]*a longer step[^;]*$/;

function toCurves({ data, ...said }: Reply<Result>, indexOf: (time: number) => number): Curves {
  const series: Series[] =
    data.resultType === "matrix"
      ? data.result
      : data.resultType === "vector"
        ? data.result.map(({ metric, value }) => ({ metric, values: [value] }))
        : [{ metric: {}, values: [data.result] }];
  const curves = series.map(({ metric, values }) => {
    const curve: Curve = { labels: metric, values: [] };
    for (const [time, text] of values) curve.values[indexOf(time * 1000)] = Number(text.replace("Inf", "Infinity"));
    return curve;
  });
  return { ...said, curves, bytes: data.stats?.summary.totalBytesProcessed ?? 0 };
}

/** Returns the finite values of a curve. */
export const numbersOf = ({ values }: Curve): number[] => values.filter((n): n is number => Number.isFinite(n));
