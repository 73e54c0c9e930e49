// "Alert on this": the dialog that makes a rule of the search.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useAsked } from "../asked";
import { choicesOf } from "../controls";
import { Dialog } from "../dialog";
import { fields } from "../fieldlist";
import { ALL, isLogQuery, labelName, withParser, withStage } from "../logql";
import { Unmatched } from "../matching";
import { askOnce } from "../metric";
import { FieldPicker } from "../picker";
import { BY_MAX, COUNT, outlineOf, stagesOf, withoutBin } from "../question";
import { withSaved } from "../saved";
import { go, type Place, place, runTyped } from "../search";
import { hasStatus } from "../send";
import { mayTry } from "../session";
import { askTable, measuresIn, scaleIn } from "../table";
import { type Range, rangeOf } from "../time";
import { copy, say } from "../toast";
import { scaleOfQuery } from "../typed";
import { NUMBER, write } from "../units";
import { offerUndo } from "../versions";
import { splitBy, translateLasting } from "../words";
import { isAddressable, readRules, saveGroup } from "./api";
import { LabelFields, pairsOf } from "./labels";
import { cut, GROUPS, lengths, Problem, Select, Threshold, withoutPosition } from "./parts";
import { Preview } from "./preview";
import { Recipients } from "./receivers";
import { CONDITIONS, type Draft, fileOf, groupOf, hasThreshold, isCondition, type Kind, NAMESPACE, thresholdOf } from "./rule";

/** The rule with which the dialog has opened; none while it is closed. */
const opened = signal<Draft | null>(null);
/** Most characters of a name. */
const NAME_MAX = 80;

/** Opens the dialog for the search in the address. Its answer need not have arrived. */
export async function alertOnThis(): Promise<void> {
  if (!mayTry("alert")) return;
  void runTyped();
  const search = place.value;
  try {
    const read = search.words ? await translateLasting(search, rangeOf(search.span)) : null;
    const [words, typed] = read ? splitBy(read, search.words) : ["", ""];
    const stages = typed || (search.tab === "chart" ? search.stages : "");
    const own = read?.is_logql ? { query: read.query, words: "" } : { query: search.query || ALL, words };
    const draft = draftOf({ ...search, ...own }, read?.query ?? own.query);
    // A subquery without stages counts its lines.
    const asked = /^[^|].*\)$/.test(stages) && !/\) \| /.test(stages) ? `${stages} ${stagesOf(COUNT)}` : stages;
    opened.value = asked && !draft.isMetric ? await withStages({ ...draft, within: own.query === ALL ? "" : own.query }, asked) : draft;
  } catch (error) {
    say((error as Error).message);
  }
}

/** Returns the rule that is proposed first. `query` is the LogQL of the whole search. */
function draftOf({ query: within, words }: Place, query: string): Draft {
  const isMetric = !isLogQuery(query);
  return {
    stages: "",
    by: [],
    subject: isMetric ? "the value" : "the number of lines",
    scale: isMetric ? scaleOfQuery(query) : NUMBER,
    name: [...words.replace(/[^\p{L}\p{N}<>=._-]+/gu, " ")]
      .slice(0, NAME_MAX / 2)
      .join("")
      .trim(),
    query,
    isMetric,
    words,
    within: words && within !== ALL ? within : "",
    kind: "above",
    threshold: isMetric ? "" : "0",
    window: 5 * 60e3,
    hold: 0,
    labels: pairsOf(),
  };
}

/** Makes it a rule for the rows of a question, whose window replaces the bins. The columns tell what it can compare. */
async function withStages(draft: Draft, typed: string): Promise<Draft> {
  const outline = outlineOf(typed);
  const stages = outline ? stagesOf({ ...outline, show: "top", top: 0 }) : withoutBin(typed);
  const { data } = await askValues({ ...draft, stages }, rangeOf(place.value.span), new AbortController().signal);
  const column = data.columns.at(measuresIn(data).at(0) ?? data.columns.length);
  const kind = !column || (!outline && /\| where [^|]*(\| (sort|head|table) [^|]*)*$/.test(stages)) ? "row" : "above";
  const [subject, scale] = [column?.name ?? "", (column && scaleIn(column)) ?? NUMBER];
  return { ...draft, stages, kind, subject, scale, threshold: column?.is_count ? "0" : "" };
}

/** Asks for the values that a rule for lines looks at. */
function askValues({ query, within, words, stages, by }: Draft, range: Range, signal: AbortSignal) {
  const counted = stagesOf({ ...COUNT, by, top: 0, isFull: true });
  return askTable({ query: within || (words ? ALL : query), words, stages: stages || counted, range }, signal);
}

export const AlertDialog = (): VNode | null =>
  opened.value && (
    <Dialog title="Alert on this" class="draft" onClose={() => (opened.value = null)}>
      {close => <Form first={opened.value!} close={close} />}
    </Dialog>
  );

function Form({ first, close }: { first: Draft; close: () => void }): VNode {
  const [chosen, setChosen] = useState(first);
  const change = (to: Partial<Draft>) => setChosen(before => ({ ...before, ...to }));
  const draft = complete(chosen);
  const group = groupOf(draft);
  const { save, isSaving, isTaken, error } = useSaving(draft, close);
  const searched = [`${first.within} ${first.words}`.trim() || (first.stages ? "*" : first.query), first.stages].join(" ").trim();
  const tested = draft.by.map(name => `| ${labelName(name)}!=""`).reduce(withStage, draft.query);
  const tried = groupOf({ ...draft, name: "Preview", labels: [], ...(!draft.stages && { words: "", within: "" }) });
  const submit = (event: Event) => {
    event.preventDefault();
    if (group) save();
  };
  return (
    <>
      <div class="terms">
        <span>Search</span>
        <bdi class="searched mono">{searched === ALL ? "all lines" : cut(searched, 600)}</bdi>
        <label for="rule-name">Name</label>
        <input
          id="rule-name"
          form="draft"
          autofocus
          required
          autocomplete="off"
          maxLength={NAME_MAX}
          placeholder="What is wrong, such as Payments fail"
          value={chosen.name}
          onInput={event => change({ name: event.currentTarget.value })}
        />
        <Terms draft={draft} change={change} />
        <LabelFields pairs={draft.labels} change={labels => change({ labels })} />
      </div>
      <Unmatched query={tested} isWhole={draft.kind === "silent"} />
      <Preview isQuestion={!!draft.stages} group={tried} />
      {group && <Yaml text={fileOf(group)} />}
      <Recipients group={groupOf({ ...draft, name: draft.name || "Unnamed" })} />
      <Problem
        text={isTaken ? `a rule was saved under the name “${draft.name}”; choose another name, or replace it` : error}
      />
      <form id="draft" class="line last" onSubmit={submit}>
        {isTaken && (
          <button type="button" class="btn box" disabled={isSaving || !group} onClick={() => save(true)}>
            Replace the rule
          </button>
        )}
        <button type="submit" class="btn go" disabled={isSaving || isTaken}>
          Create the alert
        </button>
      </form>
    </>
  );
}

/** Leaves out the choices that the kind of rule does not use, and adds the parser that the others need. */
function complete(chosen: Draft): Draft {
  const by = chosen.kind === "difference" ? [] : chosen.by;
  const isParsed = (name: string) =>
    name !== "detected_level" && (fields.value.find(it => it.name === name)?.source ?? "parsed") === "parsed";
  const query = withSaved(withParser(chosen.query, by.some(isParsed) ? "fields" : null), by);
  return { ...chosen, by, query, name: chosen.name.trim() };
}

/** Saves a rule, but replaces one only on request. */
function useSaving(draft: Draft, close: () => void) {
  const { name } = draft;
  const [state, setState] = useState<{ isSaving?: boolean; taken?: string; error?: string }>({});
  const save = async (mayReplace = false) => {
    if (!isAddressable(name)) return setState({ error: "the name needs a letter or a digit" });
    setState({ isSaving: true });
    try {
      // A renamed rule stays in the group with its first name.
      const known = (await readRules(new AbortController().signal)).filter(({ group }) => group.file === NAMESPACE);
      let free = name;
      for (let n = 2; known.some(({ group }) => group.name === free); n++) free = `${name} (${n})`;
      const own = known.find(rule => rule.name === name && rule.group.rules.length === 1)?.group.name;
      await saveGroup(NAMESPACE, groupOf(draft, own ?? free)!, rangeOf(place.value.span), mayReplace);
      void offerUndo(GROUPS, own ?? free, "The alert is saved. The nodes evaluate it from now on.");
    } catch (error) {
      return setState(hasStatus(error, 412) ? { taken: name } : { error: withoutPosition(error) });
    }
    close();
    go({ ...place.value, view: "alerts" });
  };
  return { ...state, save, isTaken: state.taken === name };
}

interface TermsProps {
  draft: Draft;
  change: (to: Partial<Draft>) => void;
}

const WINDOWS = lengths(1, 5, 10, 15, 30, 60, 360, 1440);
const prefixed =
  (words: string) =>
  ([time, text]: [number, string]): [number, string] => [time, `${words} ${text}`];
const HOLDS: [number, string][] = [
  [0, "at once"],
  ...lengths(1, 2, 5, 10, 15, 30, 60).map(prefixed("if it lasts for")),
];

function Terms({ draft, change }: TermsProps): VNode {
  const { kind, isMetric, stages, subject } = draft;
  const kinds = Object.entries({
    ...(subject && { above: `${subject} is above`, below: `${subject} is below` }),
    ...(stages ? { row: "the question has a row" } : !isMetric && CONDITIONS),
  }) as [Kind, string][];
  // No count is below 0.
  const choose = (kind: Kind) =>
    change(kind === "below" && draft.threshold === "0" ? { kind, threshold: "1" } : { kind });
  return (
    <>
      <span>When</span>
      <div>
        <div class="line">
          <Select name="Condition" value={kind} options={kinds} choose={choose} />
          {hasThreshold(kind) && <Threshold key={kind} value={draft.threshold} scale={draft.scale} change={threshold => change({ threshold })} />}
          {!isMetric && (
            <Select
              name="Window"
              value={draft.window}
              options={WINDOWS.map(prefixed(kind === "silent" ? "for" : "in"))}
              choose={window => change({ window })}
            />
          )}
        </div>
        <p class="dim hint">{isCondition(kind) || kind === "row" ? MEANINGS[kind] : <Hint draft={draft} />}</p>
      </div>
      {!isMetric && !stages && kind !== "difference" && <Each draft={draft} change={change} />}
      <span>Fire</span>
      <div class="line">
        <Select name="Delay" value={draft.hold} options={HOLDS} choose={hold => change({ hold })} />
      </div>
    </>
  );
}

const MEANINGS = {
  row: "Each row gets its own alert, with its groups and texts as labels.",
  silent: "Lines have matched in the last 24 hours, but now none do.",
  new_pattern: "Lines match that are unlike all of the last 7 days.",
  difference: "The values of a field differ from the hour before, as in “What is different here?”",
};

/** Says how the threshold is read, and what the value is now. */
function Hint({ draft }: { draft: Draft }): VNode {
  // The preview shows the reason of a failure.
  const now = useAsked(signal => valueNow(draft, signal), JSON.stringify([draft.kind, draft.query, draft.by, draft.window])).data;
  const [scale, threshold] = [draft.scale, thresholdOf(draft)];
  const hasUnit = scale.units[0][1] !== "";
  const isSeveral = draft.by.length > 0 || draft.isMetric || draft.stages.includes(" by ");
  const which = isSeveral ? `The ${draft.kind === "above" ? "highest" : "lowest"} is` : "It is";
  const parts = [
    threshold === null && `Type a number${hasUnit ? `, with a unit such as ${scale.units[2][1].trim()}` : ""}.`,
    threshold !== null && hasUnit && `The threshold is ${write(threshold, scale)}.`,
    now?.complete && (now.value === undefined ? "No lines match now." : `${which} ${write(now.value, scale)} now.`),
    draft.kind === "below" && draft.by.length > 0 && "A value without lines does not fire; “gone silent” finds it.",
  ];
  return <>{parts.filter(Boolean).join(" ")}</>;
}

/** Returns the value that is nearest to firing. */
async function valueNow(draft: Draft, signal: AbortSignal): Promise<{ value?: number; complete: boolean }> {
  const [now, extreme] = [Date.now(), draft.kind === "above" ? "max" : "min"] as const;
  if (draft.isMetric) {
    const { curves, complete } = await askOnce(`${extreme}(${draft.query}\n)`, now, signal);
    return { value: curves.at(0)?.values[0], complete };
  }
  const { data, complete } = await askValues(draft, [now - draft.window, now], signal);
  const values = data.rows.map(row => row[measuresIn(data)[0]]).filter(cell => typeof cell === "number");
  return { value: values.length ? Math[extreme](...values) : undefined, complete: complete && !data.is_cut };
}

function Each({ draft: { by }, change }: TermsProps): VNode {
  return (
    <>
      <span>For each</span>
      <div class="line">
        {by.map(name => (
          <span key={name} class="chip">
            <span class="mono">{name}</span>
            <button
              type="button"
              aria-label={`Not for each ${name}`}
              onClick={() => change({ by: by.filter(other => other !== name) })}
            >
              ✕
            </button>
          </span>
        ))}
        {by.length < BY_MAX && (
          <FieldPicker
            class="btn box opens"
            label={by.length ? "and" : "Choose a field"}
            choices={choicesOf(fields.value, true).filter(([name]) => !by.includes(name))}
            choose={name => change({ by: [...new Set([...by, name])] })}
          />
        )}
        {!by.length && <span class="dim">Optional. Each of its values gets its own alert.</span>}
      </div>
    </>
  );
}

const Yaml = ({ text }: { text: string }): VNode => (
  <section class="yaml" aria-label="The rule as YAML">
    <pre class="mono" id="yaml" dir="ltr" tabIndex={0}>
      {text.split(/(?<=\n)/).map(line => (
        <span>{line}</span>
      ))}
    </pre>
    <button type="button" class="btn" onClick={() => copy(text, "Rule")}>
      Copy YAML
    </button>
  </section>
);
