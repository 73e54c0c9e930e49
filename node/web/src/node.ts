// Requests to the node that serves this page. It answers for the whole mesh.

import { signal } from "@preact/signals";
import type { Narrow, Present } from "./narrow";
import type * as api from "./openapi";
import { hasStatus, HOME, NodeError, send } from "./send";
import { withToken } from "./session";
import type { Range } from "./time";
import { nanos, parseTime } from "./time";

/** Whose logs are read. Empty means that the node, or a proxy before it, decides. */
export const tenant = signal("");

type Slice = Extract<api.Answers["GET search"], { data: unknown }>;

export type Completeness = Narrow<
  Pick<Slice, "complete" | "doubts" | "missing" | "warnings" | "forwarders" | "late_forwarders">,
  {
    doubts?: Doubt[];
    missing?: Cause[];
    warnings?: string[];
    /** Whether the lines of forwarders have arrived, if the mesh has any. It does not affect `complete`. */
    forwarders?: "complete" | "recent" | "late";
    /** The first of the late ones that the reader may know of. */
    late_forwarders?: { host: string; included_until: string | null }[];
  }
>;

/** Returns only the fields of a reply that are about its completeness. */
export const completenessOf = (reply: Completeness): Completeness => {
  const { complete, doubts, missing, warnings, forwarders, late_forwarders } = reply;
  return { complete, doubts, missing, warnings, forwarders, late_forwarders };
};

/** A reason to doubt an answer. With a `gap`, the page must not call the answer complete, whatever the reason is. */
export type Doubt = { reason: string; message: string; gap: boolean };

/** Returns the doubts of several replies, each once. */
export function doubtsOf(replies: readonly Completeness[]): Doubt[] {
  const all = replies.flatMap(({ doubts }) => doubts ?? []);
  return [...new Map(all.map(doubt => [doubt.message, doubt])).values()];
}

/** A reason why lines may be missing, as `deploy/manual/reference/api.md` describes it. */
export type Cause = {
  node?: string;
  reason: string;
  message: string;
  away_since?: string | null;
  included_until?: string | null;
  at_least_batches?: number;
};

/** A part of a query, in Unicode code points. */
export type Excerpt = Pick<Diagnosis, "position" | "length">;

export type Diagnosis = Required<Omit<api.Answers["GET check"], "valid">>;

/** Converts an excerpt to the offsets of a JavaScript string. */
export function offsetsOf(query: string, { position, length }: Excerpt): [number, number] {
  const offset = (n: number) => [...query].slice(0, n).join("").length;
  return [offset(position), offset(position + length)];
}

export interface Reply<T> extends Completeness {
  data: T;
}

export type Params = Record<string, string | number | string[] | undefined>;

export function addressOf(path: string, params: Params = {}): URL {
  const url = new URL(path, HOME);
  for (const [name, value] of Object.entries(params))
    for (const one of [value ?? []].flat()) url.searchParams.append(name, String(one));
  return url;
}

/** Asks for the labels, the metadata and the fields of each line apart. */
export const ENCODING = "categorize-labels,logmesh-fields";

/** Sends a request for the tenant. A `POST` without a body sends its parameters as a form. */
export async function request(
  path: string,
  params: Params,
  options: RequestInit,
  of = tenant.value,
): Promise<Response> {
  const headers: Record<string, string> = { "X-Loki-Response-Encoding-Flags": ENCODING };
  if (of) headers["X-Scope-OrgID"] = of;
  Object.assign(headers, options.headers);
  const address = addressOf(path, params);
  const form = options.method === "POST" && !options.body ? new URLSearchParams(address.search) : undefined;
  return withToken(token => send(form ? path : address, { body: form, ...options, headers }, token)).catch(error => {
    // Queries have a signal, and changes have none.
    const isInDoubt = options.method && !options.signal && hasStatus(error, 0, 502, 504);
    throw isInDoubt ? new NodeError("the node has not answered, so the change may be saved or not", 0) : error;
  });
}

export async function getJson<T>(path: string, signal?: AbortSignal): Promise<T> {
  return (await request(path, {}, { signal })).json();
}

/** Sends a query to one of the routes under `/loki/api/v1`. */
export const ask = <T>(path: string, params: Params, signal?: AbortSignal, tenant?: string): Promise<Reply<T>> =>
  request(`loki/api/v1/${path}`, params, { signal }, tenant).then(readReply<T>);

/** Like `ask`, for a query that can be too long for an address. */
export const askInForm = <T>(path: string, params: Params, signal: AbortSignal): Promise<Reply<T>> =>
  request(`loki/api/v1/${path}`, params, { signal, method: "POST" }).then(readReply<T>);

/** Changes something through one of the routes under `/logmesh/v1`. */
export const change = (method: "POST" | "DELETE", path: string, params: Params): Promise<Response> =>
  request(`logmesh/v1/${path}`, params, { method });

/** Sends a query to one of the routes under `/logmesh/v1`. */
export const askOwn = <T>(path: string, params: Params, signal?: AbortSignal): Promise<Reply<T>> =>
  request(`logmesh/v1/${path}`, params, { signal }).then(readReply<T>);

/** Lets the node read a time range or an amount. */
export const readTyped = async (params: Params, signal?: AbortSignal): Promise<api.Answers["GET typed"]> =>
  (await askOwn<api.Answers["GET typed"]>("typed", params, signal)).data;

export async function readReply<T>(response: Response): Promise<Reply<T>> {
  const body = await response.json();
  return {
    ...completenessOf(body),
    data: body.data ?? body,
    complete: response.headers.get("Logmesh-Complete") !== "false",
  };
}

/** A part of an answer that arrives while its query runs. */
export interface Part<T> extends Reply<T>, Pick<Slice, "progress" | "done"> {
  /** It continues the answer without the nodes that the query waits for. Later parts replace it. */
  interim?: NonNullable<Slice["interim"]>;
}

export type Interim<T> = T & Pick<Part<unknown>, "interim">;

/** The result of a count so far. */
export type Growing<T> = Part<T> & Present<Pick<Slice, "counted_from" | "bytes">, "counted_from" | "bytes">;

/** The fields of the lines that can stand in place of a part. */
type Notice = Partial<Extract<api.Answers["GET search"], { waiting_for: unknown }>> &
  (Extract<api.Answers["GET search"], { error: unknown }> | { error?: undefined });

/** Partial results are held back for this many milliseconds, so that a fast answer does not flicker. */
const QUIET = 80;

/** A query that answers in parts, and is under way. */
export interface Sent {
  response: Promise<Response>;
  signal: AbortSignal;
  /** From when on partial results are shown. */
  due: number;
}

/** The ids of the nodes that each running query with the parameter `interim` waits for. */
export const awaited = signal<ReadonlyMap<Sent, string[]>>(new Map());

function setAwaited(sent: Sent, nodes: string[] | undefined): void {
  if (!nodes && !awaited.value.has(sent)) return;
  const others = [...awaited.value].filter(([other]) => other !== sent);
  awaited.value = new Map(nodes ? [...others, [sent, nodes]] : others);
}

export function sendForParts(path: string, params: Params, signal: AbortSignal, method?: "POST"): Sent {
  const response = request(`logmesh/v1/${path}`, params, { signal, method });
  // The answer may never be read.
  response.catch(() => undefined);
  return { response, signal, due: performance.now() + QUIET };
}

/** Passes every part to `take` at once. Passes the latest part to `show`, but before the end only if the query is slow. */
export const readParts = <P extends Part<unknown>>(sent: Sent, receiver: Receiver<P>): Promise<void> =>
  readLines(sent, receiver).finally(() => setAwaited(sent, undefined));

interface Receiver<P> {
  take?: (part: P) => void;
  show: (part: P) => void;
}

async function readLines<P extends Part<unknown>>(sent: Sent, { take, show }: Receiver<P>): Promise<void> {
  const { response, signal, due } = sent;
  const reader = (await response).body!.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", timer = 0; ;) {
    const { value } = await reader.read().catch(() => ({ value: undefined }));
    signal.throwIfAborted();
    if (value === undefined) throw new NodeError("This node has ended the connection", 0);
    const lines = value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop()!;
    for (const part of lines.map((line): P & Notice => JSON.parse(line))) {
      if (!part.interim) setAwaited(sent, part.waiting_for);
      if (part.waiting_for) continue;
      clearTimeout(timer);
      if (part.error) throw new NodeError(part.error, part.status);
      take?.(part);
      if (part.done) return show(part);
      timer = window.setTimeout(() => signal.aborted || show(part), due - performance.now());
    }
  }
}

/** Lets the nodes count, and shows the result each time it has grown. */
export const askCounts = <T>(
  kind: "levels" | "values",
  params: Params,
  signal: AbortSignal,
  show: (result: Growing<T>) => void,
): Promise<void> => readParts(sendForParts(`counts/${kind}`, params, signal), { show });

export const bounds = ([from, to]: Range): Params => ({ start: nanos(from), end: nanos(to) });

export interface Series {
  metric: Record<string, string>;
  values: [number, string][];
}

export interface Sample {
  metric: Record<string, string>;
  value: [number, string];
}

export interface Stream {
  stream: Record<string, string>;
  values: [
    ns: string,
    line: string,
    extra?: { structuredMetadata?: Record<string, string>; parsed?: Record<string, string>; fields?: LineFields },
  ][];
}

/** What the node has read in a line, as `deploy/manual/reference/query-routes.md` describes it. */
export interface LineFields {
  format: string;
  parser: string;
  is_whole: boolean;
  own?: Pair[];
  wrapped?: Pair[];
  types: Record<string, string>;
}

export type Pair = [key: string, value: string, type?: string];

export interface Stats {
  summary: { totalBytesProcessed: number; totalLinesProcessed: number; execTime: number };
}

export type QueryData = { stats?: Stats } & (
  { resultType: "streams"; result: Stream[] } | { resultType: "matrix"; result: Series[] }
);

export type Member = Narrow<api.Member, { state: "live" | "away" | "leaving" | "departed" | "refused" }>;

/** Returns a node's name, or the end of its id, as in the node's own messages. */
export const nameOf = (member: Member): string => member.name || member.node.slice(-8);

/** Why lines of one node may be missing. Times are in milliseconds. */
export interface Missing {
  name: string;
  /** The sentence of the node that answered. */
  text: string;
  awaySince: number | null;
  /** Until when the lines of that node are included. */
  until: number | null;
  batches: number;
}

/** Replaces the id of the node with its name. The id stays beside a name that two nodes have. */
export function toMissing(cause: Cause, members: readonly Member[]): Missing {
  const id = cause.node?.slice(-8) ?? "";
  const known = members.find(({ node }) => node === cause.node)?.name;
  const both = `${known} (${id})`;
  const name = !known ? id : members.filter(({ name }) => name === known).length > 1 ? both : known;
  return {
    name,
    text: cause.message.replace(cause.message.includes(both) ? both : id, () => name),
    awaySince: parseTime(cause.away_since ?? null),
    until: parseTime(cause.included_until ?? null),
    batches: cause.at_least_batches ?? 0,
  };
}
