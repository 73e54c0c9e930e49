// The rules with their states. Those that need attention come first, and the healthy built-in ones share a row.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { count, length, plural, visible } from "../format";
import { KeptButton, titleOf } from "../kept/dialog";
import { OwnerMark, OwnerWarning } from "../owners";
import { Confirm } from "../picker";
import { placeOf } from "../search";
import { mayTry } from "../session";
import { sentence } from "../translation";
import { offerUndo } from "../versions";
import { Link } from "./active";
import { isAboutMesh, removeRule, type Rule } from "./api";
import { editRule } from "./edit";
import { act, ago, Badge, cut, GROUPS, Pairs, Rows } from "./parts";
import { NAMESPACE } from "./rule";
import { SilenceButton } from "./silences";

/** The states of rules, the most urgent first. */
const STATES = ["failing", "firing", "pending", "unmatched", "waiting", "normal", "recording"] as const;
type Shown = (typeof STATES)[number];

export function stateOf({ health, type, state, matching }: Rule): Shown {
  if (health !== "ok") return health === "err" ? "failing" : "waiting";
  if (state && state !== "inactive") return state;
  return matching?.state === "unmatched" ? matching.state : type === "recording" ? type : "normal";
}

const collator = new Intl.Collator("en", { numeric: true });

const isLate = ({ health, lastEvaluation, group }: Rule): boolean =>
  health !== "unknown" && Date.now() - Date.parse(lastEvaluation) > 2000 * group.interval + 60e3;

interface RulesProps {
  rules: Rule[];
  /** Whether they are the result of a search, which shows each. */
  isSearched: boolean;
  showHistory: (name: string) => void;
}

export function Rules({ rules, isSearched, showHistory }: RulesProps): VNode {
  const [only, setOnly] = useState<Shown | null>(null);
  const [open, setOpen] = useState("");
  const counts = STATES.map(state => [state, rules.filter(rule => stateOf(rule) === state).length] as const);
  const offered = counts.filter(([state, n]) => n || state === only);
  const shown = rules.filter(rule => !only || stateOf(rule) === only);
  shown.sort(
    (a, b) =>
      STATES.indexOf(stateOf(a)) - STATES.indexOf(stateOf(b)) ||
      +isAboutMesh(a) - +isAboutMesh(b) ||
      collator.compare(a.name, b.name),
  );
  const isFolded = (rule: Rule) => !isSearched && isAboutMesh(rule) && stateOf(rule) === "normal" && !isLate(rule);
  const row = (rule: Rule) => (
    <li key={rule.key} class={open === rule.key ? "open" : ""}>
      <Summary rule={rule} isOpen={open === rule.key} toggle={() => setOpen(open === rule.key ? "" : rule.key)} />
      {open === rule.key && <Details rule={rule} showHistory={showHistory} />}
    </li>
  );
  return (
    <section aria-label="Rules">
      <header>
        <h2>Rules</h2>
        {(offered.length > 1 || only) &&
          offered.map(([state, n]) => (
            <button
              key={state}
              type="button"
              class="btn"
              aria-pressed={state === only}
              onClick={() => setOnly(state === only ? null : state)}
            >
              <b>{count(n)}</b> {state}
            </button>
          ))}
      </header>
      {!shown.length && <p class="note">No rule matches.</p>}
      <Rows items={shown.filter(rule => !isFolded(rule))}>{row}</Rows>
      {shown.some(isFolded) && <BuiltIn rows={shown.filter(isFolded).map(row)} />}
    </section>
  );
}

function BuiltIn({ rows }: { rows: VNode[] }): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <ul class="entries built-in">
      <li>
        <Badge state="normal" />
        <div class="what">
          <button type="button" class="brief" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            <Arrow />
            {plural(rows.length, "built-in rule")} about the mesh
          </button>
        </div>
      </li>
      {isOpen && rows}
    </ul>
  );
}

const Arrow = (): VNode => (
  <svg class="i small" aria-hidden="true" viewBox="0 0 16 16">
    <path d="m6 4 4 4-4 4" />
  </svg>
);

function Summary({ rule, isOpen, toggle }: { rule: Rule; isOpen: boolean; toggle: () => void }): VNode {
  const { name, group, health, lastError, lastEvaluation, matching, alerts = [] } = rule;
  const isOwnGroup = group.file === NAMESPACE && group.name === name;
  return (
    <>
      <Badge state={stateOf(rule)} />
      <div class="what">
        <button type="button" class="brief" aria-expanded={isOpen} onClick={toggle}>
          <Arrow />
          <bdi class="name">
            {cut(titleOf({ rule: name, namespace: group.file, group: group.name }))} {alerts.length > 1 && <span class="dim">({count(alerts.length)})</span>}
          </bdi>
          <OwnerMark kind="group" scope={group.file} name={group.name} />
          <bdi class="dim mono wide">
            {isAboutMesh(rule) ? "watches the mesh" : cut(purposeOf(rule) + (rule.search ?? rule.query))}
          </bdi>
        </button>
        {lastError && <bdi class="failure">{cut(lastError, 1000)}</bdi>}
        {matching?.message && (
          <bdi class={matching.state === "unmatched" ? "lacking" : "dim"}>{sentence(matching.message)}</bdi>
        )}
      </div>
      <bdi class="group dim wide">{cut(isOwnGroup ? "" : `${group.file} / ${group.name}`)}</bdi>
      <span class={`when${isLate(rule) ? " lacking" : ""}`}>
        {health === "unknown" ? "not yet evaluated" : `${ago(lastEvaluation)} ago`}
        {group.node && health !== "unknown" && <span class="wide"> on {visible(group.node)}</span>}
      </span>
    </>
  );
}

/** Names the conditions about models, whose queries only select lines. */
function purposeOf({ annotations = {} }: Rule): string {
  const { logmesh_condition: condition, logmesh_saved: saved, logmesh_max_age: age } = annotations;
  if (condition === "quality") return "quality: ";
  if (condition === "age") return `older than ${age}: `;
  return condition === "difference" && saved ? `differs from ${saved}: ` : "";
}

function Details({ rule, showHistory }: { rule: Rule; showHistory: (name: string) => void }): VNode {
  const { name, group, query, duration, labels = {}, annotations = {} } = rule;
  const asked = { question: rule.source?.question ?? "", query: rule.source ? (rule.source.within ?? "") : query };
  const evaluation = `every ${length(group.interval * 1000)}${group.node ? `, on ${visible(group.node)}` : ""}`;
  const facts: [string, VNode | string | false | null | undefined][] = [
    ["Query", !isAboutMesh(rule) && <span class="mono">{cut(rule.source ? rule.search! : query, 10_000)}</span>],
    ["Team", group.selector && <span class="mono">{cut(group.selector, 1000)}</span>],
    ["Evaluated", evaluation + (duration ? `; fires after ${length(duration * 1000)}` : "")],
    ["Group", cut(`${group.file} / ${group.name}`, 1000)],
    ["Labels", Object.keys(labels).length > 0 && <Pairs labels={labels} />],
    ...Object.entries(annotations).map(([name, text]): [string, string] => [visible(name), cut(text, 2000)]),
  ];
  return (
    <div class="facts">
      <dl>
        {facts.map(
          ([term, text], at) =>
            text && (
              <div key={at}>
                <dt class="dim">{term}</dt>
                <dd>
                  <bdi>{text}</bdi>
                </dd>
              </div>
            ),
        )}
      </dl>
      <div class="acts">
        <KeptButton rule={rule} />
        <Link to={isAboutMesh(rule) ? null : placeOf(new URLSearchParams({ ...asked, since: "6h", show: "time" }))}>
          Chart
        </Link>
        {rule.type === "alerting" && (
          <>
            <button type="button" class="btn" onClick={() => showHistory(name)}>
              History
            </button>
            <SilenceButton labels={{ alertname: name }} name="this rule" />
          </>
        )}
        {mayTry("alert") && !isAboutMesh(rule) && (
          <button type="button" class="btn" onClick={() => editRule(rule)}>
            Edit
          </button>
        )}
        {mayTry("alert") && !isAboutMesh(rule) && (
          <Confirm
            label="Remove"
            answer="Remove it for all"
            run={() => act(removeRule(rule), () => offerUndo(GROUPS, group.name, "The rule is removed"))}
          >
            <OwnerWarning kind="group" scope={group.file} name={group.name} />
          </Confirm>
        )}
      </div>
    </div>
  );
}
