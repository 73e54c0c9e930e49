// Asks the nodes for the answer of a panel.

import { columnOf, merging } from "../analysis";
import { length, plural } from "../format";
import { askNewest, type Labels, type Line, toLines } from "../lines";
import { type Filter, isLogQuery, withFilter, withStage } from "../logql";
import { type Asked, askOverTime, limitOf, measure, type Measured, measureOf } from "../measure";
import { type Curve, keyOf, numbersOf, type Point } from "../metric";
import { bounds, type Completeness } from "../node";
import { askPatterns, type Ranked, rankPatterns } from "../patterns";
import { COUNT, needsNumbers, type Question, readQuestion, writeQuestion } from "../question";
import type { Column } from "../ranking";
import { knowSaved, saved, withHidden } from "../saved";
import { type Place, placeOf } from "../search";
import type { Range } from "../time";
import { isTooLarge } from "../typed";
import { isTerm, takesWords, translateLasting, withTerm } from "../words";
import type { Content } from "./api";
import type { Frame } from "./frame";
import { askQuality, type Quality } from "./quality";
import { queryWith } from "./variables";

/** The values of a chart, a top list, a table or a number. */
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

/** Returns the search that shows the same as a panel. */
export function searchOf(content: Content, { span, range, step, choices }: Frame): Place {
  const { kind, words = "", columns = [] } = content;
  const whole = "since" in span ? span.since : range[1] - range[0];
  const query = queryWith(content.query, choices, { interval: kind === "chart" ? step : whole, range: whole });
  const tab = isMetric(content) || kind === "lines" || kind === "quality" ? "lines" : kind === "patterns" ? kind : "chart";
  return { ...searchFor(query, range), span, words, columns, tab, question: questionOf(content) };
}

/** Reads the question like one in an address, so that only names of fields become part of a query. */
function questionOf(content: Content): Question {
  if (content.kind === "quality") return COUNT;
  const params = new URLSearchParams();
  const show = content.kind === "chart" ? "time" : content.kind === "table" ? "table" : "top";
  const given = Object.fromEntries(Object.entries(content).filter(([, value]) => value !== undefined));
  writeQuestion({ ...COUNT, ...given, show }, params);
  return readQuestion(params);
}

/** Answers a panel that has a log query. */
export async function askSearch(asking: Asking): Promise<Answer> {
  const { content, frame, signal, note } = asking;
  const search = searchOf(content, frame);
  const translated = await translate(search, asking);
  const answer = { range: frame.range, query: translated.query, note: "" };
  if (content.kind === "quality")
    return { ...answer, quality: await askQuality(translated.query, asking), note: "with all outcomes so far" };
  if (content.kind === "patterns") {
    const reply = await askPatterns(translated.query, frame.range, signal);
    note(reply);
    return { ...answer, patterns: rankPatterns(reply.data, frame.range), note: "new ones first" };
  }
  if (content.kind !== "lines") return { ...answer, ...(await askValues(search, translated, asking)) };
  const queries = [translated.query];
  for (const { query } of content.more ?? [])
    queries.push((await translate(searchOf({ ...content, query }, frame), asking)).query);
  return { ...answer, ...(await askLines(queries, asking)) };
}

interface Translated {
  query: string;
  made: number;
  /** Whether the groups were too many to ask for all of them. */
  isCrowded?: boolean;
}

/** A refresh uses the translations of earlier ones, because a translation can take a search of its own. */
const translations = new Map<string, Translated>();
const TRANSLATIONS = { most: 300, milliseconds: 10 * 60e3 };
/** Every line has these, without a parser. */
const ALWAYS_THERE = ["", "service_name", "detected_level"];

/** Returns the LogQL for the words and the fields of a search. It does not depend on the lines that happen to be there. */
async function translate(search: Place, { frame, signal }: Asking): Promise<Translated> {
  const { query, words, question, span } = search;
  const fields = [...question.by, question.of].filter(name => !ALWAYS_THERE.includes(name));
  const key = JSON.stringify([query, words, question.by, question.of, span, saved.peek().map(({ id }) => id)]);
  const known = translations.get(key);
  if (known && Date.now() - known.made < TRANSLATIONS.milliseconds) return known;
  const read = words || fields.length ? await translateLasting(search, frame.range, signal, fields) : search;
  if (translations.size >= TRANSLATIONS.most) translations.clear();
  const translated = { ...known, query: read.query, made: Date.now() };
  translations.set(key, translated);
  return translated;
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

async function askValues(search: Place, translated: Translated, asking: Asking): Promise<Partial<Answer>> {
  const { range, step } = asking.frame;
  const lines = search.question.merge.map(name => merging(name, name)).reduce(withStage, translated.query);
  const asked: Asked = { ...search.question, show: search.question.show!, lines, range, step, isBrief: true };
  asked.isEstimate = asking.isEstimate;
  const { by, top } = asked;
  const isAdditive = asked.measure === "count" || asked.measure === "sum";
  const measured = await askMeasured(asked, translated, isAdditive, asking);
  const { chart, measures } = measured;
  const isZero =
    asking.content.kind === "number" && !by.length && !measured.rows.length && !needsNumbers(asked.measure);
  const rows = isZero ? [{ labels: {}, values: [0] }] : measured.rows;
  const curves = new Map(chart?.curves.map(curve => [keyOf(curve.labels), curve]));
  const values: Values = {
    names: by,
    columns: measures.map(one => columnOf(asked, one)),
    rows,
    chart: chart
      ? {
          points: chart.points,
          isAdditive,
          curves: rows.map(row => curves.get(keyOf(row.labels)) ?? { ...row, values: [] }),
        }
      : undefined,
    isLowestFirst: top < 0,
    linesOf: (labels, window = range) => linesOfGroup(search, translated.query, labels, window),
  };
  const isCut = by.length > 0 && measured.groups !== rows.length;
  const notes = [chart && `per ${length(chart.step)}`, isCut && `${top < 0 ? "lowest" : "top"} ${rows.length}`];
  const query = measureOf({ ...asked, isEstimate: false }, asked.measure, step);
  return { values, query, note: notes.filter(Boolean).join(", ") };
}

type Part = Pick<Measured, "rows" | "measures" | "chart" | "groups">;

/** If the points of a chart can rank its groups, the nodes read the lines once instead of twice. */
async function askMeasured(asked: Asked, translated: Translated, isAdditive: boolean, asking: Asking): Promise<Part> {
  const { signal, note } = asking;
  if (asked.show === "time" && (isAdditive || !asked.by.length) && !translated.isCrowded) {
    try {
      const chart = await askOverTime(asked, signal);
      note(chart);
      const rows = chart.curves.map(curve => ({ ...curve, values: [numbersOf(curve).reduce((a, b) => a + b, 0)] }));
      rows.sort((a, b) => Math.sign(asked.top) * (b.values[0] - a.values[0]));
      return { rows: rows.slice(0, limitOf(asked)), measures: [asked.measure], chart, groups: rows.length };
    } catch (error) {
      if (!isTooLarge(error)) throw error;
      translated.isCrowded = true;
    }
  }
  let last!: Measured;
  await measure(asked, signal, { show: measured => (last = measured), note });
  return last;
}

/** Keeps the words of a search if they can express the group. */
function linesOfGroup(search: Place, logql: string, labels: Labels, window: Range): Place {
  const { query, words, columns, question } = search;
  const { by, merge } = question;
  // The lines keep their own paths, so a merged one gets another label.
  const labelOf = (name: string) => (merge.includes(name) ? `${name}_merged` : name);
  const tests = by.map((name): Filter => ({
    source: "metadata",
    parser: null,
    name: labelOf(name),
    op: "=",
    value: labels[name] ?? "",
  }));
  if (!merge.length && takesWords(search) && tests.every(isTerm))
    return { ...searchFor(query, window), columns, words: tests.reduce(withTerm, words) };
  const lines = merge.map(name => merging(labelOf(name), name)).reduce(withStage, logql);
  return { ...searchFor(tests.reduce(withFilter, lines), window), columns };
}
