// The routes for costs, and for the rules that drop and sample lines.

import { signal } from "@preact/signals";
import { getJson, request } from "../node";

export type Amount = Record<"bytes" | "lines" | "previous_bytes" | "previous_lines", number>;

/** A group of lines, with the parts of a query or a rule for them. */
export interface Share extends Amount {
  name: string;
  selector: string;
  filter: string;
  service: string | null;
  level: string | null;
}

export interface Breakdown {
  rows: Share[];
  left_out: number;
}

export interface Outlook extends Record<"days" | "stored_bytes" | "room_bytes" | "bytes_per_day", number | null> {
  node: string;
  state: string;
  summary: string;
}

/** The answer of `/logmesh/v1/costs`. */
export interface Report extends Record<"services" | "hosts" | "levels", Breakdown> {
  start: string;
  end: string;
  tenants: string[];
  total: Amount;
  /** The first half is the previous range. */
  steps: number[];
  patterns: Share[];
  notes: string[];
  disks: (Outlook & { nodes: Outlook[] }) | null;
}

/** A rule as the node stores it, and as the parameters of its request. */
export type Definition = Partial<
  Record<"action" | "tenant" | "selector" | "words" | "filter" | "regex" | "preset", string>
> & { one_in?: number };

export interface ListedRule {
  name: string;
  rule: Definition;
  records: number;
  idle_days?: number;
}

/** The answer of a preview. */
export interface Effect {
  impact: {
    scope: string;
    outcome: string;
    tenants: { records: number; affected: number; sampled: number | null; examples: string[] }[];
  } | null;
  notes: string[];
  warnings: string[];
}

/** Sends a POST to a route that reads its parameters only from the address. */
export const post = (path: string, params: Definition | Record<string, string>, signal?: AbortSignal) =>
  request(`logmesh/v1/${path}`, params, { method: "POST", body: new Blob(), signal });

/** The last change of a rule on this page. `id` is its entry in the history, while it can be undone. */
export const changed = signal<{ text: string; id?: string } | null>(null);

/** Says that a rule has changed, and offers to undo that. */
export async function announce(name: string, text: string): Promise<void> {
  const history = getJson<{ changes: { id: string; subject: string }[] }>("logmesh/v1/history");
  const { changes } = await history.catch(() => ({ changes: [] }));
  changed.value = { text, id: changes.find(({ subject }) => subject === `rule ${name}`)?.id };
}
