// The routes for costs, and for the rules that drop and sample lines.

import { signal } from "@preact/signals";
import type { Narrow } from "../narrow";
import { getJson, request } from "../node";
import type * as api from "../openapi";

export type Amount = api.Amount;

/** A group of lines, with the parts of a query or a rule for them. */
export type Share = api.Share;
export type Breakdown = api.Breakdown;
export type Outlook = api.Outlook;

/** The first half of `steps` is the previous range. */
export type Report = api.Answers["GET costs"];

/** A rule as the node stores it, and as the parameters of its request. */
export type Definition = Partial<
  Record<"action" | "tenant" | "selector" | "words" | "filter" | "regex" | "preset", string>
> & { one_in?: number };

export type ListedRule = Narrow<api.Answers["GET rules"][number], { rule: Definition }>;

/** The answer of a preview. */
export type Effect = api.Answers["POST preview/rules"];

/** Sends a POST to a route that reads its parameters only from the address. */
export const post = (path: string, params: Definition | Record<string, string>, signal?: AbortSignal) =>
  request(`logmesh/v1/${path}`, params, { method: "POST", body: new Blob(), signal });

/** The last change of a rule on this page. `id` is its entry in the history, while it can be undone. */
export const changed = signal<{ text: string; id?: string } | null>(null);

/** Says that a rule has changed, and offers to undo that. */
export async function announce(name: string, text: string): Promise<void> {
  const history = getJson<api.Answers["GET history"]>("logmesh/v1/history");
  const { changes } = await history.catch(() => ({ changes: [] }));
  changed.value = { text, id: changes.find(({ subject }) => subject === `rule ${name}`)?.id };
}
