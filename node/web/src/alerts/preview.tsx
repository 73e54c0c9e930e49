// Shows when a rule would have fired in the last days.

import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { usePolled } from "../asked";
import { axis, useWidth } from "../canvas";
import { count, length, moment } from "../format";
import { keyOf } from "../metric";
import type { Reply } from "../node";
import type { Range } from "../time";
import { sentence } from "../translation";
import { type Period, type Trial, tryGroup } from "./api";
import { cut, ownLabels, Problem, Select, withoutPosition } from "./parts";

const PAST: [string, string][] = [
  ["1h", "hour"],
  ["24h", "24 hours"],
  ["3d", "3 days"],
  ["7d", "7 days"],
];
/** Milliseconds without a change, after which the nodes are asked. */
const QUIET = 300;
/** Most alerts that have a row. */
const ROWS_MAX = 5;

/** `group` is none while the rule is incomplete. A question is asked once for each step, which takes longer. */
export function Preview({ group, isQuestion }: { group: string | null; isQuestion: boolean }): VNode {
  const [since, setSince] = useState(isQuestion ? "1h" : "3d");
  const read = async (signal: AbortSignal) => (group ? tryGroup(group, since, signal) : undefined);
  const { data: reply, error, isOld } = usePolled(read, null, since + group, QUIET);
  return (
    <section class={`preview${isOld ? " old" : ""}`} aria-label="Preview">
      <div class="line">
        <span>In the last</span>
        <Select name="Range of the preview" value={since} options={PAST} choose={setSince} />
        <span role="status">
          {!group ? "" : isOld ? <span class="dim">Looking…</span> : reply && <Verdict reply={reply} />}
        </span>
      </div>
      {!isOld && error && <Problem text={`there is no preview: ${withoutPosition(error)}`} />}
      {reply && <Timeline trial={reply.data} />}
    </section>
  );
}

const times = (n: number): string => (n === 1 ? "once" : `${count(n)} times`);

function Verdict({ reply: { data } }: { reply: Reply<Trial> }): VNode {
  const [{ periods, truncated, error }] = data.rules;
  if (truncated && !periods.length) return <b class="lacking">it could not be tried: {cut(error ?? "", 600)}</b>;
  const firing = !truncated && periods.some(({ resolved_at }) => !resolved_at);
  const last = Math.max(...periods.map(({ resolved_at }) => Date.parse(resolved_at ?? data.end)));
  return (
    <>
      it would{" "}
      <b>{periods.length ? `have fired ${truncated ? "at least " : ""}${times(periods.length)}` : "not have fired"}</b>
      {firing ? ", and would be firing now." : periods.length && !truncated ? `, last until ${moment(last, 5)}.` : "."}
      {!data.completeness.complete && <b class="lacking"> Lines may be missing.</b>}
      {error && <span class="lacking"> {sentence(cut(error, 600))}</span>}
      {data.step > data.interval && <span class="dim"> It was tried only every {length(data.step * 1000)}.</span>}
    </>
  );
}

function Timeline({ trial }: { trial: Trial }): VNode {
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box);
  const range: Range = [Date.parse(trial.start), Date.parse(trial.end)];
  const place = (time: number) => `${(100 * Math.max(0, time - range[0])) / (range[1] - range[0])}%`;
  const alerts = new Map<string, Period[]>();
  for (const period of trial.rules[0].periods) {
    const key = keyOf(period.labels);
    if (!alerts.get(key)?.push(period)) alerts.set(key, [period]);
  }
  const rows = alerts.size ? [...alerts.values()].sort((a, b) => b.length - a.length) : [[]];
  const bar = ({ fired_at, resolved_at, finding }: Period) => {
    const [from, to] = [Date.parse(fired_at), Date.parse(resolved_at ?? trial.end)];
    const style = { left: `min(${place(from)}, 100% - 3px)`, width: place(range[0] + to - from) };
    const when = `${moment(from, 5)}, ${resolved_at ? `for ${length(to - from)}` : "until now"}`;
    return <i style={style} title={finding ? `${when}\n${cut(finding)}` : when} />;
  };
  return (
    <div ref={box} class="timeline">
      {rows.slice(0, ROWS_MAX).map((periods, at) => {
        const labels = ownLabels(periods[0]?.labels ?? {}).map(([name, value]) => `${name}=${value}`);
        return (
          <div key={at}>
            {labels.length > 0 && (
              <p>
                <bdi class="mono">{cut(labels.join(" "))}</bdi>
                <span class="dim">{times(periods.length)}</span>
              </p>
            )}
            <div class="track">{periods.map(bar)}</div>
          </div>
        );
      })}
      <div class="axis" aria-hidden="true">
        {axis(range, width).map(({ time, text }) => (
          <span key={time} style={{ left: place(time) }}>
            {text}
          </span>
        ))}
      </div>
      {rows.length > ROWS_MAX && <p class="dim">{count(rows.length - ROWS_MAX)} more values would have fired.</p>}
    </div>
  );
}
