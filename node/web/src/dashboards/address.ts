// The open dashboard, as the address holds it. Whatever the address lacks comes from the dashboard itself.

import { isName } from "../question";
import { parseSpanIn, type Span, writeSpan } from "../time";

export interface Board {
  /** The id of a saved dashboard. Empty for an overview. */
  id: string;
  /** The label and the value whose lines an overview shows. */
  overview?: [label: string, value: string];
  span?: Span;
  /** The time between two refreshes, such as `30s`, or `off`. */
  refresh?: string;
  /** The chosen values of variables. An empty one stands for all. */
  chosen?: [name: string, value: string][];
}

const PREFIX = "var-";

export const overviewOf = (label: string, value: string): Board => ({ id: "", overview: [label, value] });

/** Returns none for the address of the list. */
export function readBoard(params: URLSearchParams): Board | undefined {
  const [id, label, value, refresh] = ["id", "label", "value", "refresh"].map(name => params.get(name) ?? "");
  if (!id && !(isName(label) && value)) return undefined;
  return {
    ...(id ? { id } : overviewOf(label, value)),
    span: parseSpanIn(params) ?? undefined,
    refresh: refresh || undefined,
    chosen: [...params]
      .filter(([name]) => name.startsWith(PREFIX))
      .map(([name, one]) => [name.slice(PREFIX.length), one]),
  };
}

export function writeBoard({ id, overview, span, refresh, chosen = [] }: Board, params: URLSearchParams): void {
  if (overview) ["label", "value"].forEach((name, at) => params.set(name, overview[at]));
  else params.set("id", id);
  if (span) writeSpan(span, params);
  if (refresh) params.set("refresh", refresh);
  for (const [name, value] of chosen) params.append(PREFIX + name, value);
}
