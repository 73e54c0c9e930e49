// Turns clicks on values into filters of the query.

import type { ComponentChildren, VNode } from "preact";
import { ColumnButton, toggleColumn } from "./columns";
import { beginning, findEverywhere } from "./follow";
import { Icon } from "./icon";
import { focusActive } from "./list";
import { isLabelled, isLogQuery, levelsOf, quote, withFilter, withLevels, withStage, type Filter } from "./logql";
import { withSaved } from "./saved";
import { answer, go, place, type Place, runTyped } from "./search";
import { copy } from "./toast";
import { isTerm, levelsIn, takesWords, withLevelTerms, withTerm } from "./words";

/** Changes a part of the search, and keeps its other parts and the selection. */
export function refine(change: Partial<Place>): Promise<void> {
  const { query, words, stages, trace, selection } = place.value;
  return go({ query, words, stages, trace, selection, ...change });
}

/** Returns the levels that the search is limited to. */
export function chosenLevels(): string[] {
  const { query, words } = place.value;
  return takesWords(place.value) ? levelsIn(words) : levelsOf(query);
}

/** Limits the search to these levels, or removes the limit if it has just them. */
export async function chooseLevels(levels: string[]): Promise<void> {
  await runTyped();
  const { query, words } = place.value;
  return refine(
    takesWords(place.value) ? { words: withLevelTerms(words, levels) } : { query: withLevels(query, levels) },
  );
}

/** Adds filters to the search: as words, unless it is in LogQL and that can express them. `more` changes the place before that. */
export async function filter(filters: Filter | Filter[], more: Partial<Place> = {}): Promise<void> {
  await runTyped();
  const { query, words } = { ...place.value, ...more };
  if (!isLogQuery(query)) return;
  const all = [filters].flat();
  const needsWords = all.some(({ name, isConverted }) => isConverted || !isLabelled(name));
  const change =
    (takesWords({ ...place.value, query }) || (!words && needsWords)) && all.every(isTerm)
      ? { words: all.reduce(withTerm, words), query }
      : { query: all.reduce((query, one) => withFilter(withSaved(query, [one.name]), one), query) };
  await refine({ ...more, ...change });
  // Someone may have begun to type while the nodes were counting.
  if (document.activeElement?.matches("input, #query")) return;
  if (answer.value?.lines?.rows.value.length) focusActive();
}

interface ValueProps {
  class: string;
  filter: Omit<Filter, "op">;
  /** Numbers are compared, other values must be equal. */
  isAmount?: boolean;
  /** The time of the line that has this value, if it belongs to one. It then offers a column, too. */
  time?: number;
  style?: Record<string, string | number>;
  /** What a screen reader says. */
  label: string;
  children: ComponentChildren;
}

/** A value of a field, with its buttons. */
export function Value({ filter: of, ...rest }: ValueProps): VNode {
  const only = () => filter({ ...of, op: rest.isAmount ? ">=" : "=" });
  return <Choice {...rest} of={of} only={only} not={() => filter({ ...of, op: "!=" })} />;
}

/** A value that is no field, such as one in a list. Its buttons look for its text. */
export function Unnamed({ value, ...rest }: Omit<ValueProps, "filter"> & { value: string }): VNode {
  const narrow = (isKept: boolean) => async () => {
    await runTyped();
    const { query, words } = place.value;
    if (!value.trim()) return;
    if (takesWords(place.value)) refine({ words: `${words} ${isKept ? "" : "-"}${beginning(value)}`.trim() });
    else refine({ query: withStage(query, `${isKept ? "|*" : "!*"} ${quote(value)}`) });
  };
  const of = { source: "parsed" as const, name: "", value, parser: null };
  return <Choice {...rest} of={of} only={narrow(true)} not={narrow(false)} />;
}

interface ChoiceProps extends Omit<ValueProps, "filter"> {
  /** The field and its value, if the choice is one. */
  of?: Omit<Filter, "op">;
  only: () => void;
  not: () => void;
}

type Action = [key: string, name: string, face: ComponentChildren, run: () => unknown];

/** Something that can be included or excluded. Each of its buttons has a key. */
export function Choice({ of, only, not, isAmount, time, label, children, ...rest }: ChoiceProps): VNode {
  const actions: Action[] = [isAmount ? ["i", "From here up", "≥", only] : ["i", "Only these", "+", only]];
  if (!isAmount) actions.push(["x", "Not these", "−", not]);
  if (of?.value.trim() && !isAmount)
    actions.push(["e", "Find everywhere", <Icon name="find" />, () => findEverywhere(of, time)]);
  if (of?.value) actions.push(["c", "Copy value", <Icon name="copy" />, () => copy(of.value, "Value")]);
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const pressed = event.key === "Enter" && event.target === event.currentTarget ? "i" : event.key;
    const action = actions.find(([key]) => key === pressed);
    if (action) action[3]();
    else if (pressed === "v" && of?.name) toggleColumn(of.name);
    else return;
    event.preventDefault();
    event.stopPropagation();
  };
  return (
    <li {...rest} tabIndex={-1} data-stop aria-label={label} onKeyDown={onKeyDown}>
      {children}
      <span class="pm">
        {actions.map(([key, name, face, run]) => (
          <button key={key} type="button" tabIndex={-1} title={`${name} (${key})`} aria-label={name} onClick={run}>
            {face}
          </button>
        ))}
        {of && time !== undefined && <ColumnButton name={of.name} />}
      </span>
    </li>
  );
}
