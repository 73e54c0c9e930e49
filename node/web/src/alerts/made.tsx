// The editor's fields for a rule that was made of a question, or of a search and a condition.

import type { VNode } from "preact";
import { usePolled } from "../asked";
import { Unmatched } from "../matching";
import { MEASURES } from "../question";
import { askTable, measuresIn, scaleIn } from "../table";
import { rangeOf } from "../time";
import { scaleOfQuery } from "../typed";
import { scaleOf, write } from "../units";
import { asText, translateLasting } from "../words";
import type { Source } from "./api";
import { NUMBER, Select, Threshold } from "./parts";
import { CONDITIONS } from "./rule";

interface Props {
  source: Source;
  change: (source: Source) => void;
}

export const hasTest = ({ above, below, condition, question }: Source): boolean =>
  !!condition || (!!question && (above ?? below) === undefined) || NUMBER.test(above ?? below ?? "");

/** Milliseconds without typing, after which the search is checked. */
const QUIET = 400;
const DAY = 86400e3;

/** Only chooses the fields to show. The node refuses those that do not fit. */
const isMetricQuery = (search: string): boolean => /\}[^]*\[\s*\d\w*\s*\][^]*\)|vector\(/.test(search);

export function SourceFields({ source, change }: Props): VNode {
  const field = (name: "question" | "search" | "within" | "window" | "by") => ({
    id: `rule-${name}`,
    form: "draft",
    autocomplete: "off",
    spellcheck: false,
    value: source[name] ?? "",
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) =>
      change({ ...source, [name]: currentTarget.value }),
  });
  const { search = "", within, window, by, condition } = source;
  const [name, title] = source.question === undefined ? (["search", "Search"] as const) : (["question", "Question"] as const);
  const isMetric = isMetricQuery(search);
  return (
    <>
      <label for={`rule-${name}`}>{title}</label>
      <textarea {...field(name)} required rows={1} dir="ltr" />
      {(within || !(isMetric || /^\s*\{\s*\w/.test(search))) && (
        <>
          <label for="rule-within">Within</label>
          <textarea {...field("within")} rows={1} dir="ltr" placeholder='all streams, or such as {app="shop"}' />
        </>
      )}
      <When {...{ source, change, isMetric }} />
      {(window || by || !isMetric) && (
        <>
          <label for="rule-window">Window</label>
          <div class="line">
            <input {...field("window")} class="threshold" placeholder={/^(new|diff)/.test(condition ?? "") ? "10m" : "5m"} />
            <span class="dim">The time in which lines count.</span>
          </div>
        </>
      )}
      {(by || (!isMetric && name === "search")) && (
        <>
          <label for="rule-by">For each</label>
          <input {...field("by")} placeholder="Optional, such as host, path" />
        </>
      )}
    </>
  );
}

function When({ source, change, isMetric }: Props & { isMetric: boolean }): VNode {
  const { above, below, condition, question, search = "", measure = "count", of = "", unit = "number" } = source;
  const [kind, threshold] = [condition ?? (below !== undefined ? "below" : above !== undefined ? "above" : "row"), above ?? below ?? ""];
  const measured = measure === "count" ? "the number of lines" : `the ${MEASURES[measure][0].toLowerCase()} of ${of}`;
  const subject = question !== undefined ? "the first number of a row" : isMetric ? "the value" : measured;
  const kinds = {
    above: `${subject} is above`,
    below: `${subject} is below`,
    ...(condition && { [condition]: condition }),
    ...(question !== undefined ? { row: "the question has a row" } : !isMetric && measure === "count" && CONDITIONS),
  };
  const choose = (kind: string, threshold: string) => {
    const test = kind === "above" || kind === "below" ? { [kind]: threshold } : kind !== "row" && { condition: kind };
    change({ ...source, above: undefined, below: undefined, condition: undefined, ...test });
  };
  const asked = { query: source.within ?? "", words: question ?? "", stages: "", range: rangeOf({ since: DAY / 24 }) };
  // Only the node knows the unit of a column.
  const table = usePolled(async signal => question && (await askTable(asked, signal)).data, null, question).data;
  const column = table && table.columns[measuresIn(table)[0]];
  const scale = column ? scaleIn(column)! : isMetric ? scaleOfQuery(search) : scaleOf(measure === "distinct" ? "" : of, unit);
  const isValid = NUMBER.test(threshold);
  return (
    <>
      <span>When</span>
      <div class="line">
        <Select name="Condition" value={kind} options={Object.entries(kinds)} choose={to => choose(to, threshold)} />
        {!condition && kind !== "row" && <Threshold value={threshold} scale={scale} change={to => choose(kind, to)} />}
        {isValid && scale.units[0][1] && <span class="dim">That is {write(+threshold, scale)}.</span>}
      </div>
    </>
  );
}

/** Warns if a service or a field of the search has matched nothing for days. */
export function UnmatchedSearch({ question, search: words = "", within = "", condition }: Source): VNode | null {
  const search = question ?? asText(words);
  const read = (signal: AbortSignal) => translateLasting({ query: within, words: search, trace: null }, rangeOf({ since: DAY }), signal);
  // The preview shows the reason of a failure.
  const query = usePolled(read, null, `${within} ${search}`, QUIET).data?.query;
  return query ? <Unmatched query={query} isWhole={condition === "silent"} /> : null;
}
