// The lines of a trace or request: what they add up to, the time between them, and the link to a trace viewer.

import { computed } from "@preact/signals";
import type { VNode } from "preact";
import { idsOf } from "./follow";
import { length, plural, visible } from "./format";
import { Icon } from "./icon";
import { groupOf, type Line } from "./lines";
import { answer, lines } from "./search";
import { traceUrl } from "./session";
import { copy } from "./toast";

/** The id that the shown lines have in common, if they were searched by it. */
export const trace = computed(() => answer.value?.trace ?? null);
const rows = computed(() => lines.value?.rows.value ?? []);

/** Lines in which the id of a trace is looked for. */
const SAMPLE = 100;

/** The id for the viewer. A request leads to its trace, if its lines name one. */
const traceId = computed(() => {
  const id = trace.value ?? "";
  const ids = rows.value.slice(0, SAMPLE).flatMap(idsOf);
  const traces = new Set(ids.flatMap(({ kind, value }) => (kind === "trace" ? value : [])));
  if (traces.has(id)) return id;
  if (traces.size === 1) return [...traces][0];
  return /^([\da-f]{16}){1,2}$/i.test(id) && !ids.some(({ value }) => value === id) ? id : null;
});

const between = (earlier: Line, later: Line): number => Number(BigInt(later.ns) - BigInt(earlier.ns)) / 1e6;

const short = (ms: number): string =>
  ms < 1 ? `${Math.round(ms * 1000)} µs` : ms < 10 ? `${+ms.toFixed(1)} ms` : length(ms);

export function TraceSummary(): VNode | null {
  const [id, all] = [trace.value, rows.value];
  if (!id) return null;
  const services = new Set(all.map(({ labels }) => labels.service_name)).size;
  const errors = all.filter(({ level }) => groupOf(level) === "error").length;
  return (
    <div class="trace">
      <p>
        <b>{traceId.value?.toLowerCase() === id.toLowerCase() ? "Trace" : "Lines of"}</b>{" "}
        <bdi class="mono">{visible(id)}</bdi>
      </p>
      {all.length > 0 && (
        <p class="dim">
          {lines.value?.isWhole ? "" : "At least "}
          {plural(all.length, "line")} from {plural(services, "service")}
          {all.length > 1 && ` in ${short(between(all[0], all[all.length - 1]))}`}
          {errors > 0 && `, ${plural(errors, "error")}`}
        </p>
      )}
      <span class="gap" />
      <button type="button" class="btn" onClick={() => copy(id, "Id")}>
        Copy id
      </button>
      {traceUrl.value && traceId.value && (
        <a class="btn" href={linkTo(traceId.value)} target="_blank" rel="noopener noreferrer">
          Open in the trace viewer <Icon name="outside" />
        </a>
      )}
    </div>
  );
}

const linkTo = (id: string): string => traceUrl.value.replaceAll("{id}", () => encodeURIComponent(id));

/** The time since the line before, as a number and as a part of the whole trace. */
export function Gap({ line, earlier }: { line: Line; earlier: Line | undefined }): VNode {
  const all = rows.value;
  const whole = (all.length && between(all[0], all[all.length - 1])) || 1;
  const gap = earlier ? between(earlier, line) : 0;
  const style = { "--from": earlier && all.length ? between(all[0], earlier) / whole : 0, "--share": gap / whole };
  return (
    <span class="after" role="gridcell">
      <span>{earlier ? `+${short(gap)}` : "first"}</span>
      <i class="wide" style={style} />
    </span>
  );
}
