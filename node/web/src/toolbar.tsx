// What the lines are limited to, and how they are shown.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { DifferencesButton } from "./differences";
import { download, type Format } from "./download";
import { showSheet } from "./fieldlist";
import { between, count, length, moment } from "./format";
import { zoom } from "./histogram";
import { resume, rows } from "./list";
import { unseen } from "./live";
import { ALL } from "./logql";
import { patterns } from "./patterns";
import { busy, go, newestFirst, place, report, select, showTab, target, total, wrap } from "./search";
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
        onClick={() => (newestFirst.value = !newestFirst.value)}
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
      <button type="button" onClick={() => history.back()}>
        Back
      </button>
    </span>
  );
}

const isOpen = signal(false);
const FORMATS: [Format, string][] = [
  ["text", "Text"],
  ["json", "JSON lines"],
  ["csv", "CSV"],
];

export const openDownload = (): boolean => (isOpen.value = true);

function Download(): VNode {
  const box = useRef<HTMLSpanElement>(null);
  const isShown = isOpen.value;
  useLayoutEffect(() => {
    if (!isShown) return;
    box.current!.querySelector<HTMLElement>(".menu button")!.focus();
    const close = (event: Event) => {
      if (!box.current?.contains(event.target as Node)) isOpen.value = false;
    };
    addEventListener("pointerdown", close);
    addEventListener("focusin", close);
    return () => {
      removeEventListener("pointerdown", close);
      removeEventListener("focusin", close);
    };
  }, [isShown]);
  const onKeyDown = (event: KeyboardEvent) => {
    const stops = [...box.current!.querySelectorAll<HTMLElement>(".menu button")];
    const move = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!isShown || (!move && event.key !== "Escape")) return;
    if (move) stops[stops.indexOf(event.target as HTMLElement) + move]?.focus();
    else {
      isOpen.value = false;
      box.current!.querySelector("button")!.focus();
    }
    event.preventDefault();
    event.stopPropagation();
  };
  return (
    <span ref={box} class="wide drop" onKeyDown={onKeyDown}>
      <button
        type="button"
        class="btn"
        aria-expanded={isShown}
        aria-haspopup="true"
        title="Save the lines (s)"
        onClick={() => (isOpen.value = !isShown)}
      >
        Download
      </button>
      {isShown && (
        <span class="menu">
          {FORMATS.map(([format, name]) => (
            <button
              key={format}
              type="button"
              onClick={() => {
                isOpen.value = false;
                download(format).catch(report);
              }}
            >
              {name}
            </button>
          ))}
        </span>
      )}
    </span>
  );
}

export const Unseen = (): VNode | null =>
  unseen.value ? (
    <button type="button" class="btn go more" onClick={resume}>
      {count(unseen.value)} new {unseen.value === 1 ? "line" : "lines"} {newestFirst.value ? "↑" : "↓"}
    </button>
  ) : null;
