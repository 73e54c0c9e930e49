// Turns clicks on values into filters of the query.

import type { ComponentChildren, VNode } from "preact";
import { ColumnButton, toggleColumn } from "./columns";
import { Icon } from "./icon";
import { focusActive } from "./list";
import { isLogQuery, withFilter, type Filter } from "./logql";
import { answer, go, place, type Place } from "./search";
import { copy } from "./toast";

/** Adds filters to the search. `more` changes other parts of the place. */
export async function filter(filters: Filter | Filter[], more: Partial<Place> = {}): Promise<void> {
  const { query, selection } = place.value;
  if (!isLogQuery(query)) return;
  await go({ query: [filters].flat().reduce(withFilter, query), selection, ...more });
  // Someone may have begun to type while the nodes were counting.
  if (document.activeElement?.matches("input, #query")) return;
  if (answer.value?.lines?.rows.value.length) focusActive();
}

interface ValueProps {
  class: string;
  filter: Omit<Filter, "op">;
  /** Numbers are compared, other values must be equal. */
  isAmount?: boolean;
  /** Whether it offers to make its field a column. */
  hasColumn?: boolean;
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

interface ChoiceProps extends Omit<ValueProps, "filter"> {
  /** The field and its value, if the choice is one. */
  of?: Omit<Filter, "op">;
  only: () => void;
  not: () => void;
}

type Action = [key: string, name: string, face: ComponentChildren, run: () => unknown];

/** Something that can be included or excluded. Each of its buttons has a key. */
export function Choice({ of, only, not, isAmount, hasColumn, label, children, ...rest }: ChoiceProps): VNode {
  const actions: Action[] = [isAmount ? ["i", "From here up", "≥", only] : ["i", "Only these", "+", only]];
  if (!isAmount) actions.push(["x", "Not these", "−", not]);
  if (of?.value) actions.push(["c", "Copy value", <Icon name="copy" />, () => copy(of.value, "Value")]);
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const pressed = event.key === "Enter" && event.target === event.currentTarget ? "i" : event.key;
    const action = actions.find(([key]) => key === pressed);
    if (action) action[3]();
    else if (pressed === "v" && of) toggleColumn(of.name);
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
        {of && hasColumn && <ColumnButton name={of.name} />}
      </span>
    </li>
  );
}
