// Saves the selected lines as a file: all of them, not only those that were read so far. Also saves the table of a question.

import { count, plural } from "./format";
import { findFields, isAmount } from "./fields";
import { type Line, Lines } from "./lines";
import { complete, lines, note } from "./search";
import type { Answered, Cell } from "./table";
import { say } from "./toast";

export type Format = "text" | "json" | "csv";

/** Most lines in a file. Use `logmesh query` for more. */
const LINES_MAX = 200_000;
/** Lines in a request. */
const PAGE = 2000;

export async function download(format: Format): Promise<void> {
  const shown = lines.value;
  if (!shown) return;
  const all = new Lines(shown.query, shown.range, "oldest", note);
  if (shown.isWhole) all.rows.value = shown.rows.value;
  else {
    say("Reading all lines …");
    await all.open();
  }
  const rows = [...all.rows.value];
  while (all.hasNewer.value && rows.length < LINES_MAX) rows.push(...(await all.more(1, PAGE)));
  const [name, kind, text] = WRITERS[format];
  saveFile(name, shown.range[0], new Blob(text(rows), { type: kind }));
  say(`Saved ${all.hasNewer.value ? "the first " : ""}${count(rows.length)} lines${complete.value ? "" : ". Some may be missing."}`);
}

/** Saves the values as the nodes have given them: durations in seconds, sizes in bytes, and shares from 0 to 1. */
export function saveTable({ table: { columns, rows, is_cut }, range, narrowed }: Answered, format: "csv" | "json"): void {
  const names = columns.map(({ name }) => name);
  const asJson = (row: Cell[]) => `{${row.map((cell, at) => `${JSON.stringify(names[at])}:${JSON.stringify(cell)}`).join()}}\n`;
  const [name, type] = WRITERS[format];
  const parts = format === "csv" ? [names, ...rows].map(csvRow) : rows.map(asJson);
  saveFile(name.replace("lines", "table"), range[0], new Blob(parts, { type }));
  say(`Saved ${is_cut || narrowed ? "only " : ""}${plural(rows.length, "row")}`);
}

/** Saves a file whose name begins with a time. */
function saveFile(name: string, time: number, content: Blob): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = `${new Date(time).toISOString().slice(0, 16).replace(":", "")}-${name}`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60e3);
}

const timeOf = ({ time, ns }: Line): string => `${new Date(time).toISOString().slice(0, 20)}${ns.slice(-9)}Z`;

/** Returns all fields of a line. One whose name a label has gets `_extracted`, and `time` and `line` get `_field`. */
function recordOf(line: Line): Map<string, string> {
  const { sources, lists } = findFields(line);
  const record = new Map<string, string>();
  for (const [key, value] of [sources.labels, sources.metadata, sources.parsed, lists].flatMap(Object.entries<string>)) {
    const name = key.replace(/^(time|line)$/, "$1_field");
    record.set(record.has(name) ? `${name}_extracted` : name, value);
  }
  return record;
}

function toJson(line: Line): string {
  const { labels, metadata } = line;
  // A number that would lose digits stays text, and so do labels and metadata.
  const isNumber = (name: string, value: string) =>
    JSON.stringify(+value) === value &&
    ![labels, metadata].some(fields => Object.hasOwn(fields, name)) &&
    isAmount(line, name.replace(/_(field|extracted)$/, ""));
  const fields = [...recordOf(line)].map(([name, value]) => [name, isNumber(name, value) ? +value : value] as const);
  return `${JSON.stringify({ time: timeOf(line), line: line.text, ...Object.fromEntries(fields) })}\n`;
}

const WRITERS: Record<Format, [string, string, (rows: readonly Line[]) => string[]]> = {
  text: ["lines.log", "text/plain", rows => rows.map(line => `${timeOf(line)} ${line.text}\n`)],
  json: ["lines.jsonl", "application/jsonl", rows => rows.map(toJson)],
  csv: ["lines.csv", "text/csv", toCsv],
};

function toCsv(rows: readonly Line[]): string[] {
  const records = rows.map(recordOf);
  const names = [...new Set(records.flatMap(record => [...record.keys()]))].slice(0, COLUMNS_MAX);
  return [
    csvRow(["time", ...names, "line"]),
    ...rows.map((line, at) => csvRow([timeOf(line), ...names.map(name => records[at].get(name)), line.text])),
  ];
}

function csvRow(cells: (string | number | null | undefined)[]): string {
  const cell = (value: (typeof cells)[number]) => {
    if (typeof value !== "string") return value ?? "";
    const safe = FORMULA.test(value) && !/^-\d+(\.\d+)?(e[+-]?\d+)?$/i.test(value) ? `'${value}` : value;
    // Some spreadsheets also split at semicolons and white space, unless the text is quoted.
    return /[",;\s]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
  };
  return `${cells.map(cell).join(",")}\n`;
}

/** The texts that get an apostrophe, so that no spreadsheet runs them. Apart from numbers, the same as in `node/storage/export/src/text.rs`. */
const FORMULA = /^(?:['\t\r\n]|[\p{White_Space}\p{Cc}\uFEFF]*[=+\-@\uFF1D\uFF0B\uFF0D\uFF20])/u;
const COLUMNS_MAX = 200;
