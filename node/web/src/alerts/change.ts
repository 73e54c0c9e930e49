// Applies an edit to a saved group. Everything that the edit does not touch stays as it was written.

import { length } from "../format";
import { lex } from "../logql";
import { hasStatus } from "../send";
import { linesOf, scaleOfQuery, windowOf } from "../typed";
import { write } from "../units";
import { type GroupSpec, readGroup, replaceGroup, type Rule, type RuleSpec, type Source } from "./api";
import { filled, type Pair, pairsOf } from "./labels";
import { NUMBER } from "./parts";

/** The fields of the editor. */
export interface Edit {
  name: string;
  /** Replaces `query` and `test`. None for a rule that was written in LogQL. */
  source: Source | null;
  /** The query, without the comparison at its end if `test` has that. */
  query: string;
  test: [operator: string, threshold: string] | null;
  hold: string;
  /** These two belong to the group. */
  interval: string;
  team: string;
  labels: Pair[];
  annotations: Pair[];
}

/** A saved rule in its group. */
export interface Saved {
  group: GroupSpec;
  version: string;
  /** The position of the rule; -1 if it was removed or renamed. */
  at: number;
}

export const OPERATORS = { ">": "above", ">=": "at least", "<": "below", "<=": "at most" };

export async function readSaved({ group: { file, name: groupName }, name, namesake }: Rule): Promise<Saved> {
  const { group, version } = await readGroup(file, groupName);
  const namesakes = group.rules.flatMap((rule, at) => ((rule.alert ?? rule.record) === name ? [at] : []));
  return { group, version, at: namesakes[namesake] ?? -1 };
}

export function editOf({ group, at }: Saved): Edit {
  const { alert, record, expr = "", search, for: hold = "", labels, annotations = {}, ...rest } = group.rules[at];
  const [, query, operator, threshold] = /^([^]*\S)\s*([<>]=?)\s*([-\d.e+]+)\s*$/i.exec(expr) ?? [];
  const isWhole = NUMBER.test(threshold) && isOneOperand(query);
  return {
    name: alert ?? record ?? "",
    source: (search ?? rest.question) === undefined ? null : { ...rest, search },
    query: isWhole ? query : expr,
    test: isWhole ? [operator, threshold] : null,
    hold,
    interval: group.interval ?? "",
    team: group.team ?? group.selector ?? "",
    labels: pairsOf(labels),
    annotations: Object.entries(annotations),
  };
}

/** After an `and` outside all brackets, or in a comment, a comparison is not that of the whole query. */
function isOneOperand(query: string): boolean {
  let depth = 0;
  return lex(query).every(({ text }) => {
    depth += +(text === "(") - +(text === ")");
    return !text.trim().startsWith("#") && (depth > 0 || !/^(and|or|unless)$/i.test(text));
  });
}

/** Returns the edit with a change. In a rule without a source, it updates a summary that Logmesh has written. */
export function changed(before: Edit, change: Partial<Edit>): Edit {
  const edit = { ...before, ...change };
  if (!change.query && !change.test) return edit;
  const retell = (summary: string) => {
    const [, subject, window, value] = SUMMARY.exec(summary) ?? [];
    if (!subject || !edit.test || !NUMBER.test(edit.test[1])) return summary;
    const [operator, threshold] = edit.test as [keyof typeof OPERATORS, string];
    const limit = value.includes("humanizeDuration") ? write(+threshold, scaleOfQuery(edit.query)) : threshold;
    const within = window ? ` in ${length(windowOf(edit.query))}` : "";
    return `${subject}${within} is ${value}, ${OPERATORS[operator]} ${limit}`;
  };
  return { ...edit, annotations: edit.annotations.map(([name, text]) => [name, name === "summary" ? retell(text) : text]) };
}

const SUMMARY = /^(The .+?)( in \d[^{]*)? is (\{\{ \$value \| [^}]+\}\}), (?:above|below|at least|at most) -?[\d.,e+-]+(?: \S+)?$/;

/** Returns the group with the edited rule. `first` is the edit as it began. */
export function applied({ group, at }: Saved, first: Edit, edit: Edit): GroupSpec {
  const saved = group.rules[at];
  const exprOf = ({ query, test }: Edit) => (test ? `${query}${query.includes("#") ? "\n" : " "}${test.join(" ")}` : query);
  // The words of the search would stand for other lines than the rule reads.
  const hasOtherLines = linesOf(edit.query, {}) !== linesOf(first.query, {});
  const isStale = ([name, text]: Pair) => hasOtherLines && name === "search" && text === saved.annotations?.search;
  const rule: RuleSpec = {
    // Another person may have given the rule the other form meanwhile.
    ...(edit.source ?? ((saved.search ?? saved.question) === undefined && saved)),
    [saved.alert === undefined ? "record" : "alert"]: edit.name,
    expr: exprOf(edit) === exprOf(editOf({ group, at, version: "" })) ? saved.expr : exprOf(edit) || undefined,
    for: edit.hold.trim() || undefined,
    labels: Object.fromEntries(filled(edit.labels)),
    annotations: Object.fromEntries(filled(edit.annotations).filter(pair => !isStale(pair))),
  };
  const interval = edit.interval === first.interval ? group.interval : edit.interval.trim() || undefined;
  const owner = edit.team !== first.team && { team: edit.team.trim() || undefined, selector: undefined };
  return { ...group, ...owner, interval, rules: group.rules.with(at, rule) };
}

/** Most attempts to save while others change further rules of the group. */
const ATTEMPTS_MAX = 3;

/** Saves an edit of `base`, and returns the new version. If someone has changed the same, returns theirs instead. */
export async function saveEdit(rule: Rule, base: Saved, first: Edit, edit: Edit): Promise<Saved | string> {
  const edited = ({ group, at }: Saved) =>
    JSON.stringify([group.rules[at], edit.interval !== first.interval && group.interval, group.team, group.selector]);
  for (let attempt = 1; ; attempt++) {
    const now = await readSaved(rule);
    if (edited(now) !== edited(base)) return now;
    try {
      return await replaceGroup(rule.group.file, applied(now, first, edit), now.version);
    } catch (error) {
      if (!hasStatus(error, 412) || attempt === ATTEMPTS_MAX) throw error;
    }
  }
}
