// Lets people sort a table by clicking the head of a column.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

type Cell = string | number | undefined;

export interface Sorting {
  /** Sorts rows by their cell in the chosen column. Rows without a value come last. */
  sort<T>(rows: readonly T[], cell: (row: T, column: number) => Cell): T[];
  head(column: number, title: string, kind: string): VNode;
}

const collator = new Intl.Collator("en", { numeric: true });

/** A column of the kind `num` first sorts downwards, others upwards. */
export function useSorting(first: number, isFirstDown: boolean): Sorting {
  const [{ chosen, isDown }, choose] = useState({ chosen: first, isDown: isFirstDown });
  const isMissing = (cell: Cell) => cell === undefined || Number.isNaN(cell);
  const compare = (a: Cell, b: Cell): number => {
    if (isMissing(a) || isMissing(b)) return +isMissing(a) - +isMissing(b);
    const order = typeof a === "number" && typeof b === "number" ? a - b : collator.compare(`${a}`, `${b}`);
    return isDown ? -order : order;
  };
  return {
    sort: (rows, cell) => [...rows].sort((a, b) => compare(cell(a, chosen), cell(b, chosen))),
    head: (column, title, kind) => (
      <th
        key={column}
        scope="col"
        class={kind}
        aria-sort={column === chosen ? (isDown ? "descending" : "ascending") : undefined}
      >
        <button
          type="button"
          class="sort"
          onClick={() => choose({ chosen: column, isDown: column === chosen ? !isDown : kind.includes("num") })}
        >
          {title}
        </button>
      </th>
    ),
  };
}
