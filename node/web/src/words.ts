// Searches in words. The node translates them to LogQL; the page only adds what was clicked.

import { ALL, type Filter, isLogQuery, selector } from "./logql";
import { askOwn, bounds, type Completeness, completenessOf, type Params } from "./node";
import type * as api from "./openapi";
import type { Range } from "./time";

/** The text of a search. */
export interface Search {
  /** LogQL. */
  query: string;
  /** Words that are looked for within `query`; empty if there are none. */
  words: string;
  /** The rest of a question: its terms with `in(…)`, and its stages. They are in `words` until the node has found where they begin. */
  stages?: string;
  /** The id of the trace or request that the words look for. */
  trace: string | null;
}

export type Translation = Pick<api.Answers["GET words"], "query" | "is_logql" | "notes" | "is_question" | "search" | "filled"> & {
  /** The records that were missing while the node chose the readings. All answers of the query lack them, too. */
  gaps?: Completeness;
};

async function askWords(params: Params, signal?: AbortSignal): Promise<Translation> {
  const reply = await askOwn<Translation>("words", params, signal);
  return { ...reply.data, gaps: reply.complete ? undefined : completenessOf(reply) };
}

export const translate = ({ query, words }: Search, range: Range, signal: AbortSignal): Promise<Translation> =>
  askWords({ words, query, questions: String(!METRIC.test(words)), ...bounds(range) }, signal);

/** Returns the search and the rest of a translated text. A star stands for no words. */
export function splitBy({ is_question, search, filled }: Translation, typed: string): [words: string, stages: string] {
  const text = (filled ?? typed).trim();
  const words = is_question ? search : text;
  // The terms with `in(…)` belong to the rest, also if they come first.
  const isFirst = text.startsWith(words) && (!words || /^(\s|\||$)/.test(text.slice(words.length)));
  return [words === "*" ? "" : words, text.slice(isFirst ? words.length : 0).trim()];
}

/** Returns the text of a question. */
export const questionOf = ({ words, stages = "" }: Pick<Search, "words" | "stages">): string =>
  `${words || (/^(\||$)/.test(stages) ? "*" : "")} ${stages}`.trim();

/** Like `translate`, for a query that is kept. It also finds the lines of streams that the range lacks. */
export function translateLasting(
  { query, words }: Search,
  range: Range,
  signal?: AbortSignal,
  /** Further parameters of the route. */
  more?: Params,
): Promise<Translation> {
  return askWords({ words, query, lasting: "true", questions: "true", ...more, ...bounds(range) }, signal);
}

/** Returns the likely translation of plain words, so that their search need not wait for the node's. */
export function guessQuery({ query, words }: Search): string | null {
  const all = words.split(/\s+/);
  const isPlain = (word: string) => /^[\p{L}\d]([\p{L}\d_./-]*[\p{L}\d])?\*?$/u.test(word) && !/^(or|and|not)$/i.test(word);
  return all.length <= GUESSED_MAX && all.every(isPlain) ? [query, ...all.map(word => `|* "${word}"`)].join(" ") : null;
}

/** Most words whose translation is guessed. */
const GUESSED_MAX = 8;

export const phrase = (text: string): string => `"${text.replace(/["\\]/g, "\\$&")}"`;

/** Returns the text that stands for a search in the query field. */
export function textOf({ query, words, stages, tab }: Search & { tab?: string }): string {
  const search = words || (query === ALL ? "" : query);
  return stages && tab === "chart" ? questionOf({ words: search, stages }) : search;
}

const METRIC = /^[\w\s]*\([\w\s(),.]*\{\s*\w+\s*[=!]/;

/** Returns whether a text may be a question. Only the node can tell. */
export const mayAsk = (text: string): boolean => !METRIC.test(text) && /(^|\s)\|\s|:in\(/.test(masked(text, PHRASE));

/** Converts words in which a bar and `in(` are text, as in stored searches, so that they keep their meaning in a question. */
export const asText = (words: string): string =>
  /^\s*\{\s*\w/.test(words) || METRIC.test(words)
    ? words
    : words.replace(/"(?:[^"\\]|\\.)*"|(?<=^|\s)\|(?=\s|$)|(?<=:)in\([^\s"]*/g, part => (part[0] === '"' ? part : phrase(part)));

/** Writes the key of a field as a search names it. */
export const keyIn = (name: string): string => (/^[\p{L}\d_@][\p{L}\d_.@-]*$/u.test(name) ? name : phrase(name));

/** Returns the search for the lines of a trace or a request, in all streams. */
export const traceSearch = (id: string): Search => ({
  query: ALL,
  words: id.includes(":") ? phrase(id) : id,
  trace: id,
});

/** The ids of W3C Trace Context, Zipkin and AWS X-Ray, UUIDs and ULIDs. */
const ID =
  /^(?:[\da-f]{16}|[\da-f]{32}|1-[\da-f]{8}-[\da-f]{24}|[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|0[\dA-Z]{25})$/i;

/** Returns the id of the trace in the value of a header `traceparent`, and other texts unchanged. */
export const withoutParent = (text: string): string =>
  /^00-([\da-f]{32})-[\da-f]{16}-[\da-f]{2}$/.exec(text)?.[1] ?? text;

/** Reads the query field. Words stay within the streams that are selected now, but an id is looked for everywhere. */
export function readSearch(typed: string, current: Search): Search {
  const text = typed.trim();
  if (text === textOf(current)) return { query: current.query || ALL, words: current.words, stages: current.stages, trace: current.trace };
  const id = withoutParent(text.replace(/^"(.*)"$/, "$1"));
  if (ID.test(id)) return traceSearch(id);
  if (/^(\*\s+\|\s|\{\s*\w[^}]*\}\s*[|!])/.test(text) && mayAsk(text)) return { query: ALL, words: text, trace: null };
  // Only the node can tell other texts from metric queries.
  if (text && !/^\{\s*[\w}]/.test(text))
    return { query: current.words ? current.query : selector(current.query), words: text, trace: null };
  const query = text.replace(/^(\{\s*\})?(?=\s*([|!]|$))/, ALL);
  const streams = selector(query);
  const rest = query.startsWith(streams) && isLogQuery(query) ? query.slice(streams.length) : "";
  if (/^\s+[-*"\p{L}\d]/u.test(rest)) return { query: streams, words: rest.trim(), trace: null };
  return { query, words: "", trace: null };
}

/** Returns whether a click adds words to this search. An open quote or `OR` at the end would swallow them. */
export const takesWords = ({ query, words }: Search): boolean =>
  words ? !/"|(^|\s)(OR|NOT|-)$/.test(masked(words)) : query === ALL;

/** Longer values would leave no room for other words. */
const VALUE_MAX = 500;

/** Returns whether words can express a filter. Names that begin with `__` can be labels that only LogQL sets. */
export const isTerm = ({ name, value }: Filter): boolean => value.length <= VALUE_MAX && !/^__\w/.test(name);

/** Replaces each phrase and subquery with as many `_`. */
const masked = (words: string, parts = /"(?:[^"\\]|\\.)*"|:in\(.*\)/g): string => words.replace(parts, ({ length }) => "_".repeat(length));

const LOWER_OR = /(?<=\S\s+)or(?=\s+\S)/g;
const HOST = /(?<=^|[\s(-])host:/g;
const PHRASE = /"(?:[^"\\]|\\.)*"/g;

/** Returns what may be meant by syntax of Kibana or Datadog, the most likely first. Phrases stay as they are. */
export function withoutHabits(words: string): string[] {
  const phrases = words.match(PHRASE) ?? [];
  const bare = words.replace(PHRASE, '""');
  const rewritten = bare.replace(LOWER_OR, "OR");
  const readings = [...new Set([bare, rewritten, rewritten.replace(HOST, "hostname:")])].slice(1);
  return readings.map(text => text.split('""').reduce((all, part, at) => all + (phrases[at - 1] ?? '""') + part));
}

/** A part of a search in words. */
export interface Term {
  text: string;
  /** Returns the words with another text in place of this term. */
  replace: (text: string) => string;
}

/** Returns the terms such as `status:502` and `took:>1s`. */
export const fieldTermsOf = (words: string): Term[] => termsOf(words, /(?<=^|\s)@?[a-z_][\w.-]*:[^\s()]+/gi);

/** Returns the words that are neither excluded nor in a phrase. */
export const plainWordsOf = (words: string): Term[] => termsOf(words, /(?<=^|\s)[a-z\d][\w.-]*(?=$|\s)/gi);

const termsOf = (words: string, pattern: RegExp): Term[] =>
  [...masked(words).matchAll(pattern)].map(({ 0: { length }, index }) => ({
    text: words.slice(index, index + length),
    replace: text => words.slice(0, index) + text + words.slice(index + length),
  }));

/** Returns the term for a click on a value. */
export function termOf({ name, op, value }: Pick<Filter, "name" | "op" | "value">): string {
  const test = op === ">=" ? `>=${value}` : value ? `=${phrase(value)}` : "*";
  // An empty value stands for a field that is absent.
  return `${(op === "!=") === !!value ? "-" : ""}${keyIn(name)}:${test}`;
}

/** Adds that term, unless the words have it. */
export function withTerm(words: string, filter: Filter): string {
  const term = termOf(filter);
  return words === term || words.endsWith(` ${term}`) ? words : `${words} ${term}`.trim();
}

const LEVELS = /(?<=^|(?<!\b(?:OR|NOT))\s)level:\w+(?: OR level:\w+)*(?=$|\s(?!OR\b))\s?/;

/** Returns the levels that the words are limited to. */
export const levelsIn = (words: string): string[] => LEVELS.exec(masked(words))?.[0].match(/(?<=:)\w+/g) ?? [];

/** Limits the words to these levels, or removes the limit if they have just them. */
export function withLevelTerms(words: string, levels: string[]): string {
  const old = LEVELS.exec(masked(words));
  const rest = old ? words.slice(0, old.index) + words.slice(old.index + old[0].length) : words;
  const term = levelsIn(words).join() === levels.join() ? "" : levels.map(level => `level:${level}`).join(" OR ");
  return `${rest.trim()} ${term}`.trim();
}
