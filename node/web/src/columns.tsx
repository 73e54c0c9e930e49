// The columns of the list: time, level, service and host, then the fields that someone has chosen.

import { computed } from "@preact/signals";
import type { VNode } from "preact";
import { isAmount } from "./fields";
import { visible } from "./format";
import { Icon } from "./icon";
import type { Line } from "./lines";
import { hostOf, valueOf } from "./readable";
import { adjust, answer, COLUMNS_MAX, lines, place } from "./search";
import { marked } from "./text";
import { say } from "./toast";
import { trace } from "./trace";

interface Column {
  name: string;
  /** In pixels. */
  width: number;
  isNumber: boolean;
}

/** The width of a character and the space between columns, in pixels. */
export const CHARACTER = 7.2;
const SPACE = 14;
/** The last lines decide how wide the columns are. */
const SAMPLE = 300;

export const chosen = computed(() => place.value.columns);
export const hasDays = computed(() => !!answer.value && answer.value.range[1] - answer.value.range[0] > 86400e3);
const sample = computed(() => (lines.value?.rows.value ?? []).slice(-SAMPLE));

export const serviceOf = ({ labels }: Line): string =>
  labels.service_name === "unknown_service" ? "" : (labels.service_name ?? "");

/** Returns the host of a line, unless a chosen column has it. */
function hostIn(line: Line): string {
  const host = hostOf(line);
  return host && !chosen.value.includes(host[0]) ? host[1] : "";
}

/** Returns the pixels of a column that has between `least` and `most` characters. */
export function widthOf(texts: string[], least: number, most: number): number {
  const longest = Math.max(0, ...texts.map(({ length }) => length));
  return Math.ceil(Math.min(most, Math.max(least, longest)) * CHARACTER) + SPACE;
}

const serviceWidth = computed(() => widthOf(sample.value.map(serviceOf), 7, 20));
const hostWidth = computed(() => {
  const hosts = sample.value.map(hostIn).filter(Boolean);
  return hosts.length ? widthOf(hosts, 4, 20) : 0;
});

const columns = computed(() =>
  chosen.value.map((name): Column => {
    const values = sample.value.flatMap(line => valueOf(line, name) || []);
    const isNumber = values.length > 0 && sample.value.every(line => !valueOf(line, name) || isAmount(line, name));
    // The title also has a button.
    return { name, width: widthOf(values, Math.min(name.length, 24) + 2, 40), isNumber };
  }),
);

/** The widths of the columns that do not shrink, in pixels. */
const fixed = computed(() =>
  [hasDays.value ? 140 : 94, trace.value ? 176 : 0, 46, serviceWidth.value, hostWidth.value].filter(Boolean),
);

/** The value of `grid-template-columns`. */
export const template = computed(() =>
  [
    ...fixed.value.map(width => `${width}px`),
    ...columns.value.map(({ width }) => `minmax(0, ${width}px)`),
    "minmax(120px, 1fr)",
  ].join(" "),
);

/** The width of all columns before the text. */
export const taken = computed(() =>
  [...fixed.value, ...columns.value.map(({ width }) => width)].reduce((sum, width) => sum + width),
);

/** Adds or removes the column of a field, as a step in the browser's history. */
export function toggleColumn(name: string): void {
  const others = chosen.value.filter(other => other !== name);
  if (others.length >= COLUMNS_MAX) return say(`The list has room for ${COLUMNS_MAX} columns`);
  adjust({ columns: chosen.value.includes(name) ? others : [...others, name] });
}

/** Changes when the cells of all lines must be drawn again. */
export const shape = computed(
  () => `${hostWidth.value > 0} ${columns.value.map(({ name, isNumber }) => name + isNumber)}`,
);

/** The cells of a line between its level and its text. */
export function cellsOf(line: Line, wanted: RegExp | null): VNode {
  const shown = (text: string) => visible(text.slice(0, 200)).replaceAll("\n", " ⏎ ");
  return (
    <>
      <span class="s" role="gridcell">
        {shown(serviceOf(line))}
      </span>
      {hostWidth.peek() > 0 && (
        <span class="s host" role="gridcell">
          {shown(hostIn(line))}
        </span>
      )}
      {columns.peek().map(({ name, isNumber }) => {
        const value = shown(valueOf(line, name) ?? "");
        return (
          <span key={name} class={`cell${isNumber ? " num" : ""}`} role="gridcell" data-name={name} title={value}>
            {value && <bdi>{marked(value, wanted)}</bdi>}
          </span>
        );
      })}
    </>
  );
}

/** The names of the columns. The list has none until a field is chosen, because the others explain themselves. */
export function Titles({ width }: { width: number }): VNode | null {
  if (!columns.value.length) return null;
  return (
    <div class="names" role="group" aria-label="Columns" style={{ width: `${width}px` }}>
      <span class="wide">Time</span>
      {trace.value && <span class="wide">After the line before</span>}
      <span class="wide">Level</span>
      <span class="wide">Service</span>
      {hostWidth.value > 0 && <span class="wide">Host</span>}
      {columns.value.map(({ name, isNumber }) => (
        <button
          key={name}
          type="button"
          class={isNumber ? "num" : ""}
          title={`Remove the column ${name}`}
          aria-label={`Remove the column ${name}`}
          onClick={() => toggleColumn(name)}
        >
          <span>{name}</span>
          <Icon name="close" />
        </button>
      ))}
      <span class="wide">Message</span>
    </div>
  );
}

export function ColumnButton({ name }: { name: string }): VNode {
  return (
    <button
      type="button"
      class="column"
      tabIndex={-1}
      title="Show as a column (v)"
      aria-label={`Show ${name} as a column`}
      aria-pressed={chosen.value.includes(name)}
      onClick={() => toggleColumn(name)}
    >
      <Icon name="column" />
    </button>
  );
}
