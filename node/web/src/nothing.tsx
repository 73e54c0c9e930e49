// Nothing was found: says which word or filter hides the lines, or which longer range has some.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { summarise } from "./fields";
import { moment, plural, visible } from "./format";
import { Lines } from "./lines";
import { filtersOf, labelName, selector } from "./logql";
import { ask, askOwn, bounds, type Sample } from "./node";
import type * as api from "./openapi";
import { plain } from "./readable";
import { answer, complete, go, place, type Place } from "./search";
import type { Range } from "./time";
import { sentence } from "./translation";
import { fieldTermsOf, plainWordsOf, type Term, translate, withoutHabits } from "./words";

interface Hint {
  lines: number;
  text: string;
  code: string;
  change: Partial<Place>;
}

type Why = api.Answers["GET words/why"];

/** Longer ranges, in days. */
const WIDER: [number, string][] = [
  [1, "in the last 24 hours"],
  [7, "in the last 7 days"],
  [30, "in the last 30 days"],
];
/** The same for whole streams that have no line in those. Counting them reads no lines. */
const WIDEST: [number, string][] = [
  [90, "in the last 90 days"],
  [365, "in the last 365 days"],
  [3650, "in the last 10 years"],
];

export function NothingFound(): VNode {
  const current = answer.value;
  const [message, setMessage] = useState("");
  /** The hints about syntax, fields, words, filters and the range. Each kind is shown as soon as it is known. */
  const [hints, setHints] = useState<Hint[][]>([]);
  const isEmpty = !current?.lines?.rows.value.length;
  useEffect(() => {
    setMessage("");
    setHints([[], [], [], [], [], []]);
    if (!current || !isEmpty) return;
    const controller = new AbortController();
    const { signal } = controller;
    const { query, range } = current;
    const kinds = [
      aboutHabits(range, signal),
      aboutFields(range, signal),
      aboutServices(range, signal),
      aboutWords(range, signal, setMessage),
      aboutFilters(range, signal),
      aboutRange(query, range, signal),
    ];
    const show = (at: number, found: Hint[]) => setHints(all => all.map((old, kind) => (kind === at ? found : old)));
    kinds.forEach((kind, at) => kind.then(found => signal.aborted || show(at, found)).catch(() => undefined));
    return () => controller.abort();
  }, [current, isEmpty]);
  if (!current) return <div />;
  const [from, to] = place.value.selection ?? current.range;
  const different = new Map(hints.flat().map(hint => [hint.text + hint.code, hint]));
  return (
    <div class="none-found">
      <b>No lines match</b>
      <p>
        between {moment(from)} and {moment(to)}. {message && `${sentence(message)} `}
        {!complete.value && "Some may be missing, see above."}
        {!isEmpty && "The rest of the range has some."}
      </p>
      {[...different.values()].map(({ lines, text, code, change }) => (
        <button key={text + code} type="button" onClick={() => go(change)}>
          <span>{plural(lines, "line")}</span>
          <span class="dim">
            {text} {code && <bdi class="mono">{visible(code)}</bdi>}
          </span>
        </button>
      ))}
    </div>
  );
}

async function aboutHabits(range: Range, signal: AbortSignal): Promise<Hint[]> {
  const { query, words } = place.value;
  for (const meant of withoutHabits(words)) {
    const change = { query, words: meant, trace: null };
    const lines = await countLines((await translate(change, range, signal)).query, range, signal);
    if (lines) return [{ lines, text: "written as", code: meant, change }];
  }
  return [];
}

/** Most terms for which other fields are tried, and most such fields for each. */
const TRIED = { terms: 3, fields: 2 };

/** Offers fields with a longer name, such as `res_statusCode` for `status`, or else the value as a word. */
async function aboutFields(range: Range, signal: AbortSignal): Promise<Hint[]> {
  const { query, words } = place.value;
  const about = async ({ text, replace }: Term): Promise<Hint[]> => {
    const [name, test] = text.split(/:(.*)/s);
    const word = /^=?([\p{L}\d"].*)$/u.exec(test)?.[1] ?? "";
    const ending = name.match(/[a-z\d]+/gi)?.at(-1) ?? name;
    const similar = await translate({ query, words: replace(`*${ending}* ${word}`), trace: null }, range, signal);
    const sample = new Lines(similar.query, range, "newest", () => undefined);
    await sample.open(signal);
    const names = summarise(sample.rows.value).map(field => labelName(field.name));
    const others = names.filter(other => other !== labelName(name) && plain(other).includes(plain(labelName(name))));
    const hint = (code: string) => withInstead(code, replace(code), range, signal);
    const found = await withLines(others.slice(0, TRIED.fields).map(other => hint(`${other}:${test}`)));
    return found.length || !word || !names.length || names.includes(labelName(name)) ? found : withLines([hint(word)]);
  };
  return (await Promise.all(fieldTermsOf(words).slice(0, TRIED.terms).map(about))).flat();
}

/** Offers the service for a word that is its name, because words are not looked for in labels. */
async function aboutServices(range: Range, signal: AbortSignal): Promise<Hint[]> {
  const { words } = place.value;
  if (!words) return [];
  const { data } = await ask<string[]>("label/service_name/values", bounds(range), signal);
  const services = new Set(data.map(name => name.toLowerCase()));
  const named = plainWordsOf(words).filter(({ text }) => services.has(text.toLowerCase()));
  const hints = named.slice(0, TRIED.terms).map(({ text, replace }) => {
    const term = `service_name:${text}`;
    return withInstead(term, replace(term), range, signal);
  });
  return withLines(hints);
}

/** Returns the hint for these words, in which `code` has replaced a term. */
async function withInstead(code: string, words: string, range: Range, signal: AbortSignal): Promise<Hint> {
  const change = { query: place.value.query, words, trace: null };
  const lines = await countLines((await translate(change, range, signal)).query, range, signal);
  return { lines, text: "with", code, change };
}

async function aboutWords(range: Range, signal: AbortSignal, say: (message: string) => void): Promise<Hint[]> {
  const { query, words, trace } = place.value;
  if (!words) return [];
  const { data } = await askOwn<Why>("words/why", { words, query, ...bounds(range) }, signal);
  say(data.message);
  return data.hints.map(({ term, kind, replacement, words, lines }) => ({
    lines,
    text: kind === "without" ? "without" : "with",
    code: replacement ?? term,
    change: { query, words, trace: trace && words.includes(trace) ? trace : null },
  }));
}

function aboutFilters(range: Range, signal: AbortSignal): Promise<Hint[]> {
  const { query, words, trace } = place.value;
  return withLines(
    filtersOf(query).map(async ({ text, without }) => {
      const change = { query: without, words, trace };
      const wider = words ? (await translate(change, range, signal)).query : without;
      return { lines: await countLines(wider, range, signal), text: "without", code: text, change };
    }),
  );
}

async function aboutRange(query: string, range: Range, signal: AbortSignal, wider = WIDER): Promise<Hint[]> {
  const [now, [from, to]] = [Date.now(), range];
  const hints = await withLines(
    wider.filter(([days]) => days * 86400e3 > to - from).map(async ([days, text]) => {
      const since = days * 86400e3;
      return {
        lines: await countLines(query, [now - since, now], signal),
        text,
        code: "",
        change: { span: { since } },
      };
    }),
  );
  if (!hints.length && wider === WIDER && selector(query) === query) return aboutRange(query, range, signal, WIDEST);
  // A longer range is offered only if it has more than the shorter one.
  return hints.filter(({ lines }, at) => lines > (hints[at - 1]?.lines ?? 0));
}

const withLines = async (hints: Promise<Hint>[]): Promise<Hint[]> =>
  (await Promise.allSettled(hints)).flatMap(one => (one.status === "fulfilled" && one.value.lines ? [one.value] : []));

async function countLines(query: string, [from, to]: Range, signal: AbortSignal): Promise<number> {
  const text = `sum(count_over_time(${query} | drop __error__, __error_details__ [${Math.ceil((to - from) / 1000)}s]))`;
  const reply = await ask<{ result: Sample[] }>("query", { query: text, time: to / 1000 }, signal);
  return +(reply.data.result[0]?.value[1] ?? 0);
}
