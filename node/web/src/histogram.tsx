// The lines over time, by level. A part can be selected, and the stretch that may be incomplete is hatched.

import { computed, signal } from "@preact/signals";
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { axis, pen, theme, useWidth } from "./canvas";
import { chooseLevels, chosenLevels } from "./filter";
import { count, length, moment } from "./format";
import { GROUPS, type Group } from "./lines";
import { type Bars, bars, counted, go, late, missing, place, select, volume, within } from "./search";
import type { Range } from "./time";

/** The bar under the cursor. The legend shows its numbers, so that nothing hides the data. */
const pointed = signal<number | null>(null);
/** The selection while it is drawn. */
const drawn = signal<Range | null>(null);
const MARGIN = 12;

/** From when on lines may be missing, and of which nodes. */
const gone = computed(() => {
  const starts = missing.value.flatMap(({ name, until, awaySince }) => {
    const from = until ?? awaySince;
    return from ? [{ name, from }] : [];
  });
  const behind = late.value.map(({ host, included_until: until }) => ({ host, from: until ? Date.parse(until) : 0 }));
  const from = Math.min(...[...starts, ...behind].map(start => start.from));
  const texts = [
    starts.length && `${starts.map(({ name }) => name).join(", ")} away`,
    behind.length && `${behind.length > 1 ? "forwarders" : behind[0].host} late`,
  ];
  return from < Infinity ? { from, text: texts.filter(Boolean).join("; ") } : null;
});

export function Histogram(): VNode {
  const box = useRef<HTMLDivElement>(null);
  const canvas = useRef<HTMLCanvasElement>(null);
  const width = useWidth(box) - 2 * MARGIN;
  const shown = bars.value;
  const top = shown ? Math.max(1, ...shown.bars.map(height)) : 1;
  useLayoutEffect(() => {
    if (canvas.current && width > 0) draw(canvas.current, shown, top);
  }, [shown, width, theme.value, volume.value]);
  const range: Range = shown ? end(shown) : [0, 1];
  const x = (time: number) =>
    MARGIN + ((Math.min(range[1], Math.max(range[0], time)) - range[0]) / (range[1] - range[0])) * width;
  const selection = drawn.value ?? place.value.selection;
  const away = gone.value;
  const line = place.value.line ? +place.value.line.split("-")[0] / 1e6 : null;
  const at = pointed.value;
  const bar = shown && at !== null && at >= firstCounted(shown) ? shown.bars[at] : null;
  return (
    <div
      ref={box}
      class="plot"
      id="plot"
      role="slider"
      tabIndex={0}
      aria-label="Lines over time, by level. Arrows move, Shift and arrows select, Enter zooms."
      aria-valuemin={0}
      aria-valuemax={Math.max(0, (shown?.bars.length ?? 1) - 1)}
      aria-valuenow={at ?? 0}
      aria-valuetext={
        bar
          ? `${moment(range[0] + at! * shown!.step)}: ${count(height(bar))} lines, ${count(bar.error)} errors`
          : "no bar"
      }
      {...brush(shown, width)}
    >
      {shown && <span class="ymax">{height(within(shown, null)) ? `${count(top)} in ${length(shown.step)}` : ""}</span>}
      <canvas ref={canvas} />
      {shown && (
        <div class="axis" aria-hidden="true">
          {axis(range, width).map(({ time, text }) => (
            <span key={time} style={{ left: `${x(time)}px` }}>
              {text}
            </span>
          ))}
        </div>
      )}
      {shown && away && away.from < range[1] && (
        <div
          class={`gone${x(away.from) > width - 90 ? " late" : ""}`}
          style={{ left: `${x(away.from)}px`, right: `${MARGIN}px` }}
        >
          <span>{away.text}</span>
        </div>
      )}
      {shown && selection && (
        <div class="brush" style={{ left: `${x(selection[0])}px`, width: `${x(selection[1]) - x(selection[0])}px` }} />
      )}
      {shown && (at !== null || line !== null) && (
        <div class="cursor" style={{ left: `${x(at !== null ? range[0] + (at + 0.5) * shown.step : line!)}px` }} />
      )}
    </div>
  );
}

/** Lines without a known level are pale, unless there are no others. */
const isPlain = computed(() => {
  const shown = bars.value;
  const sum = shown && within(shown, null);
  return !!sum && !sum.error && !sum.warn && !sum.info && sum.debug > 0;
});
const fillOf = (group: Group): Group => (group === "debug" && isPlain.value ? "info" : group);

const height = (bar: Record<Group, number>): number => GROUPS.reduce((sum, group) => sum + bar[group], 0);
const firstCounted = ({ range, step, progress }: Bars): number =>
  Math.round(((1 - progress) * (range[1] - range[0])) / step);
const end = ({ range, step, bars }: Bars): Range => [range[0], range[0] + bars.length * step];

/** Draws errors on the axis, where heights can be compared. */
function draw(canvas: HTMLCanvasElement, shown: Bars | null, top: number): void {
  const { pen: context, width, height: tall, colour } = pen(canvas);
  const fills = GROUPS.map(group => colour(`${fillOf(group)}-fill`));
  const scale = devicePixelRatio || 1;
  const each = width / (shown?.bars.length ?? 1);
  const largest = Math.max(1, ...volume.value);
  shown?.bars.forEach((bar, at) => {
    let y = tall;
    const left = Math.round(at * each * scale) / scale;
    const right = Math.max(left + 1 / scale, Math.round((at + 1) * each * scale) / scale - (each > 4 ? 1 : 0));
    if (at < firstCounted(shown)) {
      context.fillStyle = colour("press");
      context.fillRect(left, tall, right - left, (-tall * (volume.value[at] ?? 0)) / largest);
    }
    GROUPS.forEach((group, index) => {
      if (!bar[group]) return;
      // Few errors among many lines must stay visible.
      const part = Math.max(index < 2 ? 1.5 : 0.5, (bar[group] / top) * tall);
      context.fillStyle = fills[index];
      context.fillRect(left, y - part, right - left, part);
      y -= part;
    });
  });
}

/** Selects by pointer, or with Shift and arrow keys. */
function brush(shown: Bars | null, width: number): Record<string, (event: never) => void> {
  if (!shown) return {};
  const { range, step, bars } = shown;
  const timeAt = (event: PointerEvent): number => {
    const left = (event.currentTarget as HTMLElement).getBoundingClientRect().left + MARGIN;
    const bar = Math.min(1, Math.max(0, (event.clientX - left) / width)) * bars.length;
    return range[0] + Math.round(bar) * step;
  };
  const between = (a: number, b: number): Range => [Math.min(a, b), Math.min(range[1], Math.max(a, b))];
  const finish = () => {
    const next = drawn.value;
    drawn.value = null;
    start = null;
    if (next && next[0] < next[1]) select(next);
    else if (place.value.selection) select(null);
  };
  return {
    onPointerDown(event: PointerEvent) {
      if (event.button) return;
      (event.currentTarget as HTMLElement).setPointerCapture(event.pointerId);
      start = timeAt(event);
    },
    onPointerMove(event: PointerEvent) {
      const left = (event.currentTarget as HTMLElement).getBoundingClientRect().left + MARGIN;
      const at = Math.floor(((event.clientX - left) / width) * bars.length);
      pointed.value = at >= 0 && at < bars.length ? at : null;
      if (start !== null) drawn.value = between(start, timeAt(event));
    },
    onPointerUp() {
      if (start !== null) finish();
    },
    onPointerLeave: () => (pointed.value = null),
    onBlur: () => (pointed.value = null),
    onKeyDown(event: KeyboardEvent) {
      const way = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (event.key === "Enter") return zoom();
      if (!way) return;
      event.preventDefault();
      const at = pointed.value ?? (way > 0 ? -1 : bars.length);
      const next = Math.min(bars.length - 1, Math.max(0, at + way));
      pointed.value = next;
      if (!event.shiftKey) return void (start = null);
      start ??= range[0] + (way > 0 ? Math.max(0, at) : Math.min(bars.length, at + 1)) * step;
      drawn.value = between(start, range[0] + (way > 0 ? next + 1 : next) * step);
    },
    onKeyUp(event: KeyboardEvent) {
      if (event.key === "Shift" && drawn.value) finish();
    },
  };
}

let start: number | null = null;

/** Makes the selection the whole range. */
export function zoom(): void {
  const { selection } = place.value;
  if (selection) go({ span: { from: selection[0], to: selection[1] } });
}

/** The legend, and the numbers of the bar under the cursor. */
export function Levels(): VNode {
  const shown = bars.value;
  const at = pointed.value;
  const isCounted = shown && shown.progress > 0;
  const bar = isCounted && at !== null && at >= firstCounted(shown) ? shown.bars[at] : null;
  const numbers = bar ?? (shown && drawn.value ? within(shown, drawn.value) : counted.value);
  const limited = chosenLevels();
  return (
    <section class="levels" aria-label="Levels">
      <div class="head">
        <span>{bar ? `${moment(shown!.range[0] + at! * shown!.step)}, ${length(shown!.step)}` : "Level"}</span>
        <span>{bar ? count(height(bar)) : shown && shown.progress < 1 ? "so far" : ""}</span>
      </div>
      {GROUPS.map(group => {
        const levels = namesOf(group, shown?.levels ?? new Set());
        const name = levels.length === 1 ? levels[0] : group === "debug" ? "other" : group;
        const n = numbers?.[group] ?? 0;
        const isOn = limited.join() === levels.join();
        return (
          <button
            key={group}
            type="button"
            tabIndex={group === GROUPS[0] ? 0 : -1}
            data-stop
            class={n || !isCounted ? "" : "none"}
            aria-pressed={isOn}
            title={isOn ? "Show all levels" : `Only ${levels.join(", ")}`}
            onClick={() => chooseLevels(levels)}
          >
            <i class={`fill ${fillOf(group)}`} />
            <span>{name}</span>
            <span>{isCounted && numbers ? count(n) : ""}</span>
          </button>
        );
      })}
    </section>
  );
}

const MEMBERS: Record<Group, string[]> = {
  error: ["error", "critical", "fatal"],
  warn: ["warn"],
  info: ["info"],
  debug: ["debug", "trace", "unknown"],
};

/** Returns the levels of a group that occur, or its main one. */
function namesOf(group: Group, levels: Set<string>): string[] {
  const found = MEMBERS[group].filter(level => levels.has(level));
  return found.length ? found : [MEMBERS[group][0]];
}
