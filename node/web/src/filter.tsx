// Turns clicks on values into filters of the query.

import type { ComponentChildren, VNode } from "preact";
import { focusActive } from "./list";
import { isLogQuery, withFilter, type Filter } from "./logql";
import { answer, go, place } from "./search";

export async function filter(change: Filter): Promise<void> {
  const { query } = place.value;
  if (!isLogQuery(query)) return;
  await go({ query: withFilter(query, change), span: place.value.span, selection: place.value.selection });
  if (answer.value?.lines?.rows.value.length) focusActive();
}

interface ValueProps {
  class: string;
  filter: Omit<Filter, "op">;
  /** Numbers are compared, other values must be equal. */
  isAmount?: boolean;
  /** Whether this stands for all other values. */
  isNegated?: boolean;
  style?: Record<string, string | number>;
  /** What a screen reader says. */
  label: string;
  children: ComponentChildren;
}

/** A value with its buttons. The keys `i` and `x` do the same. */
export function Value({ filter: of, isAmount, isNegated, label, children, ...rest }: ValueProps): VNode {
  const only = () => filter({ ...of, op: isAmount ? ">=" : isNegated ? "!=" : "=" });
  const not = () => filter({ ...of, op: isNegated ? "=" : "!=" });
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
