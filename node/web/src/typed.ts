// Metric queries that were typed: how to run them, the unit of their values, and the lines behind a value.

import type { Labels } from "./lines";
import { lex, quote, type Token, withStage } from "./logql";
import { askEvery, askOnce, type Curves, PATIENCE, type Point, type Preview } from "./metric";
import { isName, type Show } from "./question";
import { hasStatus } from "./send";
import { type Range, stepOf } from "./time";
import { BYTES, NUMBER, type Scale, scaleOf } from "./units";

export interface Metric extends Curves {
  /** A single point if the query was evaluated only at the end of the range. */
  points: Point[];
  /** Whether the result was too large, so that only its highest values at the end of the range are here. */
  isCut: boolean;
}

/** Most series of a result that was too large. */
const CUT_SERIES = 100;
/** Most points of a series. Only a window that is shorter than the usual step needs so many. */
export const POINTS_MAX = 720;

/** Evaluates a query over time. A query that ranks its series is evaluated once, unless `show` says otherwise. */
export async function askMetric(
  query: string,
  range: Range,
  show: Show | null,
  signal: AbortSignal,
  preview: Preview<Metric>,
): Promise<Metric> {
  const { window, offset } = read(query);
  const [from, to] = range;
  const pointAt = (time: number): Point => ({ time, window: [time - offset - window, time - offset] });
  const asked = async (points: Point[], isCut: boolean, ask: (preview: Preview) => Promise<Curves>) => ({
    ...(await ask(curves => preview({ ...curves, points, isCut }))),
    points,
    isCut,
  });
  const once = (text: string, isCut: boolean) => asked([pointAt(to)], isCut, early => askOnce(text, to, signal, early));
  try {
    const ranks = /^(topk|bottomk|approx_topk|sort|sort_desc)$/i.test(tokensOf(query)[0]?.text);
    if (show ? show !== "time" : ranks) return await once(query, false);
    // A step that is longer than the window would skip lines.
    const step = Math.ceil(Math.min(stepOf(to - from), Math.max(window || Infinity, (to - from) / POINTS_MAX)));
    const count = Math.floor((to - from) / step) + 1;
    const first = to - (count - 1) * step;
    const points = Array.from({ length: count }, (_, at) => pointAt(first + at * step));
    return await asked(points, false, show =>
      askEvery(query, { first, step, count }, signal, { preview: show, growth: { show, patience: PATIENCE, window } }),
    );
  } catch (error) {
    if (!isTooLarge(error)) throw error;
    return once(`topk(${CUT_SERIES}, ${query}\n)`, true);
  }
}

/** Returns whether a query was refused because its result has too many series. */
export const isTooLarge = (error: unknown): boolean =>
  hasStatus(error, 400) && /maximum number of series|needs? more/.test(error.message);

export const ranksLowestFirst = (query: string): boolean => /^\s*(bottomk|sort)\b/.test(query);

/** Returns the log query for the lines of a series, or none if the query reads no lines. */
export function linesOf(query: string, labels: Labels): string | null {
  const { lines } = read(query);
  const tokens = tokensOf(query);
  // The first text after `label_replace(…),` names a label that no line has.
  const isInvented = (name: string) =>
    tokens.some(({ text }) => text.toLowerCase() === "label_replace") &&
    tokens.some(({ text }, at) => text.slice(1, -1) === name && tokens[at - 1]?.text === ",");
  const tests = Object.entries(labels).filter(([name]) => isName(name) && !isInvented(name));
  return lines && tests.reduce((all, [name, value]) => withStage(all, `| ${name}=${quote(value)}`), lines);
}

/** Returns how many milliseconds before its time a query begins to read lines. */
export function windowOf(query: string): number {
  const { window, offset } = read(query);
  return window + offset;
}

/** Returns the unit of the values. Arithmetic can change it, so such a query has none. */
export function scaleOfQuery(query: string): Scale {
  const texts = tokensOf(query).map(({ text }) => text.toLowerCase());
  const calls = (...names: string[]) =>
    texts.some((text, at) => names.includes(text) && /^(\(|by|without)$/.test(texts[at + 1]));
  if (texts.some(text => /^([*/%^]|bool)$/.test(text)) || calls("count", "stdvar", "stdvar_over_time")) return NUMBER;
  const [name, bracket, inner] = texts.includes("unwrap") ? texts.slice(texts.indexOf("unwrap") + 1) : [];
  const converted = bracket === "(" ? scaleOf(inner, name === "bytes" ? "bytes" : "duration") : null;
  const scale = calls("bytes_over_time", "bytes_rate") ? BYTES : name ? (converted ?? scaleOf(name, "number")) : NUMBER;
  return calls("rate", "bytes_rate", "rate_counter") ? { ...scale, suffix: "/s" } : scale;
}

const tokensOf = (query: string): Token[] => lex(query).filter(({ kind }) => kind !== "blank");

/** Finds the first log query in a metric query, the length of its window and its offset, in milliseconds. */
export function read(query: string): { lines: string | null; window: number; offset: number } {
  const tokens = tokensOf(query);
  const first = tokens.findIndex(({ text }) => text === "{");
  const found = { lines: first < 0 ? null : "", window: 0, offset: 0 };
  let isUnwrapped = false;
  for (let at = first, depth = 0; at >= 0 && at < tokens.length; at++) {
    const { text } = tokens[at];
    const next = tokens[at + 1]?.text ?? "";
    depth += +(text === "(") - +(text === ")");
    isUnwrapped ||= text === "|" && next.toLowerCase() === "unwrap";
    if (depth < 0 && found.window) break;
    if (depth < 0) depth = 0;
    else if (text === "[") [found.window, at] = [lengthOf(next), at + 2];
    else if (text.toLowerCase() === "offset" && /^\d/.test(next)) [found.offset, at] = [lengthOf(next), at + 1];
    else if (!isUnwrapped) found.lines += (/[\s\]]/.test(query[tokens[at].at - 1] ?? "") ? " " : "") + text;
  }
  return { ...found, lines: found.lines?.trim() ?? null };
}

const DAY = 86400e3;
const LENGTHS: Record<string, number> = { ms: 1, s: 1e3, m: 60e3, h: 3600e3, d: DAY, w: 7 * DAY, y: 365 * DAY };

function lengthOf(text: string): number {
  const parts = [...text.matchAll(/([\d.]+)([a-zµ]+)/g)];
  return Math.ceil(parts.reduce((sum, [, n, unit]) => sum + +n * (LENGTHS[unit] ?? 0), 0)) || 1;
}
