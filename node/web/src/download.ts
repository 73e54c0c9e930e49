// Saves the selected lines as a file: all of them, not only those that were read so far.

import { count } from "./format";
import { sourcesOf } from "./fields";
import { type Labels, type Line, Lines } from "./lines";
import { lines, note } from "./search";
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
  say(all.hasNewer.value ? `Saved the first ${count(rows.length)} lines` : `Saved ${count(rows.length)} lines`);
}

/** Saves a file whose name begins with a time. */
export function saveFile(name: string, time: number, content: Blob): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = `${new Date(time).toISOString().slice(0, 16).replace(":", "")}-${name}`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60e3);
}

const timeOf = ({ time, ns }: Line): string => `${new Date(time).toISOString().slice(0, 20)}${ns.slice(-9)}Z`;

/** Renames `time` to `time_field` and `line` to `line_field`, because a file has its own `time` and `line`. */
const renamed = (fields: Labels): Labels =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name.replace(/^(time|line)$/, "$1_field"), value]));

const WRITERS: Record<Format, [string, string, (rows: readonly Line[]) => string[]]> = {
  text: ["lines.log", "text/plain", rows => rows.map(line => `${timeOf(line)} ${line.text}\n`)],
  json: [
    "lines.jsonl",
    "application/jsonl",
    rows =>
      rows.map(line => {
        const fields = renamed({ ...line.saved, ...line.metadata, ...line.parsed, ...line.labels });
        return `${JSON.stringify({ time: timeOf(line), line: line.text, ...fields })}\n`;
      }),
  ],
  csv: ["lines.csv", "text/csv", toCsv],
};

function toCsv(rows: readonly Line[]): string[] {
  const records = rows.map(line => {
    const { labels, metadata, parsed } = sourcesOf(line);
    return renamed({ ...parsed, ...metadata, ...labels });
  });
  const names = [...new Set(records.flatMap(record => Object.keys(record)))].slice(0, COLUMNS_MAX);
  return [
    csvRow(["time", ...names, "line"]),
    ...rows.map((line, at) => csvRow([timeOf(line), ...names.map(name => records[at][name]), line.text])),
  ];
}

export function csvRow(cells: (string | number | null | undefined)[]): string {
  const cell = (value: (typeof cells)[number]) => {
    if (typeof value !== "string") return value ?? "";
    const safe = FORMULA.test(value) ? `'${value}` : value;
    // Some spreadsheets also split at semicolons and white space, unless the text is quoted.
    return /[",;\s]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
  };
  return `${cells.map(cell).join(",")}\n`;
}

/** The texts that get an apostrophe, so that no spreadsheet runs them. The same as in `node/storage/export/src/text.rs`. */
const FORMULA = /^(?:['\t\r\n]|[\p{White_Space}\p{Cc}\uFEFF]*[=+\-@\uFF1D\uFF0B\uFF0D\uFF20])/u;
const COLUMNS_MAX = 200;
