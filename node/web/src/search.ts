// The state of a search: its place, what nodes answered, and what is selected in it.

import { batch, computed, effect, signal } from "@preact/signals";
import { GROUPS, groupOf, type Group, type Line, Lines, SAME_TIME, type Start } from "./lines";
import { ALL, finder, isLogQuery, selector } from "./logql";
import {
  ask,
  askCounts,
  askOwn,
  bounds,
  type Completeness,
  type Diagnosis,
  type Interim,
  completenessOf,
  doubtsOf,
  type Missing,
  type QueryData,
  type Reply,
  type Series,
  toMissing,
} from "./node";
import { isForwarder, members } from "./members";
import { controllerOf } from "./metric";
import type * as api from "./openapi";
import { afterPaint } from "./paint";
import { addressFor, mayFollow, type Place, readAddress } from "./place";
import { binOf, COUNT, stagesOf } from "./question";
import { knowSaved } from "./saved";
import { hasStatus, NodeError } from "./send";
import { dropForeignAddress, user } from "./session";
import { recent } from "./history";
import { findAddress, findTarget, isLine, type Target } from "./target";
import { type Range, rangeOf, stepOf } from "./time";
import { askMetric, type Metric } from "./typed";
import { guessQuery, mayAsk, questionOf, readSearch, splitBy, textOf, translate, type Translation } from "./words";

export * from "./place";

/** The one state of the page, which the address holds. */
export const place = signal<Place>(readAddress());
export const live = computed(() => place.value.live && place.value.view === "logs");
export const newestFirst = computed(() => place.value.isNewestFirst);
/** The text in the query field, if someone has changed it. Each step that names no other search runs it. */
export const typed = signal<string | null>(null);
export const isTyping = computed(() => typed.value !== null && typed.value.trim() !== textOf(place.value));

/** The lines counted by time and level. */
export interface Bars {
  /** The run that they belong to, as in `Answer`. */
  run: number;
  range: Range;
  step: number;
  bars: Record<Group, number>[];
  /** The levels that occur. */
  levels: Set<string>;
  /** The share of the range that is counted, from its end. */
  progress: number;
  /** Bytes that the nodes have read to count. */
  bytes: number;
}

/** The last answer. It stays until the next one begins. */
export interface Answer {
  /** When its run began. */
  run: number;
  query: string;
  range: Range;
  /** When the nodes were asked, in milliseconds since 1970. */
  asked: number;
  /** None for a metric query. */
  lines: Lines | null;
  /** Finds the texts that the query looks for. */
  wanted?: RegExp | null;
  metric?: Metric;
  /** The id that the lines were searched by. */
  trace?: string | null;
  bytes: number;
}

export const answer = signal<Answer | null>(null);
/** The LogQL for the last words that were searched. */
export const translation = signal<Translation | null>(null);
export const bars = signal<Bars | null>(null);
/** The bytes of the selected streams in each bar. They stand in for bars that are not counted yet. */
export const volume = signal<readonly number[]>([]);
/** The run that was stopped before its end; 0 if the last one was not. */
export const stopped = signal(0);
/** The line in the address. */
export const target = signal<Target | null>(null);
export const isTarget = (line: Line): boolean =>
  target.value?.address === place.value.line && isLine(target.value, line);
/** The run that has shown results without the nodes that it waits for, and has not finished. */
export const previewed = signal(0);
/** When the running query was started; 0 if none is running. */
export const busy = signal(0);
/** How long the last query took, in milliseconds. */
export const took = signal(0);
export const problem = signal<NodeError | null>(null);
/** What the nodes said about the parts of the answer, such as the lines and their counts. All must be complete. */
export const said = signal<readonly Completeness[]>([]);

export const missing = computed<Missing[]>(() => {
  const all = said.value.flatMap(({ missing }) => missing ?? []).map(cause => toMissing(cause, members.value));
  // The part of the answer that lacks the most decides for each node.
  all.sort((a, b) => (b.until ?? 0) - (a.until ?? 0));
  return [...new Map(all.map(one => [one.name, one])).values()];
});
export const complete = computed(() => said.value.every(({ complete }) => complete));
/** Whether a forwarder is late for the answer. The reader may not know of it. */
export const isLate = computed(() => said.value.some(({ forwarders }) => forwarders === "late"));
/** The late forwarders that have a name. The latest part decides for each. */
export const late = computed(() => {
  const all = said.value.flatMap(({ late_forwarders }) => late_forwarders ?? []);
  return [...new Map(all.map(one => [one.host, one])).values()];
});

/** The lines of the selection, or all. */
export const lines = signal<Lines | null>(null);
/** Since when they are being read, because the selection or the order has changed; 0 if they are here. */
export const listing = signal(0);
/** Whether Live has added lines that only the list and the bars have. */
export const hasGrown = signal(false);
export const wrap = signal(false);

/** The nodes' count of a selection that cuts through bars. */
const cutCount = signal<Bars | null>(null);

/** Returns whether a selection consists of whole steps of a range. */
export const fits = (selection: Range, [from, to]: Range, step: number, origin = from): boolean =>
  selection.every(time => time === from || time >= to || (time - origin) % step === 0);

/** The lines of each level in the selection, or in the whole range. */
export const counted = computed(() => {
  const [shown, { selection }] = [bars.value, place.value];
  if (!shown || !selection || fits(selection, shown.range, shown.step)) return shown && within(shown, selection);
  return cutCount.value && within(cutCount.value, null);
});

/** The number of lines in the selection, or in the whole range; none while the nodes are counting. */
export const total = computed(() => {
  const [shown, levels] = [lines.value, counted.value];
  if (shown?.isWhole && !live.value && !listing.value) return shown.rows.value.length;
  if (!levels || bars.value!.progress < 1 || bars.value!.run !== answer.value?.run) return null;
  return GROUPS.reduce((sum, group) => sum + levels[group], 0);
});

export function within({ range, step, bars }: Bars, selection: Range | null): Record<Group, number> {
  const sum = { error: 0, warn: 0, info: 0, debug: 0 };
  bars.forEach((bar, at) => {
    const time = range[0] + at * step;
    if (!selection || (time >= selection[0] && time < selection[1]))
      for (const group of GROUPS) sum[group] += bar[group];
  });
  return sum;
}

/** Changes the place and the address, as a step in the browser's history or in place of the last one. */
function move(change: Partial<Place>, isStep = false): void {
  const next = { ...place.value, ...change };
  next.live &&= mayFollow(next);
  const address = new URL(addressFor(next), location.href).href;
  if (!isStep) history.replaceState(history.state, "", address);
  else if (address !== location.href) history.pushState({ user, isInside: true }, "", address);
  place.value = next;
}

/** Opens a place as a step in the browser's history, and runs its query. A new query ends the search in words. */
export async function go(asked: Partial<Place>): Promise<void> {
  const change = isTyping.value && !("query" in asked) ? { ...readSearch(typed.value!, place.value), ...asked } : asked;
  const ended = "query" in change && { words: "", stages: "", trace: null };
  const next = { ...place.value, ...ended, view: "logs" as const, selection: null, line: null, ...change };
  next.query ||= ALL;
  if (next.tab === "chart" && !next.stages && !mayAsk(next.words)) next.tab = "lines";
  // Bins that suit the range follow it.
  if (!("stages" in asked)) next.stages = next.stages.replace(`bin(${binOf(place.value.span)})`, `bin(${binOf(next.span)})`);
  await batch(() => {
    move(next, true);
    typed.value = null;
    return next.view === "logs" ? run() : stop();
  });
}

/** Runs the text in the query field, unless it has been run. */
export const runTyped = async (): Promise<void> => (isTyping.value ? go({}) : undefined);

export function showTab(tab: Place["tab"]): void {
  const stages = place.value.stages || (tab === "chart" ? stagesOf({ ...COUNT, show: "time", bin: binOf(place.value.span) }) : "");
  if (tab !== place.value.tab) adjust({ tab, stages });
}

/** Changes how the answer is shown, as a step in the browser's history. Runs the query only if its answer is outdated. */
export function adjust(change: Partial<Place>, isStep = true): void {
  const { selection, line } = place.value;
  const needsAll = change.compare || (change.tab ?? "lines") !== "lines";
  if (isTyping.value || (hasGrown.value && needsAll)) return void go({ selection, line, ...change });
  batch(() => {
    move(change, isStep);
    if ("selection" in change || "isNewestFirst" in change) list();
  });
}

export const turnOrder = (): void => adjust({ isNewestFirst: !newestFirst.value });

/** Limits lines and fields to a part of the range, or shows all again. The graph keeps the whole range. */
export const select = (selection: Range | null): void => adjust({ selection });

/** Leaves the lines around a line: back to the place before, or else to the same search without that line. */
export function leaveLine(): void {
  if (!history.state?.isInside) return void go({});
  // The browser needs a moment, and the next press must not go back twice.
  place.value = { ...place.value, line: null };
  history.back();
}

addEventListener("popstate", () => {
  dropForeignAddress();
  const [before, next] = [place.value, readAddress()];
  // The search before the stages is known, if it is the one that is shown.
  const search = questionOf({ words: before.words, stages: "| " });
  if (next.tab === "chart" && before.stages && next.words.startsWith(`${search} `))
    [next.words, next.stages] = [before.words, next.words.slice(search.length - 1)];
  const same = (of: Place) => addressFor({ ...of, tab: "lines", compare: false, selection: null, columns: [], isNewestFirst: false });
  const [from, to] = answer.value?.range ?? [];
  const isAnswered = to && !hasGrown.value && (!next.selection || (next.selection[0] >= from! && next.selection[1] <= to));
  batch(() => {
    [place.value, typed.value] = [next, null];
    if (next.view !== "logs") stop();
    else if (!isAnswered || same(before) !== same(next)) run();
    else list();
  });
});

const RETRY_PAUSE = 2000;
let stopping = new AbortController();

/** Stops the running query, also on the nodes. */
export function stop(): void {
  stopping.abort();
  stopping = new AbortController();
  stopped.value ||= busy.value || listing.value;
  busy.value = listing.value = 0;
}

/** Returns a controller for a further request about the answer. `stop` aborts it, too. */
export const untilStopped = (): AbortController => controllerOf(stopping.signal);

/** Runs the query of the current place. Its predecessor is cancelled. */
export async function run(): Promise<void> {
  const begun = performance.now();
  batch(() => {
    stop();
    hasReturned.value = hasGrown.value = false;
    problem.value = null;
    stopped.value = 0;
    busy.value = begun;
  });
  const controller = untilStopped();
  const { signal } = controller;
  try {
    await knowSaved();
    if (place.value.line) await aimAt(place.value.line, signal);
    const [asked, range] = [Date.now(), rangeWithSelection()];
    const [query, early] = place.value.words ? await searchWords(range, signal) : [place.value.query, null];
    const gaps = place.value.words ? translation.value?.gaps : undefined;
    const current: Run = { begun, asked, query, range, signal, replies: gaps ? [gaps] : [] };
    running.value = current;
    if (isLogQuery(query)) await readLogs(current, early ?? new Lines(query, range, startOf(place.value), note));
    else await readSeries(current);
    took.value = performance.now() - begun;
    previewed.value = 0;
    if (textOf(place.value) && !place.value.line) recent.add(textOf(place.value));
  } catch (error) {
    if (signal.aborted) return;
    controller.abort();
    const refused = await explain(error);
    if (busy.value === begun) report(refused);
  }
  if (busy.value === begun) busy.value = 0;
}

/** Returns the range of the place. If its selection lies outside, as after a moving range has moved on, the range follows it. */
function rangeWithSelection(): Range {
  const { span, selection } = place.value;
  const [from, to] = rangeOf(span);
  const [first, last] = selection ?? [from, to];
  const margin = Math.floor(Math.max(0, to - from - (last - first)) / 120e3) * 60e3;
  const range: Range = last <= from || first >= to ? [first - margin, last + margin] : [Math.min(from, first), Math.max(to, last)];
  if (range[0] !== from || ("to" in span && range[1] !== to)) move({ span: { from: range[0], to: range[1] } });
  return range;
}

function startOf({ span, line, trace, selection, isNewestFirst }: Place): Start {
  const isNewest = isNewestFirst || ("since" in span && !trace && !selection);
  return line ? { ns: line.split("-")[0] } : isNewest ? "newest" : "oldest";
}

/** Returns the LogQL for the words. If the page has guessed it, the search for its lines has already begun. */
async function searchWords(range: Range, signal: AbortSignal): Promise<[string, Lines | null]> {
  const guess = !place.value.line && guessQuery(place.value);
  if (!guess) return [await readWords(range, signal), null];
  const [early, guessing] = [new Lines(guess, range, startOf(place.value), note), new AbortController()];
  signal.addEventListener("abort", () => guessing.abort());
  const read = readWords(range, signal);
  early.begin(guessing.signal);
  const query = await read;
  if (query !== guess) guessing.abort();
  return [query, query === guess ? early : null];
}

/** Returns the LogQL for the words of the place. If they are LogQL themselves, they become its query. Their stages become its own. */
async function readWords(range: Range, signal: AbortSignal): Promise<string> {
  const read = await translate(place.value, range, signal).catch(error => {
    if (!signal.aborted) translation.value = null;
    throw error;
  });
  signal.throwIfAborted();
  translation.value = read.is_logql ? null : read;
  const [words, stages] = splitBy(read, place.value.words);
  const tab = stages ? "chart" : place.value.tab === "chart" && !place.value.stages ? "lines" : place.value.tab;
  const search = read.is_logql ? { query: read.query, words: "", trace: null } : { words };
  move({ ...search, stages: stages || place.value.stages, tab });
  return read.query;
}

/** Asks the node where the query is wrong. */
async function explain(error: unknown): Promise<NodeError> {
  if (!(error instanceof NodeError)) return new NodeError(String(error), 500);
  const { query, words } = place.value;
  if (error.status !== 400 || !query || words) return error;
  const reply = await askOwn<Diagnosis & api.Answers["GET check"]>("check", { query }).catch(() => null);
  if (reply && !reply.data.valid) error.diagnosis = reply.data;
  return error;
}

/** Looks up the line in the address. Without a query, the page shows the stream of that line. */
async function aimAt(address: string, signal: AbortSignal): Promise<void> {
  if (target.value?.address !== address) target.value = await findTarget(address, signal);
  if (!place.value.query) move(placeAround(target.value));
}

/** Minutes that are shown before and after a line. */
const AROUND = 30;

function placeAround({ address, time, circles }: Target): Partial<Place> {
  const minute = Math.round(+time / 60e9);
  const span = { from: (minute - AROUND) * 60e3, to: (minute + AROUND) * 60e3 };
  return { tab: "lines", query: circles[0], span, line: address };
}

/** The last run whose search is known. */
export const running = signal<Run | null>(null);

export interface Run {
  begun: number;
  asked: number;
  query: string;
  range: Range;
  signal: AbortSignal;
  replies: Completeness[];
}

/** Most milliseconds that the lines of a run wait for its first bars, and that its count waits for the first lines. */
const WAIT = { forBars: 150, forLines: 400 };

/**
 * Reads lines and counts them. Whole streams are counted at once, so their bars are painted before the lines, which
 * take much longer to draw. With a filter, the count searches the whole range, and would hold back the first lines.
 */
async function readLogs(run: Run, next: Lines): Promise<void> {
  const hasLines = () => answer.value?.run === run.begun;
  const hasBars = () => bars.value?.run === run.begun && (bars.value.levels.size > 0 || bars.value.progress === 1);
  await Promise.all(
    selector(run.query) === run.query.trim()
      ? [readLines(run, next, painted(hasBars, WAIT.forBars)), count(run)]
      : [readLines(run, next, Promise.resolve()), painted(hasLines, WAIT.forLines).then(() => count(run))],
  );
}

/** Waits until something is there and painted, but at most `most` milliseconds. */
function painted(isThere: () => boolean, most: number): Promise<void> {
  return new Promise(done => {
    const dispose = effect(() => void (isThere() && afterPaint(done)));
    setTimeout(() => done(dispose()), most);
  });
}

/** Reads the first lines, and shows them after `shown`. */
async function readLines(run: Run, next: Lines, shown: Promise<void>): Promise<void> {
  const { begun, asked, query, range, signal } = run;
  const { trace } = place.value;
  // All lines of a trace have its id, so marking it would only distract.
  const wanted = trace ? null : finder(query);
  const own: Answer = { run: begun, asked, query, range, lines: next, wanted, trace, bytes: 0 };
  const show = (reply: Interim<Reply<QueryData>>) => {
    acceptPart(run, reply);
    own.bytes = bytesOf(reply);
    // Patterns and comparisons start again for each new answer, so further lines keep the same one.
    if (answer.value === own) return;
    answer.value = own;
    list();
  };
  await next.search(signal, reply => {
    shown = shown.then(() => void (signal.aborted || batch(() => show(reply))));
  });
  await shown;
  signal.throwIfAborted();
}

async function readSeries(run: Run): Promise<void> {
  const { begun, asked, query, range, signal } = run;
  const show = (metric: Interim<Metric>) =>
    batch(() => {
      acceptPart(run, metric);
      bars.value = null;
      lines.value = null;
      answer.value = { run: begun, asked, query, range, lines: null, metric, bytes: metric.bytes };
    });
  show(await askMetric(query, range, place.value.show, signal, show));
}

const bytesOf = (reply: Reply<QueryData>): number => reply.data.stats?.summary.totalBytesProcessed ?? 0;

/** Adds what a reply says about its completeness to that of the other replies of this run. */
function accept(reply: Completeness, replies: Completeness[]): void {
  replies.push(completenessOf(reply));
  if (reply.doubts?.some(({ reason }) => reason === "own_host")) isForwarder.value = true;
  said.value = [...replies];
}

/** Like `accept`, but an interim part makes the answer incomplete only until the next part. */
function acceptPart({ begun, replies }: Run, part: Interim<Completeness>): void {
  if (!part.interim) return accept(part, replies);
  said.value = [...replies, { complete: false }];
  previewed.value = begun;
}

/** Adds the completeness of a later request about the answer, such as that for more lines. */
export function note(reply: Completeness): void {
  if (busy.value === running.value?.begun) running.value.replies.push(completenessOf(reply));
  if (!reply.complete && complete.value) accept(reply, []);
  else if (reply.doubts?.some(({ gap, reason }) => gap && doubtsOf(said.value).every(it => it.reason !== reason)))
    accept(reply, [...said.value]);
}

/** Shows why a request about the answer failed, unless it was cancelled. Searches again until a node that is away answers. */
export function report(error: unknown): void {
  if (error instanceof NodeError) problem.value = error;
  if (hasStatus(error, 0, 502, 503)) setTimeout(() => problem.value === error && place.value.view === "logs" && run(), RETRY_PAUSE);
}

/** Milliseconds until the volume is asked for. Most counts are well advanced by then, and do without it. */
const VOLUME_DELAY = 400;

/** Lets the nodes count the lines by time and level. The bars appear from right to left. */
async function count(run: Run): Promise<void> {
  const { begun, query, range, signal } = run;
  signal.throwIfAborted();
  const step = stepOf(range[1] - range[0]);
  const drafting = untilStopped();
  const timer = setTimeout(() => readVolume(run, step, drafting.signal).catch(() => undefined), VOLUME_DELAY);
  volume.value = [];
  const params = { query, ...bounds(range), step: step / 1000, interim: "true" };
  await askCounts<api.LevelCounts>("levels", params, signal, result => {
    if (result.progress > 0.2) clearTimeout(timer);
    // Interim bars stay until the count has caught up with them.
    if (bars.value?.run === begun && result.progress < bars.value.progress && previewed.value === begun) return;
    acceptPart(run, result);
    bars.value = {
      ...toBars(result.data.levels, range, step),
      run: begun,
      progress: result.progress,
      bytes: result.bytes,
    };
  }).finally(() => {
    clearTimeout(timer);
    drafting.abort();
  });
}

async function readVolume({ begun, query, range }: Run, step: number, signal: AbortSignal): Promise<void> {
  const params = { query: selector(query), ...bounds(range), step: step / 1000 };
  const { data } = await ask<{ result: Series[] }>("index/volume_range", params, signal);
  if (bars.value?.run !== begun) bars.value = { ...toBars({}, range, step), run: begun, progress: 0, bytes: 0 };
  const sizes = bars.value.bars.map(() => 0);
  for (const [time, n] of data.result.flatMap(({ values }) => values)) {
    const at = Math.round((time * 1000 - range[0]) / step);
    if (at in sizes) sizes[at] += +n;
  }
  volume.value = sizes;
}

function toBars(
  levels: Record<string, number[]>,
  range: Range,
  step: number,
): Omit<Bars, "run" | "progress" | "bytes"> {
  const amount = Math.ceil((range[1] - range[0]) / step);
  const all = Array.from({ length: amount }, () => ({ error: 0, warn: 0, info: 0, debug: 0 }));
  for (const [level, lines] of Object.entries(levels))
    all.forEach((bar, at) => (bar[groupOf(level)] += lines[at] ?? 0));
  return { range, step, bars: all, levels: new Set(Object.keys(levels)) };
}

let selecting = new AbortController();

/** Shows the lines of the answer that the selection and the order of the place ask for. */
function list(): void {
  const [all, { selection }, start] = [answer.value?.lines, place.value, startOf(place.value)];
  selecting.abort();
  [listing.value, cutCount.value] = [0, null];
  if (!all) return;
  const { signal } = (selecting = untilStopped());
  const { range, step } = hasGrown.value ? bars.value! : { ...all, step: stepOf(all.range[1] - all.range[0]) };
  if (selection && !fits(selection, range, step)) countCut(all.query, selection, signal).catch(report);
  if (!selection && (all.isWhole || all.start === start || typeof start === "object")) lines.value = all;
  else if (selection && all.isWhole) lines.value = all.within(selection);
  else {
    const part = new Lines(all.query, selection ?? all.range, start, note);
    listing.value = performance.now();
    part.open(signal).then(() => signal.aborted || batch(() => ([lines.value, listing.value] = [part, 0])), report);
  }
}

function countCut(query: string, range: Range, signal: AbortSignal): Promise<void> {
  const step = range[1] - range[0];
  return askCounts<api.LevelCounts>("levels", { query, ...bounds(range), step: step / 1000 }, signal, result => {
    note(result);
    if (result.done) cutCount.value = { ...toBars(result.data.levels, range, step), run: 0, progress: 1, bytes: 0 };
  });
}

/** Shows a line that `query` has found among the others of its stream. */
export async function around(line: Line, query = answer.value!.query): Promise<void> {
  target.value = await findTarget(await findAddress(line, query));
  await go({ ...placeAround(target.value), compare: false });
}

/** Shows the first or last lines of the range, which can be far from those that were read. */
export async function readFrom(start: "oldest" | "newest"): Promise<void> {
  const shown = lines.value;
  if (!shown) return;
  const next = new Lines(shown.query, shown.range, start, note);
  await next.open();
  if (lines.value === shown) lines.value = next;
}

/** Whether someone has opened a line or scrolled, so that the page must not replace the lines by itself. */
export const isReading = signal(false);
/** Whether nodes have returned whose lines are missing in the answer. */
export const hasReturned = signal(false);

/** Asks again how complete an answer would be, because a node has left or returned. */
export async function recheck(): Promise<void> {
  const { current, was } = { current: answer.value, was: complete.value };
  if (!current || busy.value || problem.value || live.value || hasGrown.value || hasReturned.value) return;
  const until = "since" in place.value.span ? Date.now() : current.range[1];
  const query = isLogQuery(current.query) ? selector(current.query) : undefined;
  try {
    const reply = await ask("labels", { query, ...bounds([current.range[0], until]) });
    if (answer.value !== current) return;
    // A list of labels reads no lines, so it cannot tell whether these causes have gone.
    const causes = said.value.flatMap(({ missing }) => missing ?? []);
    if (reply.complete && !was && causes.every(({ reason }) => reason === SAME_TIME || reason === "unreadable")) return;
    // The answer on the page lacks the lines of the node that has returned.
    if (!reply.complete || was) accept(reply, []);
    else if (isReading.value) hasReturned.value = true;
    else await run();
  } catch {
    // The next change of the members, or the next query, will tell.
  }
}

effect(() => {
  // A dashboard sets its own name.
  if (place.value.view === "dashboards") return;
  const names = { logs: textOf(place.value), alerts: "Alerts", experiments: "Experiments", costs: "Costs", mesh: "Mesh" };
  const name = names[place.value.view];
  document.title = name ? `${name} · Logmesh` : "Logmesh";
});
