// The patterns of the selected lines, new ones first. Nodes find them in all lines of the range.

import { computed, signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { Choice, refine } from "./filter";
import { count, moment, plural, visible } from "./format";
import { focusActive } from "./list";
import { quote, withStage } from "./logql";
import { ask, bounds, type Reply } from "./node";
import { type Answer, answer, fits, note, place, runTyped, showTab, untilStopped } from "./search";
import { type Range, stepOf } from "./time";

interface Pattern {
  pattern: string;
  samples: [seconds: number, lines: number][];
}

/** Most patterns in the list. */
const SHOWN_MAX = 200;
/** A pattern is new if, at its later rate, at least this many lines would have come before its first. */
const EXPECTED_MIN = 20;

/** Most characters of the patterns that a filter excludes, which are part of an address. */
const EXCLUDED_MAX = 4000;

/** The range in which the nodes find the patterns: the whole one, unless its samples cannot count the selection. */
const mined = computed((): Range | undefined => {
  const [range, { selection }] = [answer.value?.range, place.value];
  return range && selection && !fits(selection, range, stepOf(range[1] - range[0]), 0) ? selection : range;
});
const found = signal<{ of: Answer; range: Range; patterns: Pattern[]; error?: string } | null>(null);
const current = computed(() => (found.value?.of === answer.value && found.value?.range === mined.value ? found.value : null));

/** The patterns of the selection; none until the nodes have answered. */
export const patterns = computed(() => {
  if (!current.value || current.value.error) return null;
  const { range, patterns } = current.value;
  return rankPatterns(patterns, range, place.value.selection ?? range);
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
  const [of, range] = [answer.value, mined.value!];
  if (!of?.lines || patterns.value) return;
  const controller = untilStopped();
  found.value = null;
  askPatterns(of.query, range, controller.signal).then(
    reply => {
      note(reply);
      found.value = { of, range, patterns: reply.data };
    },
    error => (found.value = { of, range, patterns: [], error: controller.signal.aborted ? "stopped" : error.message }),
  );
  return () => controller.abort();
}

export function Patterns(): VNode {
  useEffect(load, [answer.value, mined.value]);
  const all = patterns.value;
  const error = current.value?.error;
  return (
    <section class="patterns" id="patterns" aria-label="Patterns" tabIndex={0}>
      <div class="pattern titles" aria-hidden="true">
        <span class="num">Lines</span>
        <span class="wide">Over time</span>
        <span>Pattern</span>
      </div>
      {all && <PatternList patterns={all} range={mined.value!} filter={filter} />}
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

/** Adds the filter for a pattern. `<_>` stands for any text there, so the narrower ones of `all`, which have their own rows, are excluded. */
export function withPattern(query: string, op: "|>" | "!>", pattern: string, all: Pattern[]): string {
  const narrower = op === "|>" ? all.map(it => it.pattern).filter(other => other !== pattern && covers(pattern, other)) : [];
  // A filter would read <name> as a capture, and does not allow two in a row.
  const text = (pattern: string) => quote(pattern.replace(/(<[A-Za-z_]\w*>)+/g, "<_>"));
  let characters = 0;
  const excluded = narrower.filter(({ length }) => (characters += length) <= EXCLUDED_MAX);
  return [`${op} ${text(pattern)}`, ...excluded.map(other => `!> ${text(other)}`)].reduce(withStage, query);
}

/** Returns whether a pattern matches the text of another. */
function covers(pattern: string, other: string): boolean {
  const [first, ...rest] = pattern.split("<_>");
  const [last, end] = [rest.pop(), (at: number, part: string) => (at < 0 || !other.includes(part, at) ? -1 : other.indexOf(part, at) + part.length)];
  const at = rest.reduce(end, other.startsWith(first) ? first.length : -1);
  return last !== undefined && at >= 0 && other.slice(at).endsWith(last);
}

async function filter(op: "|>" | "!>", pattern: string): Promise<void> {
  const { patterns } = current.value!;
  await runTyped();
  const query = withPattern(place.value.query, op, pattern, patterns);
  await refine({ query, tab: op === "|>" ? "lines" : "patterns" });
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
