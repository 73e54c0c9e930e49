// The view of alerts: what fires, the rules, the silences and the history.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { usePolled } from "../asked";
import { FindBar } from "../findbar";
import { count, plural, visible } from "../format";
import { caller, mayTry } from "../session";
import { nodeFlag } from "../shell";
import { type Figure, Summary } from "../summary";
import { Changes } from "../versions";
import { ActiveAlerts, alertsOf } from "./active";
import { isAboutMesh, readReceivers, readRules, readSilences, type Receiver, type Rule, type Silence } from "./api";
import { EditDialog } from "./edit";
import { known } from "./firing";
import { History } from "./history";
import { changes, failure, GROUPS, Problem } from "./parts";
import { Delivery } from "./receivers";
import { Rules, stateOf } from "./rules";
import { SilenceDialog, Silences } from "./silences";

const PAUSE = 2000;
/** Most rules that are shown without a field to find one. */
const FEW = 5;

export function Alerts(): VNode {
  const { data: rules, error } = usePolled(readRules, PAUSE, changes.value);
  const silences = usePolled(readSilences, PAUSE, changes.value);
  const receivers = usePolled(readReceivers, PAUSE, changes.value);
  const unread = error ?? silences.error ?? receivers.error;
  useEffect(() => {
    if (error || silences.error) known.value = null;
    else if (rules) known.value = rules;
  }, [rules, error, silences]);
  return (
    <main class="mesh alerts">
      <h1 class="sr">Alerts</h1>
      <Problem
        text={unread && `${rules ? "what is below may be out of date" : "the rules cannot be read"}: ${unread}`}
      />
      {rules && <Figures rules={rules} silences={silences.data} receivers={receivers.data} />}
      {rules && receivers.data && <Delivery receivers={receivers.data} />}
      {rules && <Lists rules={rules} silences={silences.data} />}
      <Problem text={failure.value} />
      <SilenceDialog />
      <EditDialog />
    </main>
  );
}

function Lists({ rules, silences }: { rules: Rule[]; silences?: Silence[] }): VNode {
  const [typed, setTyped] = useState("");
  const [only, setOnly] = useState("");
  const words = typed.toLowerCase().split(/\s+/).filter(Boolean);
  const isWanted = (texts: string[]) => words.every(word => texts.some(text => text.toLowerCase().includes(word)));
  const textsOf = ({ name, query, search, group }: Rule) =>
    [name, query, search, group.file, group.name, group.node, group.selector].map(text => text ?? "");
  const alerts = alertsOf(rules).filter(({ rule, labels }) => isWanted([...textsOf(rule), ...Object.values(labels)]));
  const found = new Set(alerts.map(({ rule }) => rule));
  const shown = rules.filter(
    rule => found.has(rule) || isWanted([...textsOf(rule), ...Object.values(rule.labels ?? {})]),
  );
  const showHistory = (name: string) => {
    setOnly(name);
    document.getElementById("history")?.focus();
  };
  return (
    <>
      {(rules.length > FEW || typed) && (
        <FindBar name="Find a rule" placeholder="Find a rule, label, group or node" value={typed} change={setTyped} />
      )}
      {rules.length > 0 && (!words.length || alerts.length > 0) && <ActiveAlerts alerts={alerts} />}
      {rules.every(isAboutMesh) && <NoRules />}
      {rules.length > 0 && <Rules rules={shown} isSearched={words.length > 0} showHistory={showHistory} />}
      <Changes shelf={GROUPS} shown={changes.value} />
      {silences && <Silences silences={silences} />}
      <History {...{ rules, only, isWanted }} showAll={() => setOnly("")} />
    </>
  );
}

const NoRules = (): VNode => (
  <div class="none-found">
    <b>No rules for {caller.value?.selector ? "your team" : "logs"} yet</b>
    <p>
      {mayTry("alert")
        ? "Search for lines under Logs, and click “Alert on this”."
        : "Adding one needs a token with the right “alert”."}{" "}
      <code>logmesh alerts load FILE{nodeFlag()}</code> adds the rules of a file.
      {caller.value?.selector && " An administrator can also give existing rules to your team."}
    </p>
  </div>
);

function Figures({
  rules,
  silences,
  receivers,
}: {
  rules: Rule[];
  silences?: Silence[];
  receivers?: Receiver[];
}): VNode {
  const inState = (state: string) =>
    rules.flatMap(({ alerts = [] }) => alerts).filter(alert => alert.state === state).length;
  const doubts = { failing: "failing", unmatched: "unmatched", waiting: "not yet evaluated" };
  const unknown = Object.entries(doubts).flatMap(([state, text]) => {
    const { length } = rules.filter(rule => stateOf(rule) === state);
    return length ? [`${count(length)} ${text}`] : [];
  });
  const down = receivers?.filter(({ failing }) => failing);
  const names = (down?.length ? down : receivers)?.map(({ name }) => visible(name));
  const figures: Figure[] = [
    [
      "Firing",
      inState("firing") ? plural(inState("firing"), "alert") : "Nothing",
      `${count(inState("pending"))} pending`,
    ],
    ["Rules", count(rules.length), unknown.join(", ") || (rules.length ? "all evaluated" : "")],
    [
      "Receivers",
      !names ? "–" : down?.length ? `${down.length} of ${receivers!.length} failing` : count(names.length),
      names?.slice(0, 4).join(", ") ?? "",
    ],
    ["Silences", silences ? count(silences.length) : "–", ""],
  ];
  return <Summary figures={figures} />;
}
