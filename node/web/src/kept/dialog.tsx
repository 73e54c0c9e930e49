// "Keep this chart": the dialog that makes a recording rule whose samples stay in the mesh, and that shows them.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Rule, saveGroup, textOf } from "../alerts/api";
import { cut, lengths, Problem, Select, withoutPosition } from "../alerts/parts";
import { usePolled } from "../asked";
import { post } from "../costs/api";
import { Field, Form } from "../dashboards/form";
import { Dialog } from "../dialog";
import { length } from "../format";
import type { Labels } from "../lines";
import { ALL } from "../logql";
import { getJson } from "../node";
import type * as api from "../openapi";
import { may, mayTry } from "../session";
import { hasStatus } from "../send";
import { writeWindow } from "../time";
import { read } from "../typed";
import { type Kept, KeptChart } from "./chart";

/** A chart from the logs: a metric query, or a question within a log query. */
interface Draft {
  query: string;
  question?: string;
  /** The unit of the numbers of the question, as one of `FORMATS`. */
  format?: string;
}

const opened = signal<Draft | Kept | null>(null);

const isKept = (labels: Labels = {}): boolean => labels.logmesh_keep === "true";

export const KeepButton = (draft: Draft): VNode | null =>
  mayTry("alert") ? (
    <button type="button" class="btn keep" onClick={() => (opened.value = draft)}>
      Keep this chart
    </button>
  ) : null;

export function KeptButton({ rule: { name, namesake, group, query, source, labels } }: { rule: Rule }): VNode | null {
  const place = { rule: name, namesake, namespace: group.file, group: group.name };
  const kept = { place, query, source, format: labels?.logmesh_format, interval: group.interval * 1e3 };
  return isKept(labels) ? (
    <button type="button" class="btn" onClick={() => (opened.value = kept)}>
      Kept chart
    </button>
  ) : null;
}

export const KeptWarning = ({ labels }: { labels?: Labels }): VNode | null =>
  isKept(labels) ? (
    <p class="note">Another query or interval begins a new kept chart. The old one returns if you change them back.</p>
  ) : null;

export function KeepDialog(): VNode | null {
  const shown = opened.value;
  if (!shown) return null;
  const title = "place" in shown ? `Kept chart: ${cut(titleOf(shown.place), 60)}` : "Keep this chart";
  return (
    <Dialog key={title} title={title} class="draft kept" onClose={() => (opened.value = null)}>
      {() => ("place" in shown ? <KeptChart {...shown} /> : <Keeping {...shown} />)}
    </Dialog>
  );
}

const [NAMESPACE, CLASS] = ["kept", "samples"];
const [MINUTE, HOUR] = [60e3, 3600e3];

const recordFor = (name: string): string => name.replace(/[^\w:]+/g, "_").replace(/^\d/, "_$&");

/** Returns the name of a rule, or that of its group if the page has made the name of a metric of that. */
export const titleOf = ({ rule, namespace, group }: Kept["place"]): string =>
  namespace === NAMESPACE && rule === recordFor(group) ? group : rule;

/** Returns the retention of samples: empty if it is not set, and none if only an admin could tell. */
async function readKeep(signal?: AbortSignal): Promise<string | null> {
  if (!may("admin")) return null;
  const { classes } = await getJson<api.Answers["GET retention"]>("logmesh/v1/retention", signal);
  const found = classes.find(({ name }) => name === CLASS);
  return found?.archive ?? found?.keep ?? "";
}

function Keeping({ query, question, format }: Draft): VNode {
  const [name, setName] = useState("");
  const [chosen, choose] = useState(HOUR);
  const [keep, setKeep] = useState("400d");
  const { data: known, error } = usePolled(readKeep, MINUTE, null);
  const { window } = read(query);
  const interval = !question ? Math.min(HOUR, Math.max(MINUTE, window)) : chosen;
  const source = question ? { question, within: query === ALL ? undefined : query } : undefined;
  const submit = async () => {
    const group = name.trim();
    const record = recordFor(group);
    const rules = [{ record, ...(source ?? { expr: query }), labels: { logmesh_keep: "true", logmesh_format: format } }];
    if (known === "" && (await readKeep()) === "") await post("retention", { class: CLASS, keep });
    const text = textOf({ name: group, interval: writeWindow(interval), rules });
    await saveGroup(NAMESPACE, text, [Date.now() - HOUR, Date.now()], false).catch(error => {
      throw new Error(hasStatus(error, 412) ? "a kept chart has this name; choose another" : withoutPosition(error));
    });
    opened.value = { place: { rule: record, namespace: NAMESPACE, group }, query, source, format, interval };
  };
  const buttons = (
    <button type="submit" class="btn go" disabled={known === undefined}>
      Keep it
    </button>
  );
  return (
    <Form submit={submit} buttons={buttons} close={() => {}}>
      <div class="terms">
        <Field name="Name" required autofocus maxLength={60} value={name} change={setName} />
        <span>Every</span>
        <div class="line">
          {!question ? (
            length(interval) + (window && window < interval ? `; a sample covers only ${length(window)}` : "")
          ) : (
            <Select name="Interval" value={chosen} options={lengths(5, 15, 60, 1440)} choose={choose} />
          )}
        </div>
        {known === "" && <Field name="Keep for" required value={keep} change={setKeep} />}
      </div>
      <p class="note mono">{cut(source ? `${source.within ?? ""} ${question}` : query, 600)}</p>
      <p class="note">
        The chart is filled from the logs that exist, and stays when they expire. You find it among the rules under
        Alerts. {known && `Samples are kept for ${known}.`}
        {known === "" && "This retention applies to all kept charts."}
        {known === null && "An administrator sets how long samples are kept."}
      </p>
      <Problem text={error} />
    </Form>
  );
}
