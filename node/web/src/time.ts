// Time ranges: as the page prints them, as the address holds them, and as nodes expect them. The node reads typed ones.

import { between, clock, date, length, TIMED_MAX } from "./format";
import { offset, zoneName } from "./zone";

/** A range that moves with time, or a fixed one. In milliseconds. */
export type Span = { since: number } | { from: number; to: number };

export type Range = readonly [from: number, to: number];

const UNITS: Record<string, number> = {
  ms: 1,
  s: 1e3,
  m: 60e3,
  min: 60e3,
  h: 3600e3,
  d: 86400e3,
  w: 7 * 86400e3,
  mo: 30 * 86400e3,
  y: 365 * 86400e3,
};

/** Lengths of bars that divide minutes, hours and days evenly. */
const STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200, 86400].map(
  s => s * 1e3,
);

/** Most bars in the histogram. */
const BARS_MAX = 180;

export const stepOf = (span: number): number => STEPS.find(step => span / step <= BARS_MAX) ?? STEPS[STEPS.length - 1];

/** Returns the current bounds of a range. A moving range begins at a full bar, so that bars keep their place. */
export function rangeOf(span: Span, stepFor = stepOf): Range {
  if ("from" in span) return [span.from, span.to];
  const to = Date.now();
  const step = stepFor(span.since);
  return [Math.floor((to - span.since) / step) * step, to];
}

/** Reads a length in an address or in a stored thing. */
export function parseLength(text: string): number | null {
  const parts = [...text.trim().matchAll(/(\d+(?:\.\d+)?)\s*(min|mo|ms|[smhdwy])[a-z]*\s*/gy)];
  if (!parts.length || parts.map(part => part[0]).join("") !== text.trim()) return null;
  return parts.reduce((sum, [, n, unit]) => sum + +n * UNITS[unit], 0);
}

export function writeLength(ms: number): string {
  for (const unit of ["d", "h", "m"]) if (ms % UNITS[unit] === 0) return `${ms / UNITS[unit]}${unit}`;
  return `${ms / 1000}s`;
}

/** Writes milliseconds as a duration of LogQL. */
export const writeWindow = (window: number): string => (window % 1000 ? `${window}ms` : writeLength(window));

/** Reads a time of the API: RFC 3339, or a number of seconds or nanoseconds. */
export function parseTime(text: string | null): number | null {
  if (!text) return null;
  const time = /^\d+(\.\d+)?$/.test(text)
    ? text.length > 10 && !text.includes(".")
      ? +text / 1e6
      : +text * 1e3
    : Date.parse(text);
  return Number.isFinite(time) ? time : null;
}

/** Reads `start`, `end` and `since` of an address, as the API does. */
export function parseSpanIn(params: URLSearchParams): Span | null {
  const [start, end] = [parseTime(params.get("start")), parseTime(params.get("end"))];
  const [since, to] = [parseLength(params.get("since") ?? ""), end ?? Date.now()];
  const from = start ?? (end === null ? to : end - (since ?? UNITS.h));
  return from < to ? { from, to } : since ? { since } : null;
}

export function writeSpan(span: Span, params: URLSearchParams): void {
  if ("since" in span) return params.set("since", writeLength(span.since));
  params.set("start", iso(span.from));
  params.set("end", iso(span.to));
}

export const iso = (time: number): string => new Date(time).toISOString().replace(/\.000Z$/, "Z");

/** Describes the bounds of a range that a node has sent in RFC 3339. */
export function describeBounds({ start, end }: { start: string; end: string }): string {
  const [from, to] = [start, end].map(Date.parse);
  const day = date(from) === date(to) ? "" : `${date(to)} `;
  return `${date(from)} ${clock(from)} – ${day}${clock(to)} ${zoneName(to)}`;
}

/** Describes a range in words: its length, and its bounds. */
export function describe(span: Span, [from, to] = rangeOf(span)): [string, string] {
  const parts = to - from >= 5 * 60e3 ? 5 : "from" in span && to - from < 10e3 && (from % 1000 || to % 1000) ? 12 : 8;
  const bounds = between(from, to, parts) + (to - from > TIMED_MAX || offset(from) !== offset(to) ? "" : ` ${zoneName(to)}`);
  return ["since" in span ? `Last ${length(span.since)}` : length(to - from), bounds];
}

/** Converts milliseconds to the nanoseconds of the API, as text, because they exceed the precision of numbers. */
export const nanos = (ms: number): string => `${Math.round(ms)}000000`;

/** Converts nanoseconds to milliseconds. As a number, nanoseconds could round down into the previous millisecond. */
export const millis = (ns: string): number => +ns.slice(0, -3) / 1e3;

export const addNanos = (ns: string, n: number): string => String(BigInt(ns) + BigInt(n));
