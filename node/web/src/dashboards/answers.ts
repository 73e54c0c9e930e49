// Asks the nodes for the answer of a panel.

import { length, plural } from "../format";
import { WEIGHT } from "../gaps";
import { askNewest, type Labels, type Line, toLines } from "../lines";
import { isLabelled, isLogQuery, labelName, withStage } from "../logql";
import type { Curve, Point } from "../metric";
import { bounds, type Completeness } from "../node";
import { askPatterns, type Ranked, rankPatterns } from "../patterns";
import { ALWAYS_THERE, COUNT, type Outline, outlineOf, readOutline, stagesOf } from "../question";
import type { Column } from "../ranking";
import { CHARTS_MAX } from "../result";
import { knowSaved, saved, withHidden } from "../saved";
import { type Place, placeOf } from "../search";
import { type Answered, answerOf, binsOf, measuresIn, seriesIn } from "../table";
import { type Range, writeWindow } from "../time";
import { asText, questionOf, splitBy, translateLasting } from "../words";
import type { Content, Kind } from "./api";
import type { Frame } from "./frame";
import { askQuality, type Quality } from "./quality";
import { isMentioned, queryWith } from "./variables";

/** The values of metric queries. */
export interface Values {
  names: string[];
  columns: Column[];
  /** In a chart, they are the legend. */
  rows: Curve[];
  chart?: { curves: Curve[]; points: Point[]; isAdditive: boolean };
  isLowestFirst: boolean;
  /** Returns the search for the lines of a group. None if the query has no lines. */
  linesOf: ((labels: Labels, window?: Range) => Place) | null;
}

export interface Answer {
  range: Range;
  /** LogQL with all selectors and fields of the panel. It stays the same from one refresh to the next. */
  query: string;
  /** Says how the answer was limited or divided, such as "top 10". */
  note: string;
  values?: Values;
  answered?: Answered;
  /** The search that shows the same, with the values of the variables in its words. */
  search?: Place;
  /** The newest first, each with the query that has found it. */
  lines?: { line: Line; query: string }[];
  patterns?: Ranked[];
  quality?: Quality;
}

export interface Asking {
  content: Content;
  frame: Frame;
  signal: AbortSignal;
  /** Whether each line counts for its sample rate. */
  isEstimate?: boolean;
  /** Receives the completeness of each reply. */
  note: (reply: Completeness) => void;
}

/** Most lines in a panel. */
const LINES_MAX = 100;

export const isMetric = ({ query }: Content): boolean => !isLogQuery(query ?? "");

/** Returns the search that shows the lines of a query in exactly this range. */
export const searchFor = (query: string, [from, to]: Range): Place => ({
  ...placeOf(new URLSearchParams()),
  query,
  span: { from, to },
});

export const hasValues = (kind: Kind): boolean => ["chart", "top", "table", "number"].includes(kind);

/** Returns the choices that show the measure of an outline in a panel of this kind. */
export function outlineFor(outline: Outline, kind: Kind): Outline {
  const show = kind === "chart" ? "time" : kind === "table" ? "table" : "top";
  return { ...outline, show, bin: outline.bin || "$__interval" };
}

/** Returns the question of a panel, with its variables. It is only a search unless the panel has values. */
export function questionIn(content: Content): string {
  const { question, words = "", kind } = content;
  if (question !== undefined || !hasValues(kind)) return question ?? asText(words);
  const outline = readOutline(name => String(content[name as "by"] ?? ""), "");
  return questionOf({ words: asText(words), stages: stagesOf(outlineFor(outline, kind)) });
}

/** Returns the search and the outline of a simple question. */
export function partsOf(question: string): [search: string, outline: Outline] | null {
  const at = question.indexOf("| stats ");
  const outline = at < 0 ? null : outlineOf(question.slice(at));
  return outline && [question.slice(0, at).trim().replace(/^\*$/, ""), outline];
}

/** Returns the search that shows the same as a panel. Its words still have their variables. */
export function searchOf(content: Content, { span, range, step, choices }: Frame): Place {
  const { kind, columns = [], top = COUNT.top } = content;
  const whole = "since" in span ? span.since : range[1] - range[0];
  const words = isMetric(content) ? "" : questionIn(content);
  const free = choices.filter(choice => !isMentioned(choice, words));
  const query = queryWith(content.query, choices, { interval: kind === "chart" ? step : whole, range: whole }, free);
  const tab = kind === "patterns" ? kind : hasValues(kind) && words ? "chart" : "lines";
  return { ...searchFor(query, range), span, words, columns, tab, top, show: !isMetric(content) ? null : kind === "chart" ? "time" : "top" };
}

/** Answers a panel that has a log query. */
export async function askSearch(asking: Asking): Promise<Answer> {
  const { content, frame, signal, note } = asking;
  const { query, search } = await translate(content, asking);
  const answer = { range: frame.range, query, search, note: "" };
  if (search.stages || hasValues(content.kind)) return { ...answer, ...(await askValues(search, asking)) };
  if (content.kind === "quality")
    return { ...answer, quality: await askQuality(query, asking), note: "with all outcomes so far" };
  if (content.kind === "patterns") {
    const reply = await askPatterns(query, frame.range, signal);
    note(reply);
    return { ...answer, patterns: rankPatterns(reply.data, frame.range), note: "new ones first" };
  }
  const queries = [query];
  for (const more of content.more ?? []) queries.push((await translate({ ...content, ...more }, asking)).query);
  return { ...answer, ...(await askLines(queries, asking)) };
}

/** A refresh uses the translations of earlier ones, because a translation can take a search of its own. */
const translations = new Map<string, { query: string; words: string; stages: string; made: number }>();
const TRANSLATIONS = { most: 300, milliseconds: 10 * 60e3 };

/** Lets the node fill in the variables, and write the LogQL of the search. It does not depend on the lines that happen to be there. */
async function translate(content: Content, { frame, signal, note }: Asking): Promise<{ query: string; search: Place }> {
  const search = searchOf(content, frame);
  if (!search.words) return { query: search.query, search };
  const { by = [], of = "" } = (hasValues(content.kind) && partsOf(search.words)?.[1]) || {};
  const fields = [...by, of].filter(name => !ALWAYS_THERE.includes(name) && isLabelled(name)).map(labelName);
  const whole = "since" in frame.span ? frame.span.since : frame.range[1] - frame.range[0];
  const lengths = { __interval: frame.step, __range: whole };
  const params = {
    fields: fields.join(),
    ...Object.fromEntries(Object.entries(lengths).map(([name, length]) => [`var-${name}`, writeWindow(length)])),
    ...Object.fromEntries(frame.choices.map(({ name, chosen }) => [`var-${name}`, chosen.length ? chosen : ""])),
  };
  const key = JSON.stringify([search.query, search.words, params, frame.span, saved.peek().map(({ id }) => id)]);
  let known = translations.get(key);
  if (!known || Date.now() - known.made > TRANSLATIONS.milliseconds) {
    const read = await translateLasting(search, frame.range, signal, params);
    const [words, stages] = splitBy(read, search.words);
    // With these tests, the panel can tell that no line has a field.
    const query = fields.map(name => `| ${name}!=""`).reduce(withStage, read.query);
    if (translations.size >= TRANSLATIONS.most) translations.clear();
    known = { query, words, stages, made: Date.now() };
    if (read.gaps) note(read.gaps);
    else translations.set(key, known);
  }
  return { query: known.query, search: { ...search, words: known.words, stages: known.stages } };
}

async function askLines(queries: string[], { content, frame, signal, note }: Asking): Promise<Partial<Answer>> {
  // A column can show a saved field.
  if (content.columns) await knowSaved();
  const all = [];
  let limit = LINES_MAX;
  for (const query of queries) {
    const params = { query: content.columns ? withHidden(query) : query, ...bounds(frame.range) };
    const reply = await askNewest(params, limit, signal);
    limit = reply.limit;
    note(reply);
    all.push(...toLines(reply.data.result, true).map(line => ({ line, query })));
  }
  const lines = all
    .sort((a, b) => Number(BigInt(a.line.ns) - BigInt(b.line.ns)))
    .reverse()
    .slice(0, limit);
  return { lines, note: lines.length < limit ? plural(lines.length, "line") : `newest ${limit}` };
}

async function askValues({ query, words, stages, top }: Place, asking: Asking): Promise<Partial<Answer>> {
  const { content, frame, signal, note, isEstimate } = asking;
  const asked = { query, words, stages, top, range: frame.range, params: { lasting: "true" } };
  const weighed = { query: withStage(query, WEIGHT), stages: stages.replace("count()", "sum(logmesh_weight) as count") };
  const answered = await answerOf(isEstimate ? { ...asked, ...weighed } : asked, signal, note);
  const { table } = answered;
  const outline = (answered.outline ??= outlineOf(stages));
  const bins = content.kind === "chart" ? binsOf(answered) : null;
  const isHead = !!outline && outline.show !== "time" && outline.top !== 0;
  const notes = [
    bins && `per ${length(bins.step)}`,
    bins && seriesIn(answered, measuresIn(table)[0], bins.indexes).cut,
    table.is_cut && (isHead ? `${outline.top < 0 ? "lowest" : "top"} ${table.rows.length}` : `cut after ${plural(table.rows.length, "row")}`),
    bins && measuresIn(table).length > CHARTS_MAX && `first ${CHARTS_MAX} measures`,
    table.unread.length > 0 && `${plural(Math.max(...table.unread.map(({ lines }) => lines)), "line")} left out`,
  ];
  return { answered, note: notes.filter(Boolean).join(", ") };
}
