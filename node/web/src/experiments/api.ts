// The route of experiments, and the names of fields that the form offers.

import { parseFields } from "../fields";
import { askNewest } from "../lines";
import { ALL } from "../logql";
import { bounds, readReply, type Reply, request } from "../node";
import { rangeOf, type Span } from "../time";
import { translate } from "../words";
import { type Design, writeDesign } from "./design";

export type Verdict = "pass" | "fail" | "not_enough_data";
export type Interval = [low: number, high: number];

/** The answer of `/logmesh/v1/experiment`. */
export interface Report {
  verdict: Verdict;
  summary: string;
  method: string;
  final?: boolean;
  /** The time range. */
  start?: string;
  end?: string;
  /** The LogQL that finds the exposures. */
  exposure: string;
  control: string | null;
  units: number;
  mixed_units: number;
  split: { p_value: number | null; matches: boolean } | null;
  outcomes: Measure[];
  /** The control comes first. */
  variants: Variant[];
  groups: { name: string; variants: Variant[] }[];
  notes: { kind: string; text: string }[];
}

export interface Measure {
  query: string;
  measure: "rate" | "sum" | "mean";
  value: string | null;
  better: "higher" | "lower";
  tolerance: { relative?: number; absolute?: number } | null;
}

export interface Variant {
  name: string;
  units: number;
  intended_share: number | null;
  /** One for each outcome of the report. */
  outcomes: Estimate[];
}

export interface Estimate {
  units: number;
  value: number | null;
  difference: Difference | null;
}

export interface Difference {
  value: number;
  relative: number | null;
  /** Valid for one look. */
  interval: Interval | null;
  /** Valid for any number of looks. It decides the finding. */
  sequence: Interval | null;
  /** The interval of a final test, which decides instead. */
  final_interval?: Interval | null;
  /** Whether a guardrail looks worse, which prevents a pass. */
  shows_harm?: boolean;
  finding: "better" | "worse" | "within_tolerance" | "undecided";
}

export const evaluate = (design: Design, signal: AbortSignal): Promise<Reply<Report>> =>
  request("logmesh/v1/experiment", {}, { method: "POST", body: writeDesign(design), signal }).then(readReply<Report>);

/** Lines from which the names of fields are taken. */
const SAMPLE = 50;

/** Returns the names of the labels, metadata and fields in the newest lines of a search, each with a value. */
export async function sampleFields(words: string, span: Span, signal: AbortSignal): Promise<[string, string][]> {
  const range = rangeOf(span);
  const { query } = await translate({ query: ALL, words, trace: null }, range, signal);
  const { data } = await askNewest({ query, ...bounds(range) }, SAMPLE, signal);
  const fields = data.result.flatMap(({ stream, values }) =>
    values.flatMap(([, text, extra]) =>
      Object.entries({ ...parseFields(text).fields, ...extra?.structuredMetadata, ...extra?.parsed, ...stream }),
    ),
  );
  return [...new Map(fields)];
}
