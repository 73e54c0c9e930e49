// Requests to the node that serves this page. It answers for the whole mesh.

import { signal } from "@preact/signals";
import type { Range } from "./time";
import { nanos } from "./time";

/** The directory of the page. A proxy may serve the node under a prefix. */
export const HOME = new URL(".", location.href);

/** Whose logs are read. Empty means that the node, or a proxy before it, decides. */
export const tenant = signal("");

export interface Completeness {
  complete: boolean;
  /** One sentence for each reason why lines may be missing. */
  warnings: string[];
}

export interface Reply<T> extends Completeness {
  data: T;
}

/** A request that the node refused or did not answer. */
export class NodeError extends Error {
  constructor(
    message: string,
    /** The HTTP status; 0 if there was no answer. */
    readonly status: number,
  ) {
    super(message);
  }
}

type Params = Record<string, string | number | undefined>;

export function addressOf(path: string, params: Params = {}): URL {
  const url = new URL(path, HOME);
  for (const [name, value] of Object.entries(params))
    if (value !== undefined) url.searchParams.set(name, String(value));
  return url;
}

async function request(path: string, params: Params, signal?: AbortSignal, of = tenant.value): Promise<Response> {
  const headers: Record<string, string> = { "X-Loki-Response-Encoding-Flags": "categorize-labels" };
  if (of) headers["X-Scope-OrgID"] = of;
  let response: Response;
  try {
    response = await fetch(addressOf(path, params), { headers, signal });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new NodeError("This node does not answer", 0);
  }
  if (!response.ok) throw new NodeError((await response.text()).trim() || response.statusText, response.status);
  return response;
}

export async function getJson<T>(path: string, signal?: AbortSignal): Promise<T> {
  return (await request(path, {}, signal)).json();
}

/** Sends a query to one of the routes under `/loki/api/v1`. */
export async function ask<T>(path: string, params: Params, signal?: AbortSignal, of?: string): Promise<Reply<T>> {
  const response = await request(`loki/api/v1/${path}`, params, signal, of);
  const body = await response.json();
  return {
    data: body.data ?? body,
    complete: response.headers.get("Logmesh-Complete") !== "false",
    warnings: body.warnings ?? [],
  };
}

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
    extra?: { structuredMetadata?: Record<string, string>; parsed?: Record<string, string> },
  ][];
}

export interface Stats {
  summary: { totalBytesProcessed: number; totalLinesProcessed: number; execTime: number };
}

export type QueryData = { stats?: Stats } & (
  { resultType: "streams"; result: Stream[] } | { resultType: "matrix"; result: Series[] }
);

export interface Member {
  node: string;
  name: string;
  state: "live" | "away" | "leaving" | "departed" | "refused";
  self: boolean;
  address: string;
  zone: string;
  version: string;
  since_seconds: number | null;
  clean: boolean;
  owed_batches: number;
  owed_bytes: number;
  disk: string;
  /** None if the node has not announced it. */
  usage: Record<"disk_bytes" | "free_bytes" | "stored_bytes" | "lines_per_second" | "bytes_per_second", number> | null;
}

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

/** Reads the sentences of `MissingFrom` in `protocol/src/query/completeness.rs`. */
export function readWarning(text: string, members: readonly Member[]): Missing {
  const id = /\bnode (\w{8})\b/.exec(text)?.[1];
  const member = members.find(({ node }) => id && node.endsWith(id));
  const time = (pattern: RegExp): number | null => {
    const found = pattern.exec(text);
    return found && Date.parse(found[1]);
  };
  return {
    name: member ? nameOf(member) : (id ?? ""),
    text: id && member?.name ? text.replace(id, member.name) : text,
    awaySince: time(/away since (\S+Z)/),
    until: time(/acknowledged until (\S+Z)/),
    batches: +(/at least (\d+) batch/.exec(text)?.[1] ?? 0),
  };
}
