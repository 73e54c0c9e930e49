// A chart over time with its legend.

import type { Signal } from "@preact/signals";
import type { VNode } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";
import { axis, useLength, useWidth } from "./canvas";
import { fixedColours } from "./colours";
import { between, moment, share } from "./format";
import type { Labels } from "./lines";
import { type Curve, keyOf, numbersOf, type Point } from "./metric";
import { nameOf, Ranking, type RankingProps } from "./ranking";
import type { Range } from "./time";
import { marksOf, type Scale, write } from "./units";

interface ChartProps {
  /** The most important first. */
  curves: Curve[];
  points: Point[];
  range: Range;
  scale: Scale;
  /** Whether the values of a point add up, so that they can be stacked as bars. */
  isAdditive: boolean;
  /** Says what the values are. */
  title: string;
  legend: Pick<RankingProps, "names" | "columns" | "rows" | "isLowestFirst">;
  /** Shows the lines of a series, at one point or in the whole range. */
  open: ((labels: Labels, window?: Range) => void) | null;
  /** Makes the chart a panel of a dashboard: it fills its box, and has a short legend. */
  shared?: Shared;
}

/** The things that the charts of a dashboard have in common. */
export interface Shared {
  /** The time under the pointer, in any of the charts. */
  cursor: Signal<number | null>;
  /** Receives the times across which the pointer was dragged. */
  zoom: (range: Range) => void;
}

interface Drawn extends Curve {
  key: string;
  colour: string;
  isDashed: boolean;
}

/** Series that have a colour of their own. As many again have the same colours with dashes, and the rest are grey. */
const COLOURS = 10;
/** Fewest pixels between two marks of the values. A low panel leaves some out. */
const MARK_HEIGHT = 18;
/** Fewest pixels of a bar that has a gap beside it. */
const SPACED_MIN = 5;
const [LEFT, RIGHT, TOP, BOTTOM] = [64, 16, 8, 22];

export function Chart(props: ChartProps): VNode {
  const [hidden, setHidden] = useState<ReadonlySet<string>>(new Set());
  const [pointed, point] = useState<string | null>(null);
  const all = useMemo(() => colour(props.curves), [props.curves]);
  const shown = useMemo(() => all.filter(({ key }) => !hidden.has(key)), [all, hidden]);
  const swatch = (labels: Labels): VNode => {
    const key = keyOf(labels);
    const drawn = all.find(curve => curve.key === key);
    const toggle = (event: Event) => {
      event.stopPropagation();
      const next = new Set(hidden);
      if (!next.delete(key)) next.add(key);
      setHidden(next);
    };
    return (
      <button
        type="button"
        class={`swatch${drawn?.isDashed ? " dashed" : ""}`}
        style={{ color: drawn?.colour }}
        title="Show or hide this series"
        aria-label={`Draw ${nameOf(labels, props.legend.names)}`}
        aria-pressed={!hidden.has(key)}
        onClick={toggle}
      />
    );
  };
  if (props.shared)
    return (
      <>
        <Plot {...props} drawn={shown} pointed={pointed} />
        {props.legend.names.length > 0 && <ShortLegend {...props} swatch={swatch} point={point} />}
      </>
    );
  return (
    <>
      <h2 class="caption">{props.title}</h2>
      <Plot {...props} drawn={shown} pointed={pointed} />
      <Ranking {...props.legend} open={props.open} legend={{ swatch, point }} />
    </>
  );
}

/** Lists the series in a line, each with its first value. */
const ShortLegend = ({ legend, open, swatch, point }: ChartProps & NonNullable<RankingProps["legend"]>): VNode => (
  <ul class="legend" onPointerLeave={() => point(null)}>
    {legend.rows.map(({ labels, values }) => {
      const name = <bdi class="mono">{nameOf(labels, legend.names)}</bdi>;
      return (
        <li key={keyOf(labels)} onPointerEnter={() => point(keyOf(labels))}>
          {swatch(labels)}
          {open ? (
            <button type="button" onClick={() => open(labels)}>
              {name}
            </button>
          ) : (
            name
          )}
          <span class="dim" title={legend.columns[0].title}>
            {write(values[0], legend.columns[0].scale)}
          </span>
        </li>
      );
    })}
  </ul>
);

function colour(curves: Curve[]): Drawn[] {
  const fixed = fixedColours(curves);
  return curves.map((curve, at) => {
    const colour = fixed?.[at] ?? (at < 2 * COLOURS ? `var(--series-${at % COLOURS})` : "var(--info-fill)");
    const isDashed = fixed ? fixed.indexOf(colour) < at : at >= COLOURS && at < 2 * COLOURS;
    return { ...curve, key: keyOf(curve.labels), colour, isDashed };
  });
}

/** Where times and values are in the picture. */
interface Frame {
  x: (time: number) => number;
  y: (n: number) => number;
  /** For each series and point, the upper end of its bar, or the height of its line. */
  tops: (number | undefined)[][];
  isStacked: boolean;
  marks: ReturnType<typeof marksOf>;
}

function frameOf(drawn: Drawn[], { points, range, scale, isAdditive }: ChartProps, [width, height]: number[]): Frame {
  const values = drawn.flatMap(numbersOf);
  const low = values.reduce((a, b) => Math.min(a, b), 0);
  const isStacked = isAdditive && low === 0;
  const sums = points.map(() => 0);
  const tops = drawn.map(({ values }) =>
    points.map((_, at) =>
      !Number.isFinite(values[at]) ? undefined : isStacked ? (sums[at] += values[at]!) : values[at],
    ),
  );
  const high = (isStacked ? sums : values).reduce((a, b) => Math.max(a, b), 0);
  const marks = marksOf(low, high, scale, values.every(Number.isInteger));
  const [least, most] = [marks[0].n, marks.at(-1)!.n];
  const every = Math.max(1, Math.ceil((MARK_HEIGHT * (marks.length - 1)) / Math.max(1, height - TOP - BOTTOM)));
  return {
    x: time => +(LEFT + ((time - range[0]) / (range[1] - range[0])) * (width - LEFT - RIGHT)).toFixed(1),
    y: n => +(TOP + ((most - n) / (most - least)) * (height - TOP - BOTTOM)).toFixed(1),
    tops,
    isStacked,
    marks: marks.filter((_, at) => at % every === 0),
  };
}

function Plot({ drawn, pointed, ...props }: ChartProps & { drawn: Drawn[]; pointed: string | null }): VNode {
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box);
  const boxHeight = useLength(box, "clientHeight");
  const { points, range, open, shared } = props;
  const height = shared ? boxHeight : width < 600 ? 180 : 260;
  const frame = useMemo(() => frameOf(drawn, props, [width, height]), [drawn, width, height]);
  const paths = useMemo(() => drawn.map((curve, at) => pathOf(curve, frame.tops[at], points, frame)), [frame]);
  const [cursor, setCursor] = useState<Cursor | null>(null);
  const locate = ({ clientX, clientY }: MouseEvent) => {
    const { left, top } = box.current!.getBoundingClientRect();
    return nearest(frame, points, clientX - left, clientY - top);
  };
  const brush = useBrush(range, width, shared?.zoom);
  const moveTo = (next: Cursor | null) => {
    setCursor(next);
    if (shared) shared.cursor.value = next && points[next.at].time;
  };
  const onClick = (event: MouseEvent) => {
    if (brush.hasDragged.current) return;
    const { at, series } = locate(event);
    if (drawn[series]) open?.(drawn[series].labels, points[at].window);
  };
  const here = cursor && points[cursor.at] ? cursor : null;
  const dragged = brush.times?.map(frame.x);
  const chosen = drawn.some(({ key }) => key === pointed) ? pointed : null;
  return (
    <div
      ref={box}
      class={`chart${open ? " opens-lines" : ""}`}
      {...brush.handlers}
      onPointerMove={event => {
        moveTo(locate(event));
        brush.extend(event);
      }}
      onPointerLeave={() => moveTo(null)}
      onClick={onClick}
    >
      <svg width={width} height={height} role="img" aria-label={props.title + (shared ? "" : HAS_TABLE)}>
        {width > 0 && height > 0 && <Grid frame={frame} range={range} width={width} height={height} />}
        {points.map(({ doubt, window }) => {
          const [left, right] = window.map(frame.x);
          return doubt && <path key={left} class={`doubt-${doubt}`} d={`M${left} ${TOP}H${right}V${height - BOTTOM + 4}H${left}z`} />;
        })}
        {here && <path class="pointer" d={`M${frame.x(points[here.at].time)} ${TOP}V${height - BOTTOM}`} />}
        {drawn
          .map(({ key, colour, isDashed }, at) => (
            <path
              key={key}
              class={`${frame.isStacked ? "stack" : "curve"}${chosen && chosen !== key ? " faint" : ""}`}
              style={{ color: colour }}
              stroke-dasharray={isDashed ? "4 4" : undefined}
              d={paths[at]}
            />
          ))
          .reverse()}
        {shared && !here && <SharedPointer cursor={shared.cursor} frame={frame} height={height} />}
        {dragged && (
          <path class="dragged" d={`M${dragged[0]} ${TOP}H${dragged[1]}V${height - BOTTOM}H${dragged[0]}z`} />
        )}
      </svg>
      {here && !dragged && (
        <Readout {...props} drawn={drawn} cursor={here} left={frame.x(points[here.at].time)} width={width} />
      )}
    </div>
  );
}

const HAS_TABLE = ". The table below has the values.";

/** A component of its own, so that a move of the pointer does not draw all charts again. */
const SharedPointer = ({ cursor, frame, height }: Pick<Shared, "cursor"> & { frame: Frame; height: number }) =>
  cursor.value === null ? null : <path class="pointer" d={`M${frame.x(cursor.value)} ${TOP}V${height - BOTTOM}`} />;

/** Pixels by which the pointer must move to drag instead of click. */
const DRAG_MIN = 6;

/** Lets people drag across a chart, if it can zoom. `times` are those between the start and the pointer. */
function useBrush([from, to]: Range, width: number, zoom?: Shared["zoom"]) {
  const [times, setTimes] = useState<Range | null>(null);
  const start = useRef<number | null>(null);
  const hasDragged = useRef(false);
  const timesOf = ({ clientX, currentTarget }: PointerEvent): Range => {
    const left = (currentTarget as Element).getBoundingClientRect().left + LEFT;
    const timeAt = (x: number) => from + Math.min(1, Math.max(0, (x - left) / (width - LEFT - RIGHT))) * (to - from);
    return [timeAt(Math.min(start.current!, clientX)), timeAt(Math.max(start.current!, clientX))];
  };
  const end = () => {
    start.current = null;
    setTimes(null);
  };
  const onPointerDown = (event: PointerEvent) => {
    if (!zoom || event.button) return;
    [start.current, hasDragged.current] = [event.clientX, false];
    (event.currentTarget as Element).setPointerCapture(event.pointerId);
  };
  const extend = (event: PointerEvent) => {
    if (start.current === null) return;
    hasDragged.current ||= Math.abs(event.clientX - start.current) >= DRAG_MIN;
    if (hasDragged.current) setTimes(timesOf(event));
  };
  const onPointerUp = (event: PointerEvent) => {
    if (start.current !== null && hasDragged.current) zoom!(timesOf(event));
    end();
  };
  return { times, hasDragged, extend, handlers: { onPointerDown, onPointerUp, onPointerCancel: end } };
}

const Grid = ({
  frame,
  range,
  width,
  height,
}: {
  frame: Frame;
  range: Range;
  width: number;
  height: number;
}): VNode => (
  <g class="grid">
    {frame.marks.map(({ n, text }) => (
      <g key={n}>
        <path class={n ? "" : "zero"} d={`M${LEFT} ${frame.y(n)}H${width - RIGHT}`} />
        <text class="amount" x={LEFT - 8} y={frame.y(n) + 4}>
          {text}
        </text>
      </g>
    ))}
    {axis(range, width - LEFT - RIGHT).map(({ time, text }) => (
      <g key={time}>
        <path d={`M${frame.x(time)} ${TOP}V${height - BOTTOM + 4}`} />
        <text x={frame.x(time)} y={height - 4}>
          {text}
        </text>
      </g>
    ))}
  </g>
);

function pathOf({ values }: Curve, tops: Frame["tops"][number], points: Point[], { x, y, isStacked }: Frame): string {
  const parts = tops.map((top, at) => {
    if (top === undefined) return "";
    const { time, window } = points[at];
    if (isStacked) {
      const gap = x(points[1]?.window[1] ?? Infinity) - x(points[0].window[1]) < SPACED_MIN ? 0 : 2;
      const right = Math.max(x(window[0]) + 1, x(window[1]) - gap);
      return `M${x(window[0])} ${y(top)}H${right}V${y(top - values[at]!)}H${x(window[0])}z`;
    }
    if (tops[at - 1] !== undefined) return `L${x(time)} ${y(top)}`;
    // A missing point is a gap, not a straight line. A single point is a dot.
    return `M${x(time)} ${y(top)}${tops[at + 1] === undefined ? "m-1 0a1 1 0 1 1 2 0a1 1 0 1 1-2 0" : ""}`;
  });
  return parts.join("");
}

/** The index of a point and that of a series; -1 if no series has a value there. */
interface Cursor {
  at: number;
  series: number;
}

function nearest({ x, y, tops, isStacked }: Frame, points: Point[], left: number, top: number): Cursor {
  const least = (distances: number[]) => {
    const min = Math.min(...distances);
    return min < Infinity ? distances.indexOf(min) : -1;
  };
  const at = least(points.map(({ time }) => Math.abs(x(time) - left)));
  const heights = tops.map(ofSeries => (ofSeries[at] === undefined ? Infinity : y(ofSeries[at])));
  const inside = isStacked ? heights.findIndex(height => height <= top) : -1;
  return { at, series: inside >= 0 ? inside : least(heights.map(height => Math.abs(height - top))) };
}

type ReadoutProps = ChartProps & { drawn: Drawn[]; cursor: Cursor; left: number; width: number };

function Readout({ drawn, cursor: { at, series }, left, width, points, scale, legend, open }: ReadoutProps): VNode {
  const [from, to] = points[at].window;
  const rows = drawn.filter(({ values }, index) => values[at] !== undefined && (index < COLOURS || index === series));
  rows.sort((a, b) => b.values[at]! - a.values[at]!);
  const side = left < width / 2 ? { left: `${left + 12}px` } : { right: `${width - left + 12}px` };
  return (
    <div class="readout" style={side} aria-hidden="true">
      <p class="dim">{from < to ? between(from, to) : moment(to)}</p>
      {rows.map(curve => (
        <p key={curve.key} class={curve === drawn[series] ? "on" : ""}>
          <i class="fill" style={{ background: curve.colour }} />
          <bdi class="mono">{nameOf(curve.labels, legend.names)}</bdi>
          <span>{write(curve.values[at], scale)}</span>
        </p>
      ))}
      {points[at].doubt && <p>{points[at].doubt === "gap" ? "No sample" : "Incomplete"}</p>}
      <p class="dim">{!rows.length ? "No values" : open && "Click for these lines"}</p>
    </div>
  );
}

/** Says how much of a chart is drawn, unless that is all. */
export const Partly = ({ progress }: { progress?: number }): VNode | null =>
  progress && progress < 1 ? <p class="note">The chart covers only the newest {share(Math.min(progress, 0.99), 1)} of the range.</p> : null;
