// The saved fields of the tenant, and the stages that add them to a query. The nodes run their expressions, not the page.

import { signal } from "@preact/signals";
import { withParser, withStage } from "./logql";
import type { Present } from "./narrow";
import { getJson, tenant } from "./node";
import type * as api from "./openapi";

export type SavedField = Present<api.Answers["GET fields"][number], "stages" | "hidden_stages">;

export const saved = signal<SavedField[]>([]);

/** The start of the labels that `hidden_stages` set. */
export const HIDDEN = "__saved_";
/** Milliseconds after which a search reads the list again. */
const PAUSE = 10_000;
/** Most fields in a list of lines, and most characters of their stages, which are part of an address. */
const LISTED_MAX = { fields: 12, characters: 6000 };

let last = { tenant: null as string | null, at: 0, first: Promise.resolve() };

export async function readSaved(): Promise<void> {
  const of = tenant.value;
  const fields = await getJson<SavedField[]>("logmesh/v1/fields");
  if (of === tenant.value) saved.value = fields;
}

/** Waits for the first list of this tenant, and keeps it current. If it cannot be read, the search shows the reason. */
export function knowSaved(): Promise<void> {
  const isNew = last.tenant !== tenant.value;
  if (isNew) saved.value = [];
  if (isNew || Date.now() - last.at > PAUSE) {
    const read = readSaved().catch(() => undefined);
    last = { tenant: tenant.value, at: Date.now(), first: isNew ? read : last.first };
  }
  return last.first;
}

/** Adds the saved fields with these names to a log query. */
export const withSaved = (query: string, names: string[]): string =>
  saved.value
    .filter(({ name, stages }) => names.includes(name) && !query.includes(stages))
    .reduce((query, { stages }) => withStage(withParser(query, "fields"), stages), query);

/** Returns the query for the lines of a list. If not all fields fit, those for the streams that it names come first. */
export function withHidden(query: string): string {
  if (!query.trimStart().startsWith("{")) return query;
  const isNamed = ({ selector }: SavedField) => selector.match(/(?<==~?")[\w-]+/g)?.some(it => query.includes(it));
  const fields = [...saved.value].sort((a, b) => +!isNamed(a) - +!isNamed(b)).slice(0, LISTED_MAX.fields);
  let characters = 0;
  return fields
    .map(({ hidden_stages }) => hidden_stages)
    .filter(({ length }) => (characters += length) <= LISTED_MAX.characters)
    .reduce(withStage, query);
}
