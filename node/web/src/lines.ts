// Lines of a query: reads them in pages, in both directions, and keeps them sorted by time.

import { batch, signal } from "@preact/signals";
import { ask, askInForm, bounds, readParts, sendForParts } from "./node";
import type { Completeness, Interim, LineFields, Params, Part, QueryData, Reply, Sent, Stream } from "./node";
import { HIDDEN, withHidden } from "./saved";
import { hasStatus } from "./send";
import { addNanos, millis, nanos, type Range } from "./time";

export type Labels = Record<string, string>;

export interface Line {
  /** Nanoseconds since 1970, as text, because numbers are not precise enough. */
  ns: string;
  /** Milliseconds since 1970. */
  time: number;
  text: string;
  level: string;
  labels: Labels;
  metadata: Labels;
  /** Fields that the query's own stages found. */
  parsed: Labels;
  /** The saved fields, if the line has any. */
  saved?: Labels;
  /** The fields in its text. */
  read?: LineFields;
}

/** The groups in which levels are counted and drawn, from the axis upwards. */
export const GROUPS = ["error", "warn", "info", "debug"] as const;
export type Group = (typeof GROUPS)[number];

export const groupOf = (level: string): Group =>
  level === "error" || level === "critical" || level === "fatal"
    ? "error"
    : level === "warn" || level === "info"
      ? level
      : "debug";

const NONE: Labels = {};

export function toLine(labels: Labels, [ns, text, extra]: Stream["values"][number]): Line {
  const metadata = extra?.structuredMetadata ?? NONE;
  const parsed = extra?.parsed ?? NONE;
  const level = metadata.detected_level ?? labels.detected_level ?? parsed.detected_level ?? "unknown";
  const line: Line = { ns, time: millis(ns), text, level, labels, metadata, parsed, read: extra?.fields };
  for (const label in parsed) {
    if (!label.startsWith(HIDDEN)) continue;
    const name = label.slice(HIDDEN.length);
    const isFree = !Object.hasOwn(labels, name) && !Object.hasOwn(metadata, name);
    if (isFree && parsed[label]) line.saved = { ...line.saved, [name]: parsed[label] };
    delete parsed[label];
  }
  return line;
}

const byTime = (a: Line, b: Line): number => (a.ns < b.ns ? -1 : a.ns > b.ns ? 1 : 0);

/** Converts an answer to lines in the order of time. Streams come newest first when read backwards. */
export function toLines(streams: Stream[], isBackward: boolean): Line[] {
  const lines = streams.flatMap(({ stream, values }) => {
    const own = values.map(value => toLine(stream, value));
    return isBackward ? own.reverse() : own;
  });
  return lines.sort(byTime);
}

type Identified = Pick<Line, "ns" | "text" | "labels" | "metadata">;

/** Returns a text that is equal for copies of a line. Their nodes may have detected different levels. */
function identity({ ns, text, labels, metadata }: Identified): string {
  const names = Object.keys(metadata).filter(name => name !== "detected_level");
  return ns + JSON.stringify([labels, names.sort().map(name => [name, metadata[name]])]) + text;
}

export const isSame = (a: Identified, b: Line): boolean =>
  a.ns === b.ns && a.text === b.text && identity(a) === identity(b);

/** Where to begin to read: at an end of the range, or around a time in nanoseconds. */
export type Start = "oldest" | "newest" | { ns: string };

/** Lines in the first request. */
const PAGE = 400;
/** Lines in a further one. Each costs the nodes whole blocks, but the page must be able to add it within one frame. */
const NEXT_PAGE = 800;
/** Most lines in a request: the default of `query.entries_max`. Further lines with the same time are skipped. */
const PAGE_MAX = 5000;
/** Lines that fit into an answer, however long they are. */
const PAGE_MIN = 7;
/** The reason why the list is incomplete in that case. */
export const SAME_TIME = "same_time";
/** Most lines and characters that the page keeps. Those furthest away are dropped, and read again when needed. */
const KEPT_MAX = { lines: 10_000, characters: 16e6 };
/** Most lines that are kept while following. The memory of a browser grows to a multiple of what a page keeps. */
const FOLLOWED_MAX = 1500;

const isTooLarge = (error: unknown): boolean =>
  hasStatus(error, 400) && /use a lower limit|need more memory/.test(error.message);

/** Asks for the newest lines, and for fewer if they are too large for one answer. Also returns the limit that applies. */
export async function askNewest(
  params: Params,
  limit: number,
  signal: AbortSignal,
): Promise<Reply<{ result: Stream[] }> & { limit: number }> {
  try {
    const all = { ...params, limit, direction: "backward" };
    return { ...(await askInForm<{ result: Stream[] }>("query_range", all, signal)), limit };
  } catch (error) {
    if (!isTooLarge(error) || limit <= 1) throw error;
    return askNewest(params, Math.ceil(limit / 10), signal);
  }
}

/** Returns how many lines at the start (-1) or the end (1) of `rows` can be kept. These are at least two pages. */
function fitting(rows: readonly Line[], end: -1 | 1, max: number, page: number): number {
  const most = Math.min(rows.length, max);
  for (let n = 0, characters = 0; n < most; n++) {
    const { text, metadata } = rows[end < 0 ? n : rows.length - 1 - n];
    characters += text.length;
    for (const name in metadata) characters += metadata[name].length;
    if (characters > KEPT_MAX.characters && n >= 2 * page) return n;
  }
  return most;
}

export class Lines {
  readonly rows = signal<readonly Line[]>([]);
  /** Whether there may be older and newer lines than those in `rows`. */
  readonly hasOlder = signal(false);
  readonly hasNewer = signal(false);
  /** The running request for more lines. */
  loading: Promise<Line[]> | null = null;
  private hasGap = false;
  /** Most lines in a request. It shrinks when they are too long for one answer. */
  private pageMax = PAGE_MAX;
  private sent: Sent | null = null;
  /** Whether `search` is running, or was stopped. No further lines are read then. */
  readonly isSearching = signal(false);

  constructor(
    readonly query: string,
    public range: Range,
    readonly start: Start,
    /** Receives the completeness of each page. */
    private readonly note: (reply: Completeness) => void,
  ) {}

  /** Whether all lines of the range are here, so that they can be counted without a node. */
  get isWhole(): boolean {
    return !this.hasOlder.value && !this.hasNewer.value && !this.hasGap;
  }

  /** Returns the lines of a part of the range without asking a node. All lines must be here. */
  within(range: Range): Lines {
    const part = new Lines(this.query, range, this.start, this.note);
    part.rows.value = this.rows.value.filter(({ time }) => time >= range[0] && time < range[1]);
    return part;
  }

  /** Reads the first lines. Returns the node's reply, which may also be a metric. */
  async open(signal?: AbortSignal): Promise<Reply<QueryData>> {
    const [from, to] = this.range.map(nanos);
    if (typeof this.start === "object") {
      const middle = addNanos(this.start.ns, 1);
      const [before, after] = await Promise.all([
        this.read("backward", from, middle, PAGE / 2, signal),
        this.read("forward", middle, to, PAGE / 2, signal),
      ]);
      return {
        ...before,
        complete: before.complete && after.complete,
        doubts: [...(before.doubts ?? []), ...(after.doubts ?? [])],
        missing: before.missing ?? after.missing,
        // The later half reaches further.
        forwarders: after.forwarders,
        late_forwarders: after.late_forwarders,
      };
    }
    return this.read(this.start === "newest" ? "backward" : "forward", from, to, PAGE, signal);
  }

  /** Sends the request of `search`, unless that has happened. */
  begin(signal: AbortSignal): Sent {
    const direction = this.start === "newest" ? "backward" : "forward";
    const params = { query: withHidden(this.query), ...bounds(this.range), limit: PAGE, direction, interim: "true" };
    return (this.sent ??= sendForParts("search", params, signal));
  }

  /** Like `open`, but passes replies to `show` as soon as there are lines, and at the end. */
  async search(signal: AbortSignal, show: (reply: Interim<Reply<QueryData>>) => void): Promise<void> {
    if (typeof this.start === "object") return show(await this.open(signal));
    const isBackward = this.start === "newest";
    let count = 0;
    /** The lines of the answer so far, while the list shows more of them from interim parts. */
    let held: readonly Line[] | null = null;
    this.isSearching.value = true;
    const parts = readParts<Part<QueryData>>(this.begin(signal), {
      take: ({ data, done, interim }) => {
        let lines = data.resultType === "streams" ? toLines(data.result, isBackward) : [];
        if (interim) held ??= this.rows.value;
        else count += lines.length;
        if (held && !interim) {
          held = isBackward ? [...lines, ...held] : [...held, ...lines];
          if (!done && held.length < this.rows.value.length) return;
          [this.rows.value, held, lines] = [held, null, []];
        }
        this.extend(lines, isBackward, !done || count >= PAGE);
        this.isSearching.value = !done;
      },
      show: part => (part.done || this.rows.value.length > 0) && show({ ...part, interim: !!held }),
    });
    await parts.catch(async error => {
      if (!isTooLarge(error)) throw error;
      this.shrink(PAGE);
      this.rows.value = [];
      const reply = await this.open(signal);
      this.isSearching.value = false;
      show(reply);
    });
  }

  /** Reads older (-1) or newer (1) lines, if there are any, and returns them. */
  async more(way: -1 | 1, amount = NEXT_PAGE): Promise<Line[]> {
    if (this.loading) return this.loading;
    if (this.isSearching.value || !(way < 0 ? this.hasOlder : this.hasNewer).value) return [];
    const [from, to] = this.range.map(nanos);
    const rows = this.rows.value;
    // Lines at the edge may share their time with others, so they are read again.
    let edge = rows[way < 0 ? 0 : rows.length - 1].ns;
    const known = rows.filter(({ ns }) => ns === edge).length;
    if (known >= this.pageMax) {
      edge = addNanos(edge, way);
      this.hasGap = true;
      const message = `the list shows at most ${this.pageMax} lines with the same time; add a filter`;
      this.note({ complete: false, missing: [{ reason: SAME_TIME, message }] });
    }
    const limit = known + amount;
    const page =
      way < 0 ? this.read("backward", from, addNanos(edge, 1), limit) : this.read("forward", edge, to, limit);
    return (this.loading = page.then(({ fresh }) => fresh).finally(() => (this.loading = null)));
  }

  /**
   * Adds lines from a tail, and returns those that were not here before. If there are too many, the oldest are dropped,
   * or the newest while the list is paused.
   */
  add(lines: Line[], isPaused: boolean): Line[] {
    const fresh = this.unknown(lines.sort(byTime));
    if (!fresh.length) return fresh;
    this.range = [this.range[0], Math.max(this.range[1], fresh[fresh.length - 1].time + 1)];
    if (this.hasNewer.value) return fresh;
    const all = this.rows.value.concat(fresh).sort(byTime);
    if (isPaused) this.keep(all, -1);
    else this.keep(all, 1, FOLLOWED_MAX);
    return fresh;
  }

  /** Moves the start of the range forward. */
  dropBefore(from: number): void {
    this.range = [Math.max(from, this.range[0]), Math.max(from, this.range[1])];
    if (this.rows.value[0]?.time < from && !this.hasNewer.value)
      [this.rows.value, this.hasOlder.value] = [this.rows.value.filter(({ time }) => time >= from), false];
  }

  private keep(rows: Line[], end: -1 | 1, max = KEPT_MAX.lines): void {
    const n = fitting(rows, end, max, Math.min(PAGE, this.pageMax));
    if (n < rows.length) (end < 0 ? this.hasNewer : this.hasOlder).value = true;
    this.rows.value = end < 0 ? rows.slice(0, n) : rows.slice(-n);
  }

  private unknown(lines: Line[]): Line[] {
    const rows = this.rows.value;
    if (!rows.length || !lines.length) return lines;
    const [first, last] = [lines[0].ns, lines[lines.length - 1].ns];
    if (first > rows[rows.length - 1].ns || last < rows[0].ns) return lines;
    // A query can make different lines look equal, so each row stands for only one line.
    const [near, times] = [new Map<string, number>(), new Set(lines.map(({ ns }) => ns))];
    for (const key of rows.filter(({ ns }) => times.has(ns)).map(identity)) near.set(key, (near.get(key) ?? 0) + 1);
    if (!near.size) return lines;
    return lines.filter(line => {
      const key = identity(line);
      const known = near.get(key);
      if (known) near.set(key, known - 1);
      return !known;
    });
  }

  private async read(
    direction: "forward" | "backward",
    start: string,
    end: string,
    wanted: number,
    signal?: AbortSignal,
  ): Promise<Reply<QueryData> & { fresh: Line[] }> {
    const [query, limit] = [withHidden(this.query), Math.min(wanted, this.pageMax)];
    let reply;
    try {
      reply = await ask<QueryData>("query_range", { query, start, end, limit, direction }, signal);
    } catch (error) {
      if (!isTooLarge(error) || limit <= PAGE_MIN) throw error;
      this.shrink(limit);
      return this.read(direction, start, end, limit, signal);
    }
    if (reply.data.resultType !== "streams") return { ...reply, fresh: [] };
    const isBackward = direction === "backward";
    const lines = toLines(reply.data.result, isBackward);
    return batch(() => {
      this.note(reply);
      return { ...reply, fresh: this.extend(lines, isBackward, lines.length >= limit) };
    });
  }

  private shrink(refused: number): void {
    this.pageMax = Math.min(this.pageMax, Math.max(PAGE_MIN, refused >> 4));
  }

  /** Adds older or newer lines, and returns those that were not here before. */
  private extend(lines: Line[], areOlder: boolean, hasMore: boolean): Line[] {
    const fresh = this.unknown(lines);
    const rows = this.rows.value;
    batch(() => {
      (areOlder ? this.hasOlder : this.hasNewer).value = hasMore;
      if (fresh.length) this.keep(areOlder ? fresh.concat(rows) : rows.concat(fresh), areOlder ? -1 : 1);
    });
    return fresh;
  }
}
