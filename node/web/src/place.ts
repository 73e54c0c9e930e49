// A place on the page, and its address.

import { type Board, readBoard, writeBoard } from "./dashboards/address";
import { type Design, readDesign, writeDesign } from "./experiments/design";
import { ALL, isLogQuery } from "./logql";
import { tenant } from "./node";
import { binOf, COUNT, readOutline, type Show, showOf, stagesOf, topOf } from "./question";
import { caller } from "./session";
import { iso, parseSpanIn, parseTime, type Range, type Span, writeSpan } from "./time";
import { asText, mayAsk, questionOf, type Search, traceSearch } from "./words";

const COMPARE_OPTIONS = ["fields", "ignore", "threshold", "unit"] as const;
/** In an address, `unit` belongs to the chart. */
const inAddress = (option: string): string => (option === "unit" ? "per" : option);
export type CompareOptions = Partial<Record<(typeof COMPARE_OPTIONS)[number], string>>;

/** Returns the options of a comparison for which `read` has a value. */
export const readCompareOptions = (read: (name: string) => string | null | undefined): CompareOptions =>
  Object.fromEntries(COMPARE_OPTIONS.map(name => [name, read(name)]).filter(([, value]) => value));

/** What an address says. */
export interface Place extends Search {
  view: "logs" | "dashboards" | "alerts" | "experiments" | "costs" | "mesh";
  /** It has its own range, because an experiment lasts much longer than most searches. */
  experiment?: Design;
  /** The range and the selector of the view of costs, as `since` and `query`. */
  costs?: Record<string, string>;
  /** The open dashboard; none for the list of all. */
  board?: Board;
  tab: "lines" | "patterns" | "chart";
  /** Only the tab `chart` shows and uses them. */
  stages: string;
  /** The number of series in the chart of a question. Negative for those with the lowest values. */
  top: number;
  /** How a metric query is shown; none if the page chooses. */
  show: Show | null;
  /** Whether "What is different here?" is open. */
  compare?: boolean;
  /** The name of the saved baseline that it compares with. */
  saved?: string;
  /** Further parameters of the comparison, which the rule of an alert has set, and its unit. */
  options?: CompareOptions;
  /** Empty while the stream of `line` is not known. */
  query: string;
  span: Span;
  selection: Range | null;
  /** The address of the line around which to read. */
  line: string | null;
  /** The fields that have a column in the list. */
  columns: readonly string[];
  isNewestFirst: boolean;
  /** Whether the page follows new lines. It needs a place that `mayFollow`. */
  live: boolean;
}

export const mayFollow = ({ span, selection, line, query }: Place): boolean => "since" in span && !selection && !line && isLogQuery(query);

/** Most columns of fields. Further ones in an address are ignored. */
export const COLUMNS_MAX = 12;

const DEFAULT_SPAN: Span = { since: 3600e3 };

export function readAddress(): Place {
  const params = new URLSearchParams(location.search);
  tenant.value = params.get("tenant") || (caller.value?.tenants?.[0] ?? "");
  const views = ["dashboards", "alerts", "experiments", "costs", "mesh"] as const;
  const view = views.find(view => location.pathname.endsWith(`/${view}`)) ?? "logs";
  if (view === "experiments") return { ...placeOf(new URLSearchParams()), view, experiment: readDesign(params) };
  if (view === "costs") return { ...placeOf(new URLSearchParams()), view, costs: Object.fromEntries(params) };
  if (view === "dashboards") return { ...placeOf(new URLSearchParams()), view, board: readBoard(params) };
  return { ...placeOf(params), view };
}

/** Reads the parameters of a search. */
export function placeOf(params: URLSearchParams): Place {
  const selection = (params.get("selection") ?? "").split("/").map(parseTime);
  const line = /^\d+-[0-9a-f]{8}$/.exec(params.get("line") ?? "")?.[0] ?? null;
  const trace = params.get("trace") || null;
  const text = (name: string) => params.get(name)?.trim() ?? "";
  const [question, span] = [text("question"), parseSpanIn(params) ?? DEFAULT_SPAN];
  const words = question || asText(text("words")) || (trace ? traceSearch(trace).words : "");
  const tab = (["patterns", "chart"] as const).find(tab => tab === params.get("view")) ?? "lines";
  const read: Place = {
    view: "logs",
    tab,
    stages: tab === "chart" && !question ? stagesOf(readOutline(text, binOf(span))) : "",
    top: topOf(text("top")),
    show: isLogQuery(text("query")) ? null : showOf(text("show")),
    compare: params.get("compare") === "true",
    saved: params.get("saved") ?? "",
    options: readCompareOptions(name => params.get(inAddress(name))),
    query: params.get("query") || (line && !words ? "" : ALL),
    words,
    trace,
    span,
    selection: selection.length === 2 && selection[0] && selection[1] ? [selection[0], selection[1]] : null,
    line,
    columns: [...new Set(params.get("columns")?.match(/[^,\s][^,]*/g))].slice(0, COLUMNS_MAX),
    isNewestFirst: params.get("order") === "newest",
    live: false,
  };
  return { ...read, live: params.get("live") === "true" && mayFollow(read) };
}

/** Returns the address of a place, relative to the page. It uses the names of the API. */
export function addressFor(of: Place): string {
  const { view, tab, compare, query, words, trace, span, selection, line, columns } = of;
  const params = new URLSearchParams();
  if (view === "logs") {
    const stages = tab === "chart" && isLogQuery(query) ? of.stages : "";
    if (!(words || stages) || query !== ALL) params.set("query", query);
    // In `words`, a bar is text.
    if (stages || mayAsk(words)) params.set("question", questionOf({ words, stages }));
    else if (words && words !== (trace && traceSearch(trace).words)) params.set("words", words);
    if (trace) params.set("trace", trace);
    writeSpan(span, params);
    if (selection) params.set("selection", selection.map(iso).join("/"));
    if (line) params.set("line", line);
    if (tab !== "lines") params.set("view", tab);
    if (stages.includes("bin(") && of.top !== COUNT.top) params.set("top", String(of.top));
    if (of.show && !isLogQuery(query)) params.set("show", of.show);
    if (columns.length) params.set("columns", columns.join());
    if (of.isNewestFirst) params.set("order", "newest");
    if (of.live) params.set("live", "true");
    if (compare) params.set("compare", "true");
    if (compare && of.saved) params.set("saved", of.saved);
    if (compare) for (const [name, value] of Object.entries(of.options ?? {})) params.set(inAddress(name), value);
  }
  if (view === "experiments" && of.experiment) writeDesign(of.experiment, params);
  if (view === "costs") for (const name of ["since", "query"]) if (of.costs?.[name]) params.set(name, of.costs[name]);
  if (view === "dashboards" && of.board) writeBoard(of.board, params);
  if (tenant.value) params.set("tenant", tenant.value);
  const text = params.toString().replaceAll("%2F", "/").replaceAll("%3A", ":").replaceAll("%2C", ",");
  return `${view === "logs" ? "./" : view}${text ? `?${text}` : ""}`;
}
