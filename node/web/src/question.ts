// A question about lines, as the address holds it: what is measured, for which groups, and how it is shown.

import type { Unit } from "./fields";

/** The measures, with their names in a menu and in the head of a column. */
export const MEASURES = {
  count: ["Count", "Lines"],
  distinct: ["Distinct count", "Distinct"],
  sum: ["Sum", "Sum"],
  mean: ["Mean", "Mean"],
  min: ["Minimum", "Min"],
  p50: ["Median", "Median"],
  p90: ["90th percentile", "p90"],
  p95: ["95th percentile", "p95"],
  p99: ["99th percentile", "p99"],
  max: ["Maximum", "Max"],
} as const;
export type Measure = keyof typeof MEASURES;

export const SHOWS = { top: "Top list", table: "Table", time: "Over time" } as const;
export type Show = keyof typeof SHOWS;

export interface Question {
  /** The fields whose values form the groups. */
  by: string[];
  /** Those of them in whose paths the ids are merged. */
  merge: string[];
  measure: Measure;
  /** The field that is measured. Empty for a count of lines. */
  of: string;
  /** How the values of that field are written. */
  unit: Unit;
  /** None if the page chooses. */
  show: Show | null;
  /** The number of groups. Negative for those with the lowest values. */
  top: number;
}

/** Most fields that form the groups. */
export const BY_MAX = 4;
/** Most groups in a top list or a table. */
export const TOP_MAX = 100;

export const COUNT: Question = { by: [], merge: [], measure: "count", of: "", unit: "number", show: null, top: 10 };

/** Returns whether the text can be the name of a field. Only such text may become part of a query without quotes. */
export const isName = (text: string): boolean => /^[A-Za-z_]\w*$/.test(text);

export const needsNumbers = (measure: Measure): boolean => measure !== "count" && measure !== "distinct";

/** Reads a question, and ignores the parts that make no sense. */
export function readQuestion(params: URLSearchParams): Question {
  const text = (name: string): string => params.get(name) ?? "";
  const [measure, of, unit, show] = ["measure", "of", "unit", "show"].map(text);
  const isMeasured = Object.hasOwn(MEASURES, measure) && measure !== "count" && isName(of);
  const by = [...new Set(text("by").split(",").filter(isName))].slice(0, BY_MAX);
  return {
    by,
    merge: by.filter(name => text("merge").split(",").includes(name)),
    measure: isMeasured ? (measure as Measure) : "count",
    of: isMeasured ? of : "",
    unit: unit === "duration" || unit === "bytes" ? unit : "number",
    show: Object.hasOwn(SHOWS, show) ? (show as Show) : null,
    top: Math.max(-TOP_MAX, Math.min(TOP_MAX, Math.trunc(+text("top")) || COUNT.top)),
  };
}

/** Adds the parts of a question that differ from a plain count. */
export function writeQuestion(question: Question, params: URLSearchParams): void {
  for (const name of Object.keys(COUNT) as (keyof Question)[])
    if (String(question[name]) !== String(COUNT[name])) params.set(name, String(question[name]));
}
