// The patterns of the selected lines, new ones first. Nodes find them in all lines of the range.

import { computed, signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { Choice, refine } from "./filter";
import { count, moment, plural, visible } from "./format";
import { focusActive } from "./list";
import { quote, withStage } from "./logql";
import { ask, bounds, type Reply } from "./node";
import { type Answer, answer, note, place, showTab, untilStopped } from "./search";
import { type Range, stepOf } from "./time";

interface Pattern {
  pattern: string;
  samples: [seconds: number, lines: number][];
}

/** Most patterns in the list. */
const SHOWN_MAX = 200;
/** A pattern is new if, at its later rate, at least this many lines would have come before its first. */
const EXPECTED_MIN = 20;

const found = signal<{ of: Answer; patterns: Pattern[]; error?: string } | null>(null);
const current = computed(() => (found.value?.of === answer.value ? found.value : null));

/** The patterns of the selection; none until the nodes have answered. */
export const patterns = computed(() => {
  if (!current.value || current.value.error) return null;
  const { of, patterns } = current.value;
  return rankPatterns(patterns, of.range, place.value.selection ?? of.range);
});

export interface Ranked extends Pattern {
  /** The time of its first sample. */
  first: number;
  isNew: boolean;
  lines: number;
}

/** Counts the lines of each pattern in a part of the range, and puts the new ones first. */
export function rankPatterns(patterns: Pattern[], range: Range, [from, to] = range): Ranked[] {
  const step = stepOf(range[1] - range[0]);
  const sum = (samples: Pattern["samples"]) => samples.reduce((all, [, n]) => all + n, 0);
  const begin = Math.min(...patterns.map(({ samples }) => samples[0][0] * 1000));
  const end = Math.max(...patterns.map(({ samples }) => samples[samples.length - 1][0] * 1000)) + step;
  return patterns
    .map(({ pattern, samples }) => {
      const first = samples[0][0] * 1000;
      const before = first - begin - step;
      const isNew = before > (end - begin) / 10 && (sum(samples) * before) / (end - first) >= EXPECTED_MIN;
      const lines = sum(samples.filter(([seconds]) => seconds * 1000 + step > from && seconds * 1000 < to));
      return { pattern, samples, first, isNew, lines };
    })
    .filter(({ lines }) => lines)
    .sort((a, b) => +b.isNew - +a.isNew || b.lines - a.lines);
}

export const askPatterns = (query: string, range: Range, signal: AbortSignal): Promise<Reply<Pattern[]>> =>
  ask("patterns", { query, ...bounds(range), step: stepOf(range[1] - range[0]) / 1000 }, signal);

export function togglePatterns(): void {
  showTab(place.value.tab === "patterns" ? "lines" : "patterns");
  if (place.value.tab === "lines") focusActive();
  else requestAnimationFrame(() => document.getElementById("patterns")?.focus());
}

function load(): (() => void) | void {
  const of = answer.value;
  if (!of?.lines || patterns.value) return;
  const controller = untilStopped();
  found.value = null;
  askPatterns(of.query, of.range, controller.signal).then(
    reply => {
      note(reply);
      found.value = { of, patterns: reply.data };
    },
    error => (found.value = { of, patterns: [], error: controller.signal.aborted ? "stopped" : error.message }),
  );
  return () => controller.abort();
}

export function Patterns(): VNode {
  useEffect(load, [answer.value]);
  const all = patterns.value;
  const error = current.value?.error;
  return (
    <section class="patterns" id="patterns" aria-label="Patterns" tabIndex={0}>
      <div class="pattern titles" aria-hidden="true">
        <span class="num">Lines</span>
        <span class="wide">Over the whole range</span>
        <span>Pattern</span>
      </div>
      {all && <PatternList patterns={all} range={answer.value!.range} filter={filter} />}
      {!all && (
        <p class="note">{error ? `No patterns: ${error}.` : "The nodes are reading all lines of the range …"}</p>
      )}
      {all?.length === 0 && <p class="note">No lines match.</p>}
    </section>
  );
}

interface ListProps {
  patterns: Ranked[];
  range: Range;
  filter: (op: "|>" | "!>", pattern: string) => void;
}

export const PatternList = ({ patterns, range, filter }: ListProps): VNode => (
  <>
    <ul>
      {patterns.slice(0, SHOWN_MAX).map(({ pattern, samples, first, isNew, lines }) => (
        <Choice
          key={pattern}
          class="pattern"
          label={`${plural(lines, "line")}${isNew ? ", new" : ""}: ${pattern.slice(0, 200)}`}
          only={() => filter("|>", pattern)}
          not={() => filter("!>", pattern)}
        >
          <span class="num">{count(lines)}</span>
          <Spark samples={samples} range={range} />
          <bdi class="mono" dir="ltr" title={visible(pattern)} onClick={() => filter("|>", pattern)}>
            {visible(pattern.slice(0, 600))
              .split(/(<_>)/)
              .map((part, at) => (at % 2 ? <i>{part}</i> : part))}
          </bdi>
          {isNew && <span class="new">new at {moment(first, 5)}</span>}
        </Choice>
      ))}
    </ul>
    {patterns.length > SHOWN_MAX && (
      <p class="note">{plural(patterns.length - SHOWN_MAX, "rarer pattern")} not shown.</p>
    )}
  </>
);

/** Adds the filter for a pattern. It would read <name> as a capture, and does not allow two in a row. */
export const withPattern = (query: string, op: "|>" | "!>", pattern: string): string =>
  withStage(query, `${op} ${quote(pattern.replace(/(<[A-Za-z_]\w*>)+/g, "<_>"))}`);

async function filter(op: "|>" | "!>", pattern: string): Promise<void> {
  await refine({ query: withPattern(place.value.query, op, pattern), tab: op === "|>" ? "lines" : "patterns" });
  if (op === "|>") focusActive();
  else document.getElementById("patterns")?.focus();
}

function Spark({ samples, range: [from, to] }: { samples: Pattern["samples"]; range: Range }): VNode {
  const step = stepOf(to - from);
  const most = Math.max(...samples.map(([, n]) => n));
  const bars = samples.map(
    ([seconds, n]) => `M${(seconds * 1000 - from) / step} 16v-${Math.ceil((16 * n) / most)}h1V16`,
  );
  return (
    <svg class="wide" aria-hidden="true" viewBox={`0 0 ${(to - from) / step} 16`} preserveAspectRatio="none">
      <path d={bars.join("")} />
    </svg>
  );
}
