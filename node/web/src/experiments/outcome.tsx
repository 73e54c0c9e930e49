// The table of one outcome: its value in each variant, and the differences from the control, drawn and written.

import type { VNode } from "preact";
import { Link } from "../alerts/active";
import { cut } from "../alerts/parts";
import { count } from "../format";
import { placeOf } from "../search";
import type { Difference, Estimate, Interval, Measure, Report, Variant } from "./api";
import type { Design } from "./design";

interface OutcomeProps {
  report: Report;
  design: Design;
  at: number;
}

export function Outcome({ report, design, at }: OutcomeProps): VNode {
  const measure = report.outcomes[at];
  const title = at ? `Guardrail ${at}` : "Goal";
  const typed = design.outcomes.filter(({ outcome }) => outcome.trim())[at]?.outcome ?? measure.query;
  const lines = { ...placeOf(new URLSearchParams({ query: measure.query })), span: design.span };
  const hasWorseGroup = report.groups.some(({ variants }) =>
    variants.some(({ outcomes }) => outcomes[at].difference?.finding === "worse"),
  );
  const table = { measure, at, control: report.control };
  return (
    <section class="outcome" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <bdi class="mono">{cut(typed)}</bdi>
        <span class="dim">{describe(measure)}</span>
        <Link to={lines} name={`Lines of ${title.toLowerCase()}`}>
          Lines
        </Link>
      </header>
      <Table {...table} groups={[{ name: null, variants: report.variants }]} />
      {report.groups.length > 0 && (
        <details open={!at || hasWorseGroup}>
          <summary>
            For each <bdi class="mono">{cut(design.by)}</bdi> <span class="dim">(does not decide the verdict)</span>
          </summary>
          <Table {...table} groups={report.groups} />
        </details>
      )}
    </section>
  );
}

function describe({ measure, value, better, tolerance }: Measure): string {
  const what = measure === "rate" ? "Share of units with such a line" : `Each unit’s ${measure} of ${cut(value ?? "")}`;
  const { relative, absolute = 0 } = tolerance ?? {};
  const loss =
    relative !== undefined
      ? `${digits(100 * relative)}%`
      : measure === "rate"
        ? `${digits(100 * absolute)} points`
        : digits(absolute);
  return `${what}; ${better} is better${tolerance ? `; a loss of ${loss} is tolerated` : ""}`;
}

interface TableProps {
  measure: Measure;
  at: number;
  control: string | null;
  /** The group of all units has no name. */
  groups: { name: string | null; variants: Variant[] }[];
}

function Table({ measure, at, control, groups }: TableProps): VNode {
  const isRate = measure.measure === "rate";
  const differences = groups.flatMap(({ variants }) => variants.flatMap(one => one.outcomes[at].difference ?? []));
  const reach = differences.reduce((most, one) => Math.max(most, ...extentOf(one).map(Math.abs)), 0) || 1;
  return (
    <table class="estimates">
      <thead>
        <tr>
          <th>Variant</th>
          <th class="num">Units</th>
          <th class="num">{isRate ? "Rate" : "Mean"}</th>
          <th class="num">Difference</th>
          <th class="num">95% interval</th>
          <th class="drawn">
            <span>{measure.better === "higher" ? "worse" : "better"}</span> <span>0</span>{" "}
            <span>{measure.better === "higher" ? "better" : "worse"}</span>
          </th>
          <th>Finding</th>
        </tr>
      </thead>
      {groups.map(({ name, variants }) => (
        <tbody key={name}>
          {name !== null && (
            <tr class="group">
              <th colSpan={7} scope="rowgroup">
                {name ? <bdi class="mono">{cut(name)}</bdi> : "Without this field"}
              </th>
            </tr>
          )}
          {variants.map(({ name, outcomes }) => (
            <Row key={name} {...{ name, isRate, reach }} estimate={outcomes[at]} isControl={name === control} />
          ))}
        </tbody>
      ))}
    </table>
  );
}

interface RowProps {
  name: string;
  estimate: Estimate;
  isControl: boolean;
  isRate: boolean;
  /** The difference at the edges of the drawing. */
  reach: number;
}

const FINDINGS = { better: "better", worse: "worse", within_tolerance: "within tolerance", undecided: "undecided" };

function Row({ name, estimate: { units, value, difference }, isControl, isRate, reach }: RowProps): VNode {
  const write = difference ? writerOf(difference, isRate) : String;
  const between = ([low, high]: Interval) => `${write(low)} to ${write(high)}`;
  const { relative = null, interval, final_interval, shows_harm, finding } = difference ?? {};
  const deciding = difference && decidingOf(difference);
  return (
    <tr class={difference?.finding}>
      <th scope="row">
        <bdi class="mono">{cut(name, 80)}</bdi>
      </th>
      <td class="num">{count(units)}</td>
      <td class="num">
        <b>{value === null ? "–" : isRate ? percent(value) : digits(value)}</b>
      </td>
      <td class="num">
        {difference && <b>{write(difference.value) + (isRate ? " points" : "")}</b>}{" "}
        {relative !== null && <small>{signed(100 * relative, 1)}%</small>}
      </td>
      <td class="num">
        {interval && between(interval)}{" "}
        {deciding && (
          <small>
            {final_interval ? "final test" : "at any time"}: {between(deciding)}
          </small>
        )}
      </td>
      <td class="drawn">{difference && <Drawing difference={difference} reach={reach} />}</td>
      <td>
        {difference ? (
          <span class="badge">
            {shows_harm && finding === "undecided" ? "may be worse" : FINDINGS[difference.finding]}
          </span>
        ) : (
          <span class="dim">{isControl ? "control" : "–"}</span>
        )}
      </td>
    </tr>
  );
}

const decidingOf = ({ final_interval, sequence }: Difference): Interval | null => final_interval ?? sequence;

const extentOf = (difference: Difference): number[] => [
  difference.value,
  ...(difference.interval ?? []),
  ...(decidingOf(difference) ?? []),
];

/** The row has the same numbers as text. */
function Drawing({ difference, reach }: { difference: Difference; reach: number }): VNode {
  const { value, interval } = difference;
  const deciding = decidingOf(difference);
  const x = (n: number) => `${50 + (47 * n) / reach}%`;
  const line = (kind: string, [low, high]: Interval) => <line class={kind} x1={x(low)} x2={x(high)} y1="10" y2="10" />;
  return (
    <svg aria-hidden="true" height="20" width="100%">
      {deciding && line("sequence", deciding)}
      {interval && line("interval", interval)}
      <circle cx={x(value)} cy="10" r="4.5" />
    </svg>
  );
}

/** Most decimal places of a difference. */
const PLACES_MAX = 12;

/** Returns a function that writes a difference and its bounds with enough places to tell them apart. */
function writerOf({ value, interval }: Difference, isRate: boolean): (n: number) => string {
  const scale = isRate ? 100 : 1;
  const width = scale * ((interval && interval[1] - interval[0]) || Math.abs(value)) || 1;
  const places = Math.min(PLACES_MAX, Math.max(+isRate, 1 - Math.floor(Math.log10(width))));
  return n => signed(scale * n, places);
}

const signed = (n: number, places: number): string =>
  n
    .toLocaleString("en", { minimumFractionDigits: places, maximumFractionDigits: places, signDisplay: "exceptZero" })
    .replace("-", "−");

const digits = (n: number): string =>
  (Math.abs(n) >= 1000 ? count(n) : n.toLocaleString("en", { maximumSignificantDigits: 4 })).replace("-", "−");

/** Writes a rate with one decimal. A small one is never shown as nothing. */
export const percent = (rate: number): string =>
  `${rate > 0 && rate < 0.0005 ? +(100 * rate).toPrecision(2) : (100 * rate).toFixed(1)}%`;
