// Writes the rule for a search. Typed text becomes only a quoted value: never LogQL, a template or the structure of YAML.

import { writeLength } from "../time";
import type { Scale } from "../units";
import { questionOf } from "../words";
import { textOf, UNPRINTABLE } from "./api";
import { areValid, filled, type Pair } from "./labels";

/** The conditions that need no threshold, by the names that the annotation `logmesh_condition` gives them. */
export const CONDITIONS = {
  silent: "it has gone silent",
  new_pattern: "a new pattern appears",
  difference: "it differs from before",
} as const;
type Condition = keyof typeof CONDITIONS;
/** `row` fires for each row of a question. */
export type Kind = "above" | "below" | "row" | Condition;

export const isCondition = (kind: Kind): kind is Condition => kind in CONDITIONS;

/** What someone has chosen for a rule. Times are in milliseconds. */
export interface Draft {
  name: string;
  /** The LogQL of the search, with the fields of `by`, or a metric query. */
  query: string;
  /** The stages of a question. Empty for a count of lines. */
  stages: string;
  /** The fields for whose values lines are counted. */
  by: string[];
  /** What is compared with the threshold, such as "the number of lines", and its unit. Empty if a question has no numbers. */
  subject: string;
  scale: Scale;
  isMetric: boolean;
  /** The search as it was typed, if that was in words. */
  words: string;
  /** The query in whose lines the words are searched. Empty for all lines. */
  within: string;
  kind: Kind;
  threshold: string;
  window: number;
  hold: number;
  labels: Pair[];
}

/** The namespace of the rules that the page saves. Each has a group of its own, with the name that the rule had first. */
export const NAMESPACE = "page";

/** Returns the threshold in the unit of the measure, if there is one. */
export const thresholdOf = ({ threshold }: Draft): number | null => (threshold ? +threshold : null);

export const hasThreshold = (kind: Kind): boolean => kind === "above" || kind === "below";

/** Returns the group with the rule, in YAML. None while the threshold or a label is wrong. */
export function groupOf(draft: Draft, groupName = draft.name): string | null {
  const { name, kind, window, hold, words, within, stages, by } = draft;
  const threshold = hasThreshold(kind) ? thresholdOf(draft) : 0;
  if (threshold === null || !areValid(draft.labels)) return null;
  const labels = filled(draft.labels).map(([name, value]) => `\n      ${scalar(name)}: ${literal(value)}`);
  const lines = [
    `name: ${scalar(groupName)}`,
    `interval: ${draft.isMetric ? "1m" : intervalOf(window)}`,
    "rules:",
    `  - alert: ${scalar(name)}`,
    stages ? `    question: ${scalar(questionOf(draft))}` : `    search: ${scalar(words || draft.query)}`,
    within && `    within: ${scalar(within)}`,
    isCondition(kind) ? `    condition: ${kind}` : hasThreshold(kind) && `    ${kind}: ${threshold}`,
    !draft.isMetric && `    window: ${writeLength(window)}`,
    by.length > 0 && `    by: ${scalar(by.join(", "))}\n    skip_empty: true`,
    hold > 0 && `    for: ${writeLength(hold)}`,
    labels.length > 0 && `    labels:${labels.join("")}`,
  ];
  return lines.filter(Boolean).join("\n") + "\n";
}

/** Returns a file of rules with this group. */
export const fileOf = (group: string): string => `groups:\n  - ${group.trimEnd().replaceAll("\n", "\n    ")}\n`;

/** Each evaluation reads the whole window, so a long one is evaluated less often. */
const intervalOf = (window: number): string => (window <= 60e3 ? "30s" : window <= 3600e3 ? "1m" : "5m");

/** Writes the template that prints a text. */
const literal = (text: string): string => scalar(text.replaceAll("{{", '{{"{{"}}'));

/** Writes a text as a value of YAML, on one line. */
function scalar(typed: string): string {
  const text = typed.replace(/\p{Cs}/gu, "\ufffd");
  if (/^[a-z][\w -]*\w$/i.test(text) && !/^(true|false|yes|no|on|off|null|nan|inf|infinity)$/i.test(text)) return text;
  if (text.search(UNPRINTABLE) < 0) return `'${text.replaceAll("'", "''")}'`;
  return textOf(text);
}
