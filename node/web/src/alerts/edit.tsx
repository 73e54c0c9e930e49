// The dialog that edits a saved rule, wherever it was made.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "../dialog";
import { plural } from "../format";
import { KeptWarning } from "../kept/dialog";
import { Unmatched } from "../matching";
import { OwnerWarning } from "../owners";
import { hasStatus } from "../send";
import { may } from "../session";
import { scaleOfQuery } from "../typed";
import { write } from "../units";
import { offerUndo } from "../versions";
import { type Rule, textOf } from "./api";
import { applied, changed, type Edit, editOf, OPERATORS, readSaved, type Saved, saveEdit } from "./change";
import { areValid, LabelFields, PairRows } from "./labels";
import { hasTest, SourceFields, UnmatchedSearch } from "./made";
import { cut, failure, GROUPS, NUMBER, Problem, refresh, Select, Threshold, withoutPosition } from "./parts";
import { Preview } from "./preview";
import { Recipients } from "./receivers";
import { NAMESPACE } from "./rule";

interface Opened {
  rule: Rule;
  saved: Saved;
}

/** None while the dialog is closed. */
const opened = signal<Opened | null>(null);
const GONE = "someone has removed or renamed this rule";

/** Opens the dialog with the rule as it is saved now. */
export async function editRule(rule: Rule): Promise<void> {
  try {
    const saved = await readSaved(rule);
    failure.value = saved.at < 0 ? GONE : "";
    if (saved.at >= 0) opened.value = { rule, saved };
  } catch (error) {
    failure.value = reasonOf(error);
  }
}

const reasonOf = (error: unknown): string => (hasStatus(error, 404) ? GONE : withoutPosition(error));

export const EditDialog = (): VNode | null =>
  opened.value && (
    <Dialog title="Edit the rule" class="draft edit" onClose={() => (opened.value = null)}>
      {close => <Form key={opened.value!.saved.version} {...opened.value!} close={close} />}
    </Dialog>
  );

function Form({ rule, saved, close }: Opened & { close: () => void }): VNode {
  const first = editOf(saved);
  const [edit, setEdit] = useState(first);
  const change = (to: Partial<Edit>) => setEdit(before => changed(before, to));
  const [{ isSaving, theirs, error }, setState] = useState<{ isSaving?: boolean; theirs?: Saved; error?: string }>({});
  const save = async (base: Saved) => {
    setState({ isSaving: true });
    try {
      const result = await saveEdit(rule, base, first, edit);
      if (typeof result !== "string") return setState(result.at < 0 ? { error: GONE } : { theirs: result });
      close();
      refresh();
      void offerUndo(GROUPS, rule.group.name, "The rule is saved");
    } catch (error) {
      setState({ error: reasonOf(error) });
    }
  };
  const submit = (event: Event) => {
    event.preventDefault();
    void save(saved);
  };
  const isAlert = rule.type === "alerting";
  const hasNumber = edit.source ? hasTest(edit.source) : !edit.test || NUMBER.test(edit.test[1]);
  const isValid = areValid(edit.labels) && areValid(edit.annotations) && hasNumber;
  const group = applied(saved, first, edit);
  const isAboutSilence = Object.fromEntries(edit.annotations).logmesh_condition === "silent";
  const alone = isValid ? textOf({ ...group, rules: [group.rules[saved.at]] }) : null;
  return (
    <>
      <KeptWarning labels={rule.labels} />
      <OwnerWarning kind="group" scope={rule.group.file} name={rule.group.name} />
      <Fields {...{ edit, change, saved, isAlert }} />
      <Origin rule={rule} />
      {edit.source ? <UnmatchedSearch {...edit.source} /> : <Unmatched query={edit.query} isWhole={isAboutSilence} />}
      {isAlert && <Preview isQuestion={!!edit.source?.question} group={alone} />}
      {isAlert && <Recipients group={alone} />}
      <Problem text={theirs ? "someone has changed this rule meanwhile, so yours is not saved. Theirs is below" : error} />
      {theirs && <Theirs saved={theirs} />}
      <form id="draft" class="line last" onSubmit={submit}>
        {theirs && (
          <>
            <button type="button" class="btn box" onClick={() => (opened.value = { rule, saved: theirs })}>
              Edit theirs
            </button>
            <button type="button" class="btn box" disabled={!isValid} onClick={() => save(theirs)}>
              Replace it with mine
            </button>
          </>
        )}
        <button type="submit" class="btn go" disabled={isSaving || !!theirs}>
          Save the rule
        </button>
      </form>
    </>
  );
}

interface FieldsProps {
  edit: Edit;
  change: (to: Partial<Edit>) => void;
}

function Fields({ edit, change, saved, isAlert }: FieldsProps & { saved: Saved; isAlert: boolean }): VNode {
  const field = (name: "name" | "query" | "hold" | "interval" | "team") => ({
    id: `rule-${name}`,
    form: "draft",
    autocomplete: "off",
    value: edit[name],
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => change({ [name]: currentTarget.value }),
  });
  const { rules, labels } = saved.group;
  const others = rules.length > 1 && plural(rules.length - 1, "other rule");
  return (
    <div class="terms">
      <label for="rule-name">Name</label>
      <input {...field("name")} required autofocus />
      {edit.source ? (
        <SourceFields source={edit.source} change={source => change({ source })} />
      ) : (
        <>
          <label for="rule-query">Query</label>
          <textarea {...field("query")} required rows={2} dir="ltr" spellcheck={false} />
        </>
      )}
      {edit.test && <Test {...{ edit, change }} />}
      {isAlert && (
        <>
          <label for="rule-hold">Fire after</label>
          <div class="line">
            <input {...field("hold")} class="threshold" placeholder="0s" />
            <span class="dim">How long the condition must last, such as 5m.</span>
          </div>
        </>
      )}
      <label for="rule-interval">Every</label>
      <div class="line">
        <input {...field("interval")} class="threshold" placeholder="1m" />
        <span class="dim">The time between evaluations{others && `, also of ${others}`}.</span>
      </div>
      {may("admin") && (
        <>
          <label for="rule-team">Team</label>
          <textarea {...field("team")} rows={1} dir="ltr" spellcheck={false} placeholder='none, or such as {team="cart"}' />
          {edit.team && (
            <p class="dim under">Tokens with this selector can see, edit and silence it{others && ` and ${others}`}.</p>
          )}
        </>
      )}
      <LabelFields pairs={edit.labels} change={labels => change({ labels })} inherited={labels?.severity} />
      {isAlert && (
        <>
          <span>Annotations</span>
          <PairRows noun="annotation" pairs={edit.annotations} change={annotations => change({ annotations })} />
        </>
      )}
    </div>
  );
}

function Test({ edit: { query, test }, change }: FieldsProps): VNode {
  const [operator, threshold] = test!;
  const [isNumber, scale] = [NUMBER.test(threshold), scaleOfQuery(query)];
  return (
    <>
      <span>When</span>
      <div class="line">
        <Select
          name="Condition"
          value={operator}
          options={Object.entries(OPERATORS).map(([sign, words]) => [sign, `the value is ${words}`] as const)}
          choose={sign => change({ test: [sign, threshold] })}
        />
        <Threshold value={threshold} scale={scale} change={to => change({ test: [operator, to] })} />
        {isNumber && scale.units[0][1] && <span class="dim">That is {write(+threshold, scale)}.</span>}
      </div>
    </>
  );
}

const Origin = ({ rule: { group, search, annotations } }: { rule: Rule }): VNode => (
  <p class="dim hint origin">
    Labels and annotations can have templates.{" "}
    {!search && annotations?.search && "The annotation search is only text; the query decides what counts. "}
    {group.selector && !may("admin") && `The rule keeps reading only the streams ${cut(group.selector)}. `}
    {![NAMESPACE, "quick"].includes(group.file) &&
      `If the group ${cut(group.file)} / ${cut(group.name)} comes from a file, loading it again undoes this change.`}
  </p>
);

function Theirs({ saved }: { saved: Saved }): VNode {
  const { source, query, test, hold, interval, team, labels, annotations } = editOf(saved);
  const own = Object.entries({ ...source, for: hold, every: interval, team });
  const pairs = [...own, ...labels, ...annotations].filter(([, text]) => text);
  const lines = [[query, ...(test ?? [])].join(" "), ...pairs.map(pair => pair.join(": "))];
  return (
    <section class="yaml" aria-label="Their rule">
      <pre class="mono" dir="ltr" tabIndex={0}>
        {lines.map(line => (
          <span>{cut(line, 10_000)}</span>
        ))}
      </pre>
    </section>
  );
}
