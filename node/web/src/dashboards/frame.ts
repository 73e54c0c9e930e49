// The time range and the variables that all panels of a dashboard share during one refresh.

import { length } from "../format";
import { parseLength, type Range, rangeOf, type Span, stepOf } from "../time";
import type { Board } from "./address";
import type { Choice } from "./variables";

export interface Frame {
  span: Span;
  range: Range;
  /** The length of a point in a chart. */
  step: number;
  choices: Choice[];
  /** When the refresh began. */
  asked: number;
}

/** A panel is smaller than the histogram, and has a third of its bars. */
const stepFor = (whole: number): number => stepOf(3 * whole);

/** A moving range begins at a multiple of the step. So steps keep their times, and the nodes have all but the last in their caches. */
export function frameOf(span: Span, choices: Choice[]): Frame {
  const [from, to] = rangeOf(span, stepFor);
  const step = stepFor("since" in span ? span.since : to - from);
  return { span, range: [from, "since" in span ? Math.ceil(to / 1000) * 1000 : to], step, choices, asked: Date.now() };
}

/** Returns the range with round times that encloses a dragged one. */
export function zoomedTo([from, to]: Range): Span {
  const step = stepFor(to - from);
  const start = Math.floor(from / step) * step;
  return { from: start, to: Math.max(start + step, Math.ceil(to / step) * step) };
}

const HOUR = 3600e3;
/** The shortest time between two refreshes. */
const REFRESH_MIN = 5000;
const REFRESHES = [REFRESH_MIN, 10e3, 30e3, 60e3, 300e3];

export const spanOf = ({ span }: Board, since = ""): Span => span ?? { since: parseLength(since) || HOUR };

/** Returns the milliseconds between two refreshes; 0 if there are none. */
export function pauseOf(refresh = ""): number {
  const pause = parseLength(refresh);
  return pause ? Math.min(24 * HOUR, Math.max(REFRESH_MIN, pause)) : 0;
}

/** Returns the choices of a menu for the refresh, among them the present one. */
export const refreshesWith = (pause: number): [number, string][] =>
  [...new Set([0, ...REFRESHES, pause])].sort((a, b) => a - b).map(n => [n, n ? `Every ${length(n)}` : "No refresh"]);
