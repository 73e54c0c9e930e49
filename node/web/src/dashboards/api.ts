// Dashboards as the nodes store them, and the requests for them. `deploy/manual/reference/dashboard-files.md` describes the fields.

import type { Narrow, Present } from "../narrow";
import { ask, bounds, getJson, type Params, request } from "../node";
import type * as api from "../openapi";
import type { Outline } from "../question";
import { hasStatus } from "../send";
import { session } from "../session";
import type { Range } from "../time";
import type { Box } from "./layout";
import type { Settings } from "./quality";

export const KINDS = {
  chart: "Chart",
  top: "Top list",
  table: "Table",
  number: "Number",
  lines: "Lines",
  patterns: "Patterns",
  quality: "Quality",
  heading: "Heading",
} as const;
export type Kind = keyof typeof KINDS;

/** A panel without its place on the grid. Its question applies only to a log query, and replaces `words`, `measure` and `by`. */
export type Content = Narrow<
  Omit<api.Panel, keyof Box>,
  Partial<Pick<Outline, "measure" | "top">> & {
    /** A newer node can send a kind that this page does not know. */
    kind: Kind;
    columns?: readonly string[];
    quality?: Settings;
  }
>;

export type Panel = Content & Present<Pick<api.Panel, keyof Box>, keyof Box>;
export type Variable = api.Variable;
export type Dashboard = Narrow<api.Dashboard, { panels: Panel[] }>;

/** A version of a dashboard. Lists and removals have no `dashboard`. */
export type Saved = Narrow<api.Answers["GET dashboards/{id}"], { dashboard?: Dashboard }>;

/** The node's limit for the name of a dashboard. The page keeps titles as short. */
export const NAME_MAX = 100;

const ALL_PATH = "logmesh/v1/dashboards";
const PATH = "logmesh/v1/dashboard";

export const readAll = (signal?: AbortSignal): Promise<Saved[]> => getJson(ALL_PATH, signal);
export const readRemoved = (signal: AbortSignal): Promise<Saved[]> => getJson(`${ALL_PATH}?removed=true`, signal);
export const readOne = (id: string): Promise<Saved> => getJson(`${ALL_PATH}/${encodeURIComponent(id)}`);
export const readHistory = (id: string, signal: AbortSignal): Promise<Saved[]> =>
  getJson(`${ALL_PATH}/${encodeURIComponent(id)}/history`, signal);

/** The versions that this page has saved and not taken back, by dashboard. Without tokens, a node cannot tell users apart. */
const own = new Map<string, string[]>();
/** Milliseconds until a change is sent again whose answer was lost. The node makes it only once. */
const REPEAT_PAUSE = 1000;

const post = (path: string, params: Params, options?: RequestInit): Promise<Response> =>
  request(path, params, { method: "POST", ...options }).catch(async error => {
    if (!hasStatus(error, 0)) throw error;
    await new Promise(done => setTimeout(done, REPEAT_PAUSE));
    return request(path, params, { method: "POST", ...options });
  });

/** Saves a change of `old`, or a new dashboard. Later changes of other parts stay, and `force` replaces those of the same part. */
export async function save(dashboard: Dashboard, old?: Saved, more?: { base?: Dashboard; force?: boolean }): Promise<Saved> {
  const body = JSON.stringify({ dashboard, id: old?.id, version: old?.version ?? "", ...more });
  const saved: Saved = await (await post(PATH, {}, { body, headers: { "Content-Type": "application/json" } })).json();
  if (saved.version !== old?.version) own.set(saved.id, [...(own.get(saved.id) ?? []), saved.version]);
  return saved;
}

export const remove = async ({ id, version }: Saved): Promise<Saved> =>
  (await request(PATH, { id, version }, { method: "DELETE" })).json();

export const canUndo = ({ id }: Saved): boolean => !!own.get(id)?.length || !!session().token;

/** Takes back a removal or the last change of this user, or restores the version `to`. */
export async function undo({ id, removed, version }: Saved, to?: string): Promise<Saved> {
  const of = to || removed ? undefined : own.get(id)?.pop();
  const send = of ? post : (path: string, params: Params) => request(path, params, { method: "POST" });
  return (await send(`${PATH}/undo`, { id, of, to, version: to && version })).json();
}

/** Returns the values of a label in the selected streams, or without a label the names of all. */
export const askLabels = (label: string, query: string | undefined, range: Range, signal?: AbortSignal) =>
  ask<string[]>(label ? `label/${encodeURIComponent(label)}/values` : "labels", { query, ...bounds(range) }, signal);
