// The variables of a dashboard, and the menus for their values.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { cut, Problem } from "../alerts/parts";
import { plural, visible } from "../format";
import { FieldPicker, Popover } from "../picker";
import type { Board } from "./address";
import { askLabels, type Dashboard, type Variable } from "./api";
import type { Frame } from "./frame";
import { type Choice, CHOSEN_MAX, expanded } from "./variables";

interface ChoicesProps {
  dashboard: Dashboard;
  frame: Frame;
  /** The values in the address. */
  given: NonNullable<Board["chosen"]>;
  choose: (chosen: Board["chosen"]) => void;
  /** None for a reader. */
  setVariables?: (variables: Variable[]) => void;
}

export function Choices({
  dashboard: { variables = [] },
  frame,
  given,
  choose,
  setVariables,
}: ChoicesProps): VNode | null {
  if (!variables.length && !setVariables) return null;
  const menu = (choice: Choice): VNode => {
    const { name, label, values, isBare, isQuoted } = choice;
    const set = (chosen: string[]) => {
      const own = (chosen.length || !choice.default ? chosen : [""]).map((value): [string, string] => [name, value]);
      choose([...given.filter(([other]) => other !== name), ...own]);
    };
    const remove =
      setVariables && !isBare && !isQuoted
        ? () => setVariables(variables.filter(other => other.name !== name))
        : undefined;
    return label || values ? (
      <Values key={name} {...{ choice, frame, set, remove }} />
    ) : (
      <Text key={name} {...{ choice, set }} />
    );
  };
  return (
    <div class="choices" role="group" aria-label="Variables">
      {frame.choices.map(menu)}
      {setVariables && (
        <AddVariable
          frame={frame}
          add={label => setVariables([...variables, { name: label, label, multiple: true }])}
        />
      )}
    </div>
  );
}

interface MenuProps {
  choice: Choice;
  set: (chosen: string[]) => void;
}

const Text = ({ choice: { name, title, chosen }, set }: MenuProps): VNode => (
  <label class="btn box">
    <span class="dim">{visible(title ?? name)}</span>
    <input
      key={chosen[0]}
      defaultValue={chosen[0] ?? ""}
      onChange={({ currentTarget: { value } }) => set(value ? [value] : [])}
    />
  </label>
);

/** Most values in a menu. Typing finds the others. */
const SHOWN_MAX = 100;

function Values({ choice, frame, set, remove }: MenuProps & { frame: Frame; remove?: () => void }): VNode {
  const { name, title, label, query, chosen, multiple, isBare } = choice;
  const [typed, setTyped] = useState("");
  const [listed, setListed] = useState<{ values?: string[]; problem?: string }>({});
  const load = async () => {
    setTyped("");
    setListed({ values: choice.values });
    if (choice.values) return;
    try {
      const selector = query && expanded(query, frame.choices, { interval: frame.step, range: frame.step });
      const { data, complete } = await askLabels(label!, selector, frame.range);
      setListed({ values: [...new Set([...chosen, ...data])], problem: complete ? "" : "values may be missing" });
    } catch (error) {
      setListed({ values: chosen, problem: (error as Error).message });
    }
  };
  const found = listed.values?.filter(value => value.toLowerCase().includes(typed.toLowerCase())) ?? [];
  const panel = (close: () => void) => {
    const option = (text: string, isChosen: boolean, next: string[], isLast: boolean) => (
      <button
        type="button"
        class="choice"
        aria-pressed={isChosen}
        onClick={() => {
          if (isLast) close();
          set(next.slice(0, CHOSEN_MAX));
        }}
      >
        <span>{text}</span>
      </button>
    );
    const isSeveral = !!multiple && !isBare;
    const toggled = (value: string) =>
      chosen.includes(value) ? chosen.filter(other => other !== value) : [...chosen, value];
    return (
      <div class="options">
        <input
          aria-label="Find a value"
          placeholder="Find a value"
          autofocus
          value={typed}
          onInput={event => setTyped(event.currentTarget.value)}
        />
        {!isBare && !typed && option("All", !chosen.length, [], true)}
        {found
          .slice(0, SHOWN_MAX)
          .map(value => option(cut(value), chosen.includes(value), isSeveral ? toggled(value) : [value], !isSeveral))}
        {found.length > SHOWN_MAX && (
          <p class="note">{plural(found.length - SHOWN_MAX, "more value")}: type a part of one.</p>
        )}
        {listed.values?.length === 0 && !listed.problem && (
          <p class="note">No stream in this range has the label {label}.</p>
        )}
        <Problem text={listed.problem} />
        {remove && (
          <button type="button" class="choice apart" onClick={remove}>
            Remove this variable
          </button>
        )}
      </div>
    );
  };
  const face = (
    <>
      <span class="dim">{visible(title ?? name)}</span> <bdi>{cut(chosen.join(", ")) || "All"}</bdi>
    </>
  );
  return (
    <Popover class="btn box opens" label={face} width={280} onOpen={load}>
      {panel}
    </Popover>
  );
}

function AddVariable({ frame, add }: { frame: Frame; add: (label: string) => void }): VNode {
  const [labels, setLabels] = useState<string[]>([]);
  // A name can be typed if the list fails.
  const load = () =>
    askLabels("", undefined, frame.range).then(
      ({ data }) => setLabels(data),
      () => undefined,
    );
  const free = labels.filter(label => !label.startsWith("__") && !frame.choices.some(({ name }) => name === label));
  return (
    <FieldPicker
      class="btn opens"
      label="Add variable"
      choices={free.map(label => [label, ""])}
      choose={add}
      onOpen={load}
    />
  );
}
