// What the graphs have in common: sharp pixels, the theme's colours, and the marks of a time axis.

import { signal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import type { RefObject } from "preact";
import { clock, date, day } from "./format";
import type { Range } from "./time";
import { fromWall, offset } from "./zone";

export const theme = signal<"light" | "dark">("light");

/** Prepares a canvas for drawing in CSS pixels, and returns the colours of the theme. */
export function pen(canvas: HTMLCanvasElement): {
  pen: CanvasRenderingContext2D;
  width: number;
  height: number;
  colour: (name: string) => string;
} {
  const scale = devicePixelRatio || 1;
  const { clientWidth: width, clientHeight: height } = canvas;
  canvas.width = Math.round(width * scale);
  canvas.height = Math.round(height * scale);
  const context = canvas.getContext("2d")!;
  context.scale(scale, scale);
  const style = getComputedStyle(document.documentElement);
  return { pen: context, width, height, colour: name => style.getPropertyValue(`--${name}`) };
}

/** Returns the width of an element, and renders again when it changes. */
export const useWidth = (element: RefObject<HTMLElement | null>): number => useLength(element, "clientWidth");

/** Like `useWidth`, for either side. */
export function useLength(element: RefObject<HTMLElement | null>, side: "clientWidth" | "clientHeight"): number {
  const [length, setLength] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => setLength(element.current?.[side] ?? 0));
    setLength(element.current![side]);
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  return length;
}

const MINUTE = 60e3;
const DAY = 1440 * MINUTE;
const EVERY = [1 / 60, 1 / 12, 1 / 6, 1 / 2, 1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 5760, 10080, 20160].map(
  n => n * MINUTE,
);
/** Fewest pixels from a mark to the next, and to the ends of the axis. */
const SPACE = { time: 84, month: 44, end: 20 };

interface Mark {
  time: number;
  text: string;
}

/** Returns the marks of a time axis that fit into this width. They are round on the shown clock. */
export function axis([from, to]: Range, width: number): Mark[] {
  if (width <= 0) return [];
  const pixel = (to - from) / width;
  const walls: Range = [from + offset(from), to + offset(to)];
  const every = EVERY.find(every => every >= SPACE.time * pixel);
  const marks = every ? evenMarks(walls, every) : monthMarks(walls, (SPACE.month * pixel) / (30 * DAY));
  return marks.filter(({ time }) => Math.min(time - from, to - time) > SPACE.end * pixel);
}

function evenMarks([from, to]: Range, every: number): Mark[] {
  const marks = [];
  for (let wall = Math.ceil(from / every) * every; wall <= to; wall += every) {
    const time = fromWall(wall);
    marks.push({ time, text: wall % DAY ? clock(time, every < MINUTE ? 8 : 5) : day(time) });
  }
  return marks;
}

/** Marks the starts of months that are at least `least` months apart. January shows its year. */
function monthMarks([from, to]: Range, least: number): Mark[] {
  const every = [1, 2, 3, 6].find(months => months >= least) ?? 12 * Math.ceil(least / 12);
  const year = new Date(from).getUTCFullYear();
  const marks = [];
  for (let month = 0; Date.UTC(year, month) <= to; month += every) {
    const time = fromWall(Date.UTC(year, month));
    marks.push({ time, text: month % 12 ? day(time).split(" ")[0] : date(time).slice(0, 4) });
  }
  return marks;
}
