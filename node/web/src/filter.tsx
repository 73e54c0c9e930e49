// Turns clicks on values into filters of the query.

import type { ComponentChildren, VNode } from "preact";
import { focusActive } from "./list";
import { isLogQuery, withFilter, type Filter } from "./logql";
import { answer, go, place } from "./search";

export async function filter(change: Filter): Promise<void> {
  const { query } = place.value;
  if (!isLogQuery(query)) return;
  await go({ query: withFilter(query, change), span: place.value.span, selection: place.value.selection });
  // Someone may have begun to type while the nodes were counting.
  if (document.activeElement?.matches("input, #query")) return;
  if (answer.value?.lines?.rows.value.length) focusActive();
}

interface ValueProps {
  class: string;
  filter: Omit<Filter, "op">;
  /** Numbers are compared, other values must be equal. */
  isAmount?: boolean;
  style?: Record<string, string | number>;
  /** What a screen reader says. */
  label: string;
  children: ComponentChildren;
}

/** A value of a field, with its buttons. */
export function Value({ filter: of, ...rest }: ValueProps): VNode {
  const only = () => filter({ ...of, op: rest.isAmount ? ">=" : "=" });
  return <Choice {...rest} only={only} not={() => filter({ ...of, op: "!=" })} />;
}

type ChoiceProps = Omit<ValueProps, "filter"> & { only: () => void; not: () => void };

/** Something that can be included or excluded with two buttons. The keys `i` and `x` do the same. */
export function Choice({ only, not, isAmount, label, children, ...rest }: ChoiceProps): VNode {
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.key === "i" || (event.key === "Enter" && event.target === event.currentTarget)) only();
    else if (event.key === "x" && !isAmount) not();
    else return;
    event.preventDefault();
    event.stopPropagation();
  };
  return (
    <li {...rest} tabIndex={-1} data-stop aria-label={label} onKeyDown={onKeyDown}>
      {children}
      <span class="pm">
        <button
          type="button"
          tabIndex={-1}
          title={isAmount ? "From here up (i)" : "Only these (i)"}
          aria-label={isAmount ? "From here up" : "Only these"}
          onClick={only}
        >
          {isAmount ? "≥" : "+"}
        </button>
        {!isAmount && (
          <button type="button" tabIndex={-1} title="Not these (x)" aria-label="Not these" onClick={not}>
            −
          </button>
        )}
      </span>
    </li>
  );
}
