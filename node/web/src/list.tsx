// The lines. Only those in sight are in the document, so there can be any number of them.

import { computed, effect, signal, untracked } from "@preact/signals";
import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { cellsOf, CHARACTER, chosen, hasDays, shape, taken, template, Titles } from "./columns";
import { Detail } from "./detail";
import { clock, count, day } from "./format";
import { groupOf, type Line } from "./lines";
import { isPaused, unseen } from "./live";
import { NothingFound } from "./nothing";
import { usePainted } from "./paint";
import { answer, busy, isReading, isTarget, lines, live, newestFirst, place, readFrom, report, run, wrap } from "./search";
import { textOfLine } from "./text";
import { say } from "./toast";
import { Gap, trace, TraceSummary } from "./trace";

export const rows = computed<readonly Line[]>(() => {
  const all = lines.value?.rows.value ?? [];
  return newestFirst.value ? all.slice().reverse() : all;
});

/** The line that the keyboard acts on. */
export const active = signal<Line | null>(null);
export const opened = signal<ReadonlySet<Line>>(new Set());

/** Measured heights of lines that are open or wrapped. Others have the height of one line. */
let heights = new WeakMap<Line, number>();
const version = signal(0);
const ROW = 20;
const SPARE = 4;
/** On a narrow screen, a line that is not open has the characters of this many rows. */
const NARROW_ROWS = 3;

const isNarrow = matchMedia("(max-width: 760px)");
const size = signal({ width: 0, height: 0 });
const scrolled = signal(0);

/** The number of characters that fit next to the margins and the other columns. */
const textColumns = computed(() => {
  const room = size.value.width - 24 - (isNarrow.matches ? 0 : taken.value);
  return Math.max(20, Math.floor(room / CHARACTER));
});
const context = computed(() => ({ columns: chosen.value, wanted: answer.value?.wanted ?? null, trace: trace.value }));

/** The distance of each line from the top. The last element is the height of all. */
const tops = computed<Float64Array>(() => {
  version.value;
  const all = rows.value;
  const tops = new Float64Array(all.length + 1);
  const columns = textColumns.value;
  const guess = (line: Line) =>
    isNarrow.matches
      ? 23 + 17 * Math.min(NARROW_ROWS + 1, Math.ceil(line.text.length / columns))
      : ROW * Math.min(60, Math.ceil(line.text.length / columns) || 1);
  // This runs for every line whenever new ones arrive, so it reads as little as possible.
  const isWrapped = wrap.value || isNarrow.matches;
  const open = opened.value;
  for (let at = 0; at < all.length; at++) {
    const isMeasured = isWrapped || (open.size > 0 && open.has(all[at]));
    tops[at + 1] = tops[at] + (isMeasured ? (heights.get(all[at]) ?? guess(all[at])) : ROW);
  }
  return tops;
});

/** Returns the index of the line at this distance from the top. */
function indexAt(y: number): number {
  const all = tops.value;
  let [low, high] = [0, Math.max(0, all.length - 2)];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (all[middle + 1] <= y) low = middle + 1;
    else high = middle;
  }
  return low;
}

let box: HTMLElement | null = null;
/** The line that keeps its place when lines are added above it or change their height. */
let anchor: { line: Line; offset: number } | null = null;
const isAtNewest = signal(true);
effect(() => void (isPaused.value = !isAtNewest.value || opened.value.size > 0));
const isScrolled = signal(false);
effect(() => void (isReading.value = isScrolled.value || opened.value.size > 0));

function noteScroll(): void {
  if (!box) return;
  const top = box.scrollTop;
  const { height } = size.value;
  const end = tops.value[rows.value.length];
  scrolled.value = top;
  isAtNewest.value = !lines.value?.hasNewer.value && (newestFirst.value ? top < ROW : top + height > end - ROW);
  const at = indexAt(top);
  const line = rows.value[at];
  anchor = line ? { line, offset: top - tops.value[at] } : null;
  isScrolled.value = lines.value?.start === "newest" ? !isAtNewest.value : top > 0;
  const [above, below] = newestFirst.value ? ([1, -1] as const) : ([-1, 1] as const);
  if (top < 3 * height) lines.value?.more(above).catch(report);
  if (top + 4 * height > end) lines.value?.more(below).catch(report);
}

const scrollTo = (y: number): void => {
  // Setting the position would end a smooth scroll.
  if (Math.abs(box!.scrollTop - y) >= 1) box!.scrollTop = y;
  noteScroll();
};

/** When a line was last opened or closed. */
let touched = 0;

/** Returns the line that must be in sight: the one in the address, or one that was opened while the query ran. */
function wantedLine(all: readonly Line[]): Line | null {
  if (place.value.line) return all.find(isTarget) ?? null;
  const last = active.value;
  if (!last || !busy.value || touched < busy.value || !opened.value.has(last)) return null;
  return all.find(one => one.ns === last.ns && one.text === last.text) ?? null;
}

/** Shows the end of a range that ends now, the beginning of a past one, or the wanted line. */
function showStart(): void {
  const all = rows.value;
  const wanted = wantedLine(all);
  const toEnd = lines.value?.start === "newest" && !newestFirst.value;
  active.value = wanted ?? all[toEnd ? all.length - 1 : 0] ?? null;
  opened.value = new Set(wanted ? [wanted] : []);
  const top = wanted ? tops.value[all.indexOf(wanted)] - size.value.height / 3 : toEnd ? tops.value[all.length] : 0;
  scrollTo(Math.max(0, top));
}

/** Makes a line the active one and scrolls to it. A jump also shows what led up to it. */
function goTo(at: number, isJump = false): void {
  const all = rows.value;
  if (!all.length || !box) return;
  at = Math.min(all.length - 1, Math.max(0, at));
  active.value = all[at];
  const [top, bottom] = [tops.value[at], tops.value[at + 1]];
  const isAbove = top < box.scrollTop;
  const isBelow = bottom > box.scrollTop + box.clientHeight;
  if (isJump && (isAbove || isBelow)) scrollTo(Math.max(0, top - box.clientHeight / 3));
  else if (isAbove) scrollTo(top);
  else if (isBelow) scrollTo(Math.min(top, bottom - box.clientHeight));
  focusActive();
}

export const focusActive = (): void =>
  afterDrawing(() => box?.querySelector<HTMLElement>("[tabindex='0']")?.focus({ preventScroll: true }));

/** Runs `act` in the next frame, unless a later key has moved the focus to a field or a button by then. */
function afterDrawing(act: () => void): void {
  const before = document.activeElement;
  requestAnimationFrame(() => {
    if (document.activeElement === before || document.activeElement?.matches("body, #list, .row")) act();
  });
}

export const step = (by: number): void => goTo(active.value ? rows.value.indexOf(active.value) + by : 0);

/** Goes to the first or last line, which may have to be read first. */
export async function goToEnd(isLast: boolean): Promise<void> {
  const isNewest = isLast !== newestFirst.value;
  const hasMore = isNewest ? lines.value?.hasNewer : lines.value?.hasOlder;
  if (hasMore?.value && live.value && isNewest) await run();
  else if (hasMore?.value) await readFrom(isNewest ? "newest" : "oldest").catch(report);
  goTo(isLast ? rows.value.length - 1 : 0);
}

/** Most lines that are read to find an error. */
const SEARCHED_MAX = 8000;

/** Goes to the next or previous error, and reads more lines if there is none among those that are here. */
export async function nextError(way: 1 | -1): Promise<void> {
  const shown = lines.value;
  const from = active.value;
  for (let known = -1; shown === lines.value && known !== rows.value.length;) {
    const all = rows.value;
    for (let at = (from ? all.indexOf(from) : -1) + way; all[at]; at += way)
      if (groupOf(all[at].level) === "error") return goTo(at, true);
    known = all.length;
    if (known < SEARCHED_MAX) await shown?.more(newestFirst.value ? (-way as 1 | -1) : way).catch(report);
  }
  if (shown !== lines.value) return;
  if (shown?.isSearching.value) say("No further error in the lines found so far");
  else say(shown?.isWhole ? "No further error" : `No error in the nearest ${count(SEARCHED_MAX)} lines`);
}

export function toggle(line: Line | null): void {
  if (!line) return;
  const next = new Set(opened.value);
  if (!next.delete(line)) next.add(line);
  heights.delete(line);
  touched = performance.now();
  active.value = line;
  opened.value = next;
  // The height is known after the line has been drawn.
  afterDrawing(() => active.value === line && goTo(rows.value.indexOf(line)));
}

/** Ends the pause of live lines. */
export function resume(): void {
  opened.value = new Set();
  goToEnd(!newestFirst.value);
}

export const List = (): VNode => (
  <div class="listing" style={{ "--columns": template.value }}>
    <TraceSummary />
    <Titles width={size.value.width} />
    <Rows />
  </div>
);

function Rows(): VNode {
  const element = useRef<HTMLDivElement>(null);
  const all = rows.value;
  useLayoutEffect(() => {
    box = element.current!;
    const measure = () => {
      if (size.value.width !== box!.clientWidth) heights = new WeakMap();
      size.value = { width: box!.clientWidth, height: box!.clientHeight };
    };
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(box);
    return () => {
      observer.disconnect();
      box = null;
    };
  }, []);
  const shown = lines.value;
  // Drawing lines is the slowest step, so none are drawn until it is known which are in sight.
  const order = useMemo(() => ({}), [shown, newestFirst.value]);
  const [placed, setPlaced] = useState({});
  useLayoutEffect(() => {
    showStart();
    setPlaced(order);
  }, [order]);
  const top = useKeptPlace();
  // Another order often shows the same lines. Their elements move at once, and are sorted after they have been painted.
  const isReversed = !usePainted(newestFirst.value);
  // The lines that are out of sight can wait, too.
  const spare = usePainted(useMemo(() => ({}), [shown, wrap.value])) ? SPARE : 0;
  const drawn = useRef({ shown, rows: [] as VNode[] });
  if (placed === order) drawn.current = { shown, rows: rowsAt(top, spare, isReversed) };
  else if (drawn.current.shown !== shown) drawn.current = { shown, rows: [] };
  return (
    <div
      ref={element}
      class={`list mono${wrap.value ? " wrap" : ""}`}
      id="list"
      {...(all.length ? { role: "treegrid", "aria-label": "Lines", "aria-rowcount": all.length } : {})}
      tabIndex={-1}
      onScroll={noteScroll}
    >
      <div class="sizer" role="none" style={{ height: `${tops.value[all.length]}px` }}>
        {drawn.current.rows}
      </div>
      {!all.length && shown && <NothingFound />}
    </div>
  );
}

/** Returns the lines that are in sight at this distance from the top, and the active one. */
function rowsAt(top: number, spare: number, isReversed: boolean): VNode[] {
  const [all, layout] = [rows.value, tops.value];
  const from = Math.max(0, indexAt(top) - spare);
  const to = Math.min(all.length, indexAt(top + size.value.height) + Math.max(1, spare));
  const places = Array.from({ length: Math.max(0, to - from) }, (_, at) => (isReversed ? to - 1 - at : from + at));
  const current = active.value ? all.indexOf(active.value) : -1;
  if (current >= 0 && (current < from || current >= to)) places.push(current);
  // Live lines reuse the elements of earlier ones, because browsers are slow to free removed elements.
  const isFollowing = live.value && !isPaused.value;
  return places.map(at => (
    <Row
      key={isFollowing ? `place ${newestFirst.value ? at : all.length - 1 - at}` : keyOf(all[at])}
      line={all[at]}
      before={all[at - 1]}
      at={at}
      top={layout[at]}
      isActive={at === current}
    />
  ));
}

/** Keeps the same lines in sight when the layout changes. Returns where the list will be scrolled to. */
function useKeptPlace(): number {
  const layout = tops.value;
  const drawn = useRef(layout);
  useLayoutEffect(() => {
    drawn.current = layout;
    const all = rows.value;
    if (!box || !all.length) return;
    if (live.value && !isPaused.value) active.value = all[newestFirst.value ? 0 : all.length - 1];
    // The active line is dropped when it is far away.
    else if (anchor && !all.includes(active.value!)) active.value = anchor.line;
    scrollTo(keptTop());
  }, [layout]);
  const top = scrolled.value;
  return drawn.current === layout ? top : keptTop();
}

/** Returns the position at which the newest line stays in sight if it was, or else the first visible line. */
function keptTop(): number {
  const all = rows.value;
  if ((live.value || lines.value?.start === "newest") && !isPaused.value)
    return newestFirst.value ? 0 : Math.max(0, tops.value[all.length] - size.value.height);
  const at = anchor ? all.indexOf(anchor.line) : -1;
  return at < 0 ? scrolled.value : tops.value[at] + anchor!.offset;
}

const keys = new WeakMap<Line, number>();
let nextKey = 0;
function keyOf(line: Line): number {
  let key = keys.get(line);
  if (key === undefined) keys.set(line, (key = nextKey++));
  return key;
}

interface RowProps {
  line: Line;
  before: Line | undefined;
  at: number;
  top: number;
  isActive: boolean;
}

function Row({ line, before, at, top, isActive }: RowProps): VNode {
  const element = useRef<HTMLDivElement>(null);
  const isOpen = opened.value.has(line);
  const isWrapped = wrap.value || isNarrow.matches;
  const isWhole = isWrapped || isOpen;
  useLayoutEffect(() => {
    if (!isWhole) return;
    const measure = () => {
      const height = element.current?.offsetHeight;
      if (!height || heights.get(line) === height) return;
      heights.set(line, height);
      version.value++;
    };
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, [isWhole, line]);
  const room = isOpen ? "open" : wrap.value ? "wrapped" : textColumns.value * (isNarrow.matches ? NARROW_ROWS : 1) - 1;
  // These are no components, because creating one costs as much as its elements.
  const cells = useMemo(() => cellsOf(line, context.value.wanted), [line, context.value, shape.value]);
  const text = useMemo(() => textOfLine(line, room, context.value), [line, room, context.value]);
  return (
    <div
      ref={element}
      class={`row ${groupOf(line.level)}${isOpen ? " open" : ""}${isTarget(line) ? " on" : ""}`}
      role="row"
      aria-rowindex={at + 1}
      aria-expanded={isOpen}
      tabIndex={isActive ? 0 : -1}
      style={{ transform: `translateY(${top}px)` }}
      onFocus={() => (active.value = line)}
    >
      <div class="l" role="none" onClick={() => !getSelection()?.toString() && toggle(line)}>
        {timeOf(line, before, hasDays.value)}
        {trace.value && <Gap line={line} earlier={newestFirst.value ? rows.value[at + 1] : before} />}
        <span class="lv" role="gridcell">
          {LEVELS[line.level] ?? line.level}
        </span>
        {cells}
        {text}
      </div>
      {isOpen && <Detail line={line} />}
    </div>
  );
}

/** Levels whose names do not fit into their column, or say nothing. */
export const LEVELS: Record<string, string> = { critical: "crit", unknown: "" };

/** The time of a line. What it shares with the line above is paler. */
export function timeOf(line: Line, before: Line | undefined, isLong: boolean): VNode {
  const written = (one: Line) => (isLong ? `${day(one.time)} ${clock(one.time, 8)}` : clock(one.time, 12));
  const [text, other] = [written(line), before ? written(before) : ""];
  let same = 0;
  while (same < text.length - 3 && text[same] === other[same]) same++;
  while (same && /\d/.test(text[same - 1])) same--;
  return (
    <span class="t" role="gridcell">
      <i>{text.slice(0, same)}</i>
      {text.slice(same)}
    </span>
  );
}

// Heights belong to the lines of one answer.
effect(() => {
  lines.value;
  untracked(() => {
    heights = new WeakMap();
    anchor = null;
    unseen.value = 0;
  });
});
isNarrow.addEventListener("change", () => {
  heights = new WeakMap();
  version.value++;
});
