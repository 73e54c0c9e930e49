// What the lines are limited to, and how they are shown.

import type { VNode } from "preact";
import { DifferencesButton } from "./differences";
import { download, type Format } from "./download";
import { showSheet } from "./fieldlist";
import { between, count, length, moment } from "./format";
import { zoom } from "./histogram";
import { resume, rows } from "./list";
import { unseen } from "./live";
import { ALL } from "./logql";
import { patterns } from "./patterns";
import { Popover } from "./picker";
import { busy, go, leaveLine, newestFirst, place, report, select, showTab, target, total, turnOrder, wrap } from "./search";
import { millis } from "./time";

export function Toolbar(): VNode {
  const { selection, line, tab } = place.value;
  return (
    <div class="tabs">
      <button type="button" class="tab" aria-pressed={tab === "lines"} onClick={() => showTab("lines")}>
        Lines
        <span id="total">
          {total.value !== null
            ? count(total.value)
            : busy.value || !rows.value.length
              ? "…"
              : `${count(rows.value.length)}+`}
        </span>
      </button>
      <button type="button" class="tab" aria-pressed={tab === "patterns"} onClick={() => showTab("patterns")}>
        Patterns
        {patterns.value && <span>{count(patterns.value.length)}</span>}
      </button>
      <button
        type="button"
        class="tab"
        title="Count and measure: a top list, a table or a chart (b)"
        aria-pressed={tab === "chart"}
        onClick={() => showTab("chart")}
      >
        Chart
      </button>
      {line ? <AroundChip id={line} /> : selection && <SelectionChip from={selection[0]} to={selection[1]} />}
      <span class="gap" />
      <DifferencesButton />
      <button type="button" class="btn slim" onClick={showSheet}>
        Fields
      </button>
      <button
        type="button"
        class="btn wide"
        hidden={tab === "chart"}
        title="Change the order (o)"
        onClick={turnOrder}
      >
        {newestFirst.value ? "Newest first" : "Oldest first"}
      </button>
      <button
        type="button"
        class="btn wide"
        hidden={tab === "chart"}
        title="Show whole lines (w)"
        aria-pressed={wrap.value}
        onClick={() => (wrap.value = !wrap.value)}
      >
        Wrap
      </button>
      <Download />
    </div>
  );
}

const SelectionChip = ({ from, to }: { from: number; to: number }): VNode => (
  <span class="chip">
    <span>
      {between(from, to)}
      <span class="wide"> · {length(to - from)}</span>
    </span>
    <button type="button" title="Make it the whole range (z)" onClick={zoom}>
      Zoom
    </button>
    <button
      type="button"
      aria-label="Clear the selection"
      title="Clear the selection (esc)"
      onClick={() => select(null)}
    >
      ✕
    </button>
  </span>
);

function AroundChip({ id }: { id: string }): VNode {
  const circles = target.value?.address === id ? target.value.circles : [];
  const next = circles[circles.indexOf(place.value.query) + 1];
  return (
    <span class="chip">
      <span>Around {moment(millis(id.split("-")[0]), 12)}</span>
      {next && (
        <button
          type="button"
          title={`Show ${next === ALL ? "all lines" : next} around it`}
          onClick={() => go({ query: next, line: id })}
        >
          Wider
        </button>
      )}
      <button type="button" onClick={leaveLine}>
        Back
      </button>
    </span>
  );
}

const FORMATS: [Format, string][] = [
  ["text", "Text"],
  ["json", "JSON lines"],
  ["csv", "CSV"],
];

export const openDownload = (): void => document.querySelector<HTMLElement>(".download")?.click();

const Download = (): VNode => (
  <Popover class="btn download" label="Download" width={140}>
    {close =>
      FORMATS.map(([format, name], at) => (
        <button key={format} type="button" class="choice" autofocus={!at} onClick={() => (close(), download(format).catch(report))}>
          {name}
        </button>
      ))
    }
  </Popover>
);

export const Unseen = (): VNode | null =>
  unseen.value ? (
    <button type="button" class="btn go more" onClick={resume}>
      {count(unseen.value)} new {unseen.value === 1 ? "line" : "lines"} {newestFirst.value ? "↑" : "↓"}
    </button>
  ) : null;
