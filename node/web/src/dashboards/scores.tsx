// Draws the quality of a model: the verdict, one metric over time, and tables of the versions and their groups.

import type { VNode } from "preact";
import { count, visible } from "../format";
import { Chart, type Shared } from "../plot";
import type { Range } from "../time";
import { sentence } from "../translation";
import { NUMBER, write } from "../units";
import { type Estimate, METRICS, type Quality, type Row, type Version } from "./quality";

interface ScoresProps {
  quality: Quality;
  /** The metric of the chart. */
  measure?: string;
  title: string;
  range: Range;
  shared: Shared;
}

const PERCENT = { ...NUMBER, factor: 100, suffix: "%" };

const percent = (share: number): string => `${(100 * share).toFixed(1)}%`;
const written = (metric: string, value: number): string =>
  METRICS[metric][1] ? percent(value) : Math.abs(value) < 1000 ? value.toPrecision(4) : write(value, NUMBER);
const nameOf = ({ name }: Row): string => visible(name) || "All";

export function Scores(props: ScoresProps): VNode {
  const { versions, verdict, summary, notes } = props.quality;
  const metrics = Object.keys(METRICS).filter(metric => versions.some(({ metrics }) => metrics[metric]));
  const drawn = metrics.find(metric => metric === props.measure) ?? metrics.at(0);
  return (
    <div class="scores scrolls" role="group" aria-label={props.title} tabIndex={0}>
      {summary && <p class={`judged ${verdict}`}>{visible(summary)}</p>}
      {notes.length > 0 && (
        <ul class="notes">
          {notes.map(({ text }) => (
            <li key={text}>{sentence(visible(text))}</li>
          ))}
        </ul>
      )}
      {versions.length > 0 && <Table versions={versions} metrics={metrics} />}
      {drawn && <OverTime {...props} metric={drawn} />}
      {versions.map(version => version.calibration.length > 0 && <Calibration key={version.name} version={version} />)}
    </div>
  );
}

function OverTime({ quality, metric, range, shared }: ScoresProps & { metric: string }): VNode {
  const [versions, step] = [quality.versions, 1000 * quality.step];
  const [title, isRate] = METRICS[metric];
  const scale = isRate ? PERCENT : NUMBER;
  const points = [];
  for (let start = Math.floor(range[0] / step) * step; start < range[1]; start += step) {
    const window: Range = [Math.max(start, range[0]), Math.min(start + step, range[1])];
    points.push({ start, time: (window[0] + window[1]) / 2, window });
  }
  const starts = points.map(({ start }) => start / 1000);
  const labelled = (values: (version: Version) => (number | undefined)[]) =>
    versions.map(version => ({ labels: { version: nameOf(version) }, values: values(version) }));
  const curves = labelled(({ steps }) => starts.map(at => steps.find(row => row.start === at)?.metrics[metric]?.value));
  const rows = labelled(({ metrics }) => [metrics[metric]?.value]);
  const legend = { names: ["version"], columns: [{ title, scale }], rows, isLowestFirst: false };
  return (
    <div class="over-time">
      <h3>{title} by the time of the prediction</h3>
      <Chart {...{ curves, points, range, scale, title, legend, shared }} isAdditive={false} open={null} />
    </div>
  );
}

function Table({ versions, metrics }: { versions: Version[]; metrics: string[] }): VNode {
  const line = (name: string, row: Row) => (
    <tr key={row.name + name}>
      <th scope="row">
        <bdi>{name}</bdi>
      </th>
      <td>{count(row.predictions)}</td>
      <td>{percent(row.unlabelled_share)}</td>
      {metrics.map(metric => (
        <Cell key={metric} metric={metric} estimate={row.metrics[metric]} />
      ))}
    </tr>
  );
  return (
    <table>
      <Head titles={["Version", "Predictions", "No label", ...metrics.map(metric => METRICS[metric][0])]} />
      {versions.map(version => (
        <tbody key={version.name}>
          {line(nameOf(version), version)}
          {version.groups.map(group => line(visible(group.name) || "(none)", group))}
          {metrics.some(metric => version.metrics[`${metric}_gap`]) && (
            <tr>
              <th scope="row" colSpan={3}>
                Largest gap
              </th>
              {metrics.map(metric => (
                <Cell key={metric} metric={metric} estimate={version.metrics[`${metric}_gap`]} />
              ))}
            </tr>
          )}
        </tbody>
      ))}
    </table>
  );
}

const Head = ({ titles }: { titles: string[] }): VNode => (
  <thead>
    <tr>
      {titles.map(title => (
        <th key={title} scope="col">
          {title}
        </th>
      ))}
    </tr>
  </thead>
);

const Cell = ({ metric, estimate }: { metric: string; estimate?: Estimate }): VNode => (
  <td>
    {estimate && written(metric, estimate.value)}
    <small title="95% interval">{estimate?.interval?.map(limit => written(metric, limit)).join(" to ")}</small>
  </td>
);

const Calibration = ({ version }: { version: Version }): VNode => (
  <details>
    <summary>
      Calibration{version.name && " of "}
      <bdi>{visible(version.name)}</bdi>
    </summary>
    <table>
      <Head titles={["Score", "Labels", "Mean score", "Positive"]} />
      <tbody>
        {version.calibration.map(({ scores, mean_score: mean, positives }) => (
          <tr key={scores[0]}>
            <td>{scores.join(" to ")}</td>
            <td>{count(positives.count)}</td>
            <td>{percent(mean)}</td>
            <Cell metric="precision" estimate={positives} />
          </tr>
        ))}
      </tbody>
    </table>
  </details>
);
