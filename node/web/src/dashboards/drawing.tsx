// Draws the answer of a panel with the charts and lists of the search.

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { CHARACTER, serviceOf, widthOf } from "../columns";
import { visible } from "../format";
import { groupOf, type Labels, type Line } from "../lines";
import { LEVELS, timeOf } from "../list";
import { finder } from "../logql";
import { PatternList, withPattern } from "../patterns";
import { Chart, type Shared } from "../plot";
import { nameOf, Ranking, shown } from "../ranking";
import { valueOf } from "../readable";
import { CHARTS_MAX, openRow, OverTime, Rows } from "../result";
import { around, go } from "../search";
import { type Answered, binsOf, labelsOf, measuresIn, textIn } from "../table";
import { textOfLine } from "../text";
import type { Range } from "../time";
import { say } from "../toast";
import { write } from "../units";
import { type Answer, searchFor, type Values } from "./answers";
import type { Content } from "./api";
import { Scores } from "./scores";

interface DrawingProps {
  content: Content;
  title: string;
  answer: Answer;
  shared: Shared;
}

export function Drawing(props: DrawingProps): VNode {
  const { values, answered, lines, patterns, quality, query, range } = props.answer;
  if (quality) return <Scores {...props} quality={quality} range={range} measure={props.content.measure} />;
  if (values?.rows.length) return <Figures {...props} values={values} />;
  if (answered?.table.rows.length) return <Tabular {...props} answered={answered} />;
  if (lines?.length) return <Excerpt {...props} lines={lines} />;
  if (!patterns?.length) return <p class="nothing">{values || answered ? "No values" : "No lines"} in this range</p>;
  const filter = (op: "|>" | "!>", pattern: string) =>
    go({ ...searchFor(withPattern(query, op, pattern, patterns), range), tab: op === "|>" ? "lines" : "patterns" });
  return (
    <div class="patterns scrolls" role="group" aria-label={props.title} tabIndex={0}>
      <PatternList patterns={patterns} range={range} filter={filter} />
    </div>
  );
}

function Figures({ content: { kind }, title, answer, values, shared }: DrawingProps & { values: Values }): VNode {
  const { chart, linesOf, names, columns, rows } = values;
  const open = linesOf && ((labels: Labels, window?: Range) => go(linesOf(labels, window)));
  if (chart)
    return (
      <Chart {...chart} {...{ title, open, shared }} range={answer.range} scale={columns[0].scale} legend={values} />
    );
  if (kind !== "number")
    return (
      <div class="scrolls" role="group" aria-label={title} tabIndex={0}>
        <Ranking key={`${names} ${columns.length}`} {...values} open={open} hasBars={kind === "top"} />
      </div>
    );
  const figure = ({ labels, values }: Values["rows"][number]): Figure =>
    [write(values[0], columns[0].scale), names.length ? nameOf(labels, names) : "", open && (() => open(labels))];
  return <Numbers figures={rows.map(figure)} />;
}

/** Most numbers in a panel of that kind. More are shown as a table. */
const NUMBERS_MAX = 20;

function Tabular({ content: { kind }, title, answer, answered, shared }: DrawingProps & { answered: Answered }): VNode {
  const { table, range } = answered;
  const open = (words: string, window = range) =>
    void go({ ...searchFor(answer.search!.query, window), words, columns: answer.search!.columns });
  const [bins, measures] = [kind === "chart" && binsOf(answered), measuresIn(table)];
  const chart = (column: number) => [
    measures.length > 1 && <p class="note">{shown(table.columns[column].name)}</p>,
    bins && <OverTime name={title} {...{ answered, open, bins, column, shared }} />,
  ];
  if (bins) return <>{measures.slice(0, CHARTS_MAX).map(chart)}</>;
  if (kind !== "number" || !measures.length || table.rows.length * measures.length > NUMBERS_MAX)
    return (
      <div class="scrolls" role="group" aria-label={title} tabIndex={0}>
        <Rows key={answered.stages} {...{ answered, open }} hasBars={kind === "top" && measures.length > 0} />
      </div>
    );
  const figures = table.rows.flatMap((cells, row) =>
    measures.map((at): Figure => [
      textIn(table.columns[at], cells[at]) || "–",
      [...Object.values(labelsOf(table, cells)), ...(measures.length > 1 ? [table.columns[at].name] : [])].map(shown).join(" · "),
      table.links?.length ? () => openRow({ answered, open }, row) : null,
    ]),
  );
  return <Numbers figures={figures} />;
}

type Figure = [text: string, name: string, open: (() => unknown) | null];

const Numbers = ({ figures }: { figures: Figure[] }): VNode => (
  <div class="numbers" style={{ "--count": figures.length, "--longest": Math.max(...figures.map(([text]) => text.length)) }}>
    {figures.map(([text, name, open], at) => (
      <button key={at} type="button" disabled={!open} onClick={() => open?.()}>
        <strong>{visible(text)}</strong>
        {name && <bdi class="dim">{name}</bdi>}
      </button>
    ))}
  </div>
);

/** Most characters that are drawn of a line, and of a column. */
const SHOWN_MAX = { line: 300, column: 24 };

function Excerpt({ content, title, answer, lines }: DrawingProps & { lines: NonNullable<Answer["lines"]> }): VNode {
  const { columns = [] } = content;
  const context = useMemo(() => ({ columns, wanted: finder(answer.query), trace: null }), [answer]);
  const hasDays = answer.range[1] - answer.range[0] > 86400e3;
  const cells = columns.map(name => (line: Line) => valueOf(line, name) ?? "");
  if (new Set(lines.map(({ line }) => serviceOf(line))).size > 1) cells.unshift(serviceOf);
  const widths = cells.map(cell =>
    widthOf(
      lines.map(({ line }) => cell(line)),
      1,
      SHOWN_MAX.column,
    ),
  );
  const template = [(hasDays ? 17 : 13) * CHARACTER, 46, ...widths].map(width => `${width}px`).join(" ");
  const rows = lines.map(({ line, query }, at) => {
    const open = () => around(line, query).catch(error => say(error.message));
    return (
      <div
        key={at}
        class={`row ${groupOf(line.level)}`}
        role="row"
        tabIndex={at ? -1 : 0}
        data-stop
        onClick={() => getSelection()?.toString() || open()}
        onKeyDown={({ key }) => key === "Enter" && open()}
      >
        <div class="l" role="none">
          {timeOf(line, lines[at - 1]?.line, hasDays)}
          <span class="lv" role="gridcell">
            {LEVELS[line.level] ?? line.level}
          </span>
          {cells.map((cell, index) => (
            <span key={index} class="s" role="gridcell">
              {visible(cell(line).slice(0, SHOWN_MAX.line)).replaceAll("\n", " ")}
            </span>
          ))}
          {textOfLine(line, SHOWN_MAX.line, context)}
        </div>
      </div>
    );
  });
  return (
    <div
      class="excerpt scrolls mono"
      role="grid"
      aria-label={title}
      style={{ "--columns": `${template} minmax(0, 1fr)` }}
    >
      {rows}
    </div>
  );
}
