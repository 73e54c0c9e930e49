// Draws the kept samples of a rule, and marks the times whose samples are missing or incomplete.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Source } from "../alerts/api";
import { lengths, Problem, Select } from "../alerts/parts";
import { usePolled } from "../asked";
import { count, length, plural } from "../format";
import { gapsOf } from "../gaps";
import { summarise } from "../graph";
import { lex } from "../logql";
import type { Curve, Point } from "../metric";
import type { Narrow } from "../narrow";
import { askOwn, type Series } from "../node";
import type * as api from "../openapi";
import { adminFlags } from "../shell";
import { Chart } from "../plot";
import { type Range, writeLength } from "../time";
import { read, scaleOfQuery } from "../typed";
import { FORMATS } from "../units";

export interface Kept {
  place: { rule: string; namespace: string; group: string; namesake?: number };
  query: string;
  /** The question, which replaces the query, and the unit of its numbers. */
  source?: Source;
  format?: string;
  interval: number;
}

type Samples = Narrow<api.Answers["GET samples"], { result: Series[] }>;

const [MINUTE, DAY] = [60e3, 86400e3];
/** The length of a point for each range in days. */
const STEPS: Record<number, number> = { 1: 5 * MINUTE, 7: DAY / 24, 30: DAY / 4, 90: DAY, 365: DAY, 1095: 7 * DAY };
const RANGES = lengths(...Object.keys(STEPS).map(days => +days * 1440));
const COMBINED = { sum: "sum", mean: "mean", min: "least", max: "greatest" };
/** Most series that are drawn and listed. */
const SERIES_MAX = 20;

export function KeptChart(kept: Kept): VNode {
  const [since, setSince] = useState(Math.min(30 * DAY, RANGES.find(([ms]) => ms >= 100 * kept.interval)?.[0] ?? Infinity));
  const [isFilling, setFilling] = useState(false);
  const params = { ...kept.place, since: writeLength(since), step: STEPS[since / DAY] / 1000, combine: combining(kept), zeros: "true" };
  const ask = async (signal: AbortSignal) => {
    const reply = await askOwn<Samples>("samples", params, signal);
    setFilling(reply.data.filling);
    return { ...reply, since };
  };
  const { data: last, error } = usePolled(ask, isFilling ? 1000 : MINUTE, `${since} ${isFilling}`);
  const reply = last?.since === since ? last : undefined;
  const keep = reply?.data.keep;
  return (
    <>
      <div class="line">
        Last <Select name="Range" value={since} options={RANGES} choose={setSince} />
        <span class="dim" role="status">
          {!reply ? !error && "Reading…" : isFilling ? "Filling from the logs…" : keep && `Samples are kept for ${keep}`}
        </span>
      </div>
      <Problem text={error ?? (reply && gapsOf(reply).join("; "))} />
      {reply && !keep && (
        <p class="note">
          Nothing is kept until an administrator runs <code>logmesh retention set samples --keep 400d{adminFlags()}</code>.
        </p>
      )}
      {reply && (reply.data.points.length ? <Drawing {...kept} samples={reply.data} /> : <p class="note">Choose a longer range.</p>)}
    </>
  );
}

const ONE_MEASURE = /^[^|]*(?:\| where [^|]*)?\| stats (count|count_if|sum|min|max)\([^,|]*?\)(?: as \S+)?(?: by [^|]*)?(?:\| where [^|<>]*)*$/;

/** Returns how several samples give the value that the query would have for their whole time; the mean if none does. */
function combining({ query, source, interval }: Kept): keyof typeof COMBINED {
  const call = ONE_MEASURE.exec(source?.question ?? "")?.[1];
  if (source) return call === "min" || call === "max" ? call : call && !source.window ? "sum" : "mean";
  const texts = lex(query).flatMap(({ kind, text }) => (kind === "blank" ? [] : [text]));
  const outline = texts.map(text => (/^["`]/.test(text) ? "" : text)).join(" ");
  const calls = outline.replace(/\{[^[]*\[[^\]]*\]|\b(by|without) \([^)]*\)|\s/g, "");
  const isSum = /^(sum\()?(count|sum|bytes)_over_time\(\)\)?$/.test(calls);
  if (isSum && read(query).window === interval) return "sum";
  return (["min", "max"] as const).find(it => [`${it}_over_time()`, `${it}(${it}_over_time())`].includes(calls)) ?? "mean";
}

function Drawing({ samples, ...kept }: Kept & { samples: Samples }): VNode {
  const step = Math.round(samples.step * 1000);
  const all = useMemo(() => curvesOf(samples), [samples]);
  const curves = useMemo(() => all.slice(0, SERIES_MAX), [all]);
  const points = samples.points.map(({ time, state }): Point => ({
    time: time * 1000 - step / 2,
    window: [time * 1000 - step, time * 1000],
    doubt: state === "complete" ? undefined : state,
  }));
  const range: Range = [points[0].window[0], points.at(-1)!.window[1]];
  const { format = "", source, query } = kept;
  const [scale, combine] = [Object.hasOwn(FORMATS, format) ? FORMATS[format] : scaleOfQuery(source ? "" : query), combining(kept)];
  const legend = {
    names: [...new Set(curves.flatMap(({ labels }) => Object.keys(labels)))].filter(name => name !== "logmesh_format"),
    columns: ["Mean", "Min", "Max", "Last"].map(title => ({ title, scale })),
    rows: curves.map(summarise),
  };
  const combined = step > kept.interval ? `: the ${COMBINED[combine]} of its samples of ${length(kept.interval)}` : "";
  const key = (state: string, text: string) => {
    const { length } = points.filter(({ doubt }) => doubt === state);
    return (
      length > 0 && (
        <span>
          <i class={`doubt-${state}`} /> {plural(length, "point")} {text}
        </span>
      )
    );
  };
  return (
    <>
      <p class="doubt-keys">
        {key("gap", "without samples")}
        {key("incomplete", "with missing lines or samples")}
        {all.length > curves.length && <span>{count(all.length - curves.length)} lower series are not shown</span>}
      </p>
      <div class="values" tabIndex={0} role="region" aria-label="Kept samples">
        <Chart
          {...{ curves, points, range, scale, legend }}
          open={null}
          isAdditive={combine === "sum"}
          title={`One point every ${length(step)}${combined}`}
        />
      </div>
    </>
  );
}

/** Returns the series, the highest first. */
function curvesOf({ result, points, step }: Samples): Curve[] {
  const ranked = result.map(({ metric, values }) => {
    const curve: Curve = { labels: metric, values: points.map(() => undefined) };
    for (const [time, text] of values)
      curve.values[Math.round((time - points[0].time) / step)] = Number(text.replace("Inf", "Infinity"));
    return [summarise(curve).values[0] ?? 0, curve] as const;
  });
  return ranked.sort(([a], [b]) => b - a).map(([, curve]) => curve);
}
