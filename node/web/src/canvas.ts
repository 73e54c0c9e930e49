// What the graphs have in common: sharp pixels, the theme's colours, and the marks of a time axis.

import { signal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import type { RefObject } from "preact";
import { clock, day } from "./format";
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
const EVERY = [1 / 60, 1 / 12, 1 / 6, 1 / 2, 1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 10080].map(
  n => n * MINUTE,
);

/** Returns the marks of a time axis that fit into this width. */
export function axis([from, to]: Range, width: number): { time: number; text: string }[] {
  const every = EVERY.find(every => ((to - from) / every) * 84 <= width) ?? EVERY[EVERY.length - 1];
  const marks = [];
  // Marks are round on the shown clock.
  for (let wall = Math.ceil((from + offset(from)) / every) * every; wall <= to + offset(to); wall += every) {
    const time = fromWall(wall);
    const share = (time - from) / (to - from);
    const isDay = wall % (1440 * MINUTE) === 0;
    if (share * width > 20 && (1 - share) * width > 20)
      marks.push({ time, text: isDay || every > 720 * MINUTE ? day(time) : clock(time, every < MINUTE ? 8 : 5) });
  }
  return marks;
}
