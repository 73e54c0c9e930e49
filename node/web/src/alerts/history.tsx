// The changes of alerts in the last days, newest first.

import type { VNode } from "preact";
import { usePolled } from "../asked";
import { moment } from "../format";
import { keyOf } from "../metric";
import { nanos } from "../time";
import { Link } from "./active";
import { type Change, readHistory, type Rule } from "./api";
import { Badge, cut, Pairs, Problem, Rows } from "./parts";
import { placeOfAlert } from "./source";

const DAYS = 7;
/** Most changes that are read. */
const LIMIT = 500;
const PAUSE = 5000;
/** Milliseconds of lines that are shown after a change. */
const AFTER = 5 * 60e3;

interface HistoryProps {
  rules: Rule[];
  /** The name of the only rule to show; empty for all. */
  only: string;
  showAll: () => void;
  isWanted: (texts: string[]) => boolean;
}

export function History({ rules, only, showAll, isWanted }: HistoryProps): VNode {
  const read = async (signal: AbortSignal) => {
    const params = { start: nanos(Date.now() - DAYS * 86400e3), limit: LIMIT, rule: only || undefined };
    return { only, ...(await readHistory(params, signal)) };
  };
  const { data, error } = usePolled(read, PAUSE, only);
  const reply = data?.only === only ? data : undefined;
  const all = reply?.data.events ?? [];
  const changes = all.filter(({ rule, labels }) => isWanted([rule, ...Object.values(labels)]));
  return (
    <section aria-label="History" id="history" tabIndex={-1}>
      <header>
        <h2>History</h2>
        <span class="dim">{all.length < LIMIT ? `of the last ${DAYS} days` : `of the last ${LIMIT} changes`}</span>
        {only && (
          <span class="chip">
            <bdi>{cut(only, 40)}</bdi>
            <button type="button" aria-label="Show the history of all rules" onClick={showAll}>
              ✕
            </button>
          </span>
        )}
      </header>
      <Problem text={error && `the history cannot be read: ${error}`} />
      {reply && !reply.data.completeness.complete && (
        <p class="note lacking">Some changes may be missing.</p>
      )}
      {reply && !changes.length && (
        <p class="note">{all.length ? "No change matches." : "No alert has changed its state."}</p>
      )}
      <Rows items={changes}>
        {change => <Entry key={change.time + change.state + keyOf(change.labels)} change={change} rules={rules} />}
      </Rows>
    </section>
  );
}

function Entry({ change, rules }: { change: Change; rules: Rule[] }): VNode {
  const { labels, annotations, state, node } = change;
  const time = Date.parse(change.time);
  const rule = rules.find(
    ({ name, group }) => name === change.rule && group.name === change.group && group.file === change.namespace,
  );
  const isOn = state === "firing" || state === "pending";
  const hasSummary = state !== "resolved" && state !== "inactive";
  const since = time - (state === "firing" ? 1000 * (rule?.duration ?? 0) : 0);
  const lines = rule && isOn ? placeOfAlert(rule, labels, [since, Math.min(Date.now(), time + AFTER)]) : null;
  return (
    <li>
      <Badge state={state === "inactive" ? "ended" : state} />
      <div class="what">
        <span>
          <bdi class="name">{cut(change.rule)}</bdi> <Pairs labels={labels} />{" "}
          {hasSummary && annotations?.summary && <bdi class="dim">{cut(annotations.summary)}</bdi>}
        </span>
      </div>
      <span class="when">
        {moment(time)}
        {node && <span class="wide"> on {cut(node)}</span>}
      </span>
      <span class="acts">
        <Link to={lines} name={`Lines of ${cut(change.rule)} at ${moment(time)}`}>
          Lines
        </Link>
      </span>
    </li>
  );
}
