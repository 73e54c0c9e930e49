// "Add to dashboard": the dialog that makes a panel of the search. It keeps the words, not their present translation.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { cut, Problem, Select } from "../alerts/parts";
import { usePolled } from "../asked";
import { Dialog } from "../dialog";
import { isLogQuery } from "../logql";
import { OwnerWarning } from "../owners";
import { binOf, outlineOf } from "../question";
import { answer, type Place, place, runTyped } from "../search";
import { mayTry } from "../session";
import { type Span, writeLength } from "../time";
import { say } from "../toast";
import { questionOf } from "../words";
import { type Content, type Dashboard, NAME_MAX, readAll, readOne, save, type Saved } from "./api";
import { Field, finished, Form, PanelFields } from "./form";
import { frameOf } from "./frame";
import { appended, sizeOf } from "./layout";
import { openBoard } from "./link";

/** The panel with which the dialog has opened; none while it is closed. */
const opened = signal<{ first: Content; span: Span } | null>(null);

export async function addToDashboard(): Promise<void> {
  // Only the node can tell words from a metric query.
  await runTyped();
  if (mayTry("save")) opened.value = { first: contentOf(place.value), span: place.value.span };
}

/** Returns the panel that shows the same as a search. */
function contentOf({ query, words, stages, tab, span, columns }: Place): Content {
  if (!isLogQuery(query)) {
    const { points, curves } = answer.value?.metric ?? {};
    return { query, kind: points?.length !== 1 ? "chart" : curves!.length > 1 ? "top" : "number" };
  }
  if (tab !== "chart") return { kind: tab, query, columns, words };
  const { show = /\bbin\(/.test(stages) ? "time" : "table", by } = outlineOf(stages) ?? {};
  const kind = show === "time" ? "chart" : show === "top" && !by?.length ? "number" : show;
  // Bins that suit the range follow that of the dashboard.
  return { kind, query, question: questionOf({ words, stages: stages.replace(`bin(${binOf(span)})`, "bin($__interval)") }) };
}

export const withPanel = (dashboard: Dashboard, content: Content): Dashboard => ({
  ...dashboard,
  panels: appended(dashboard.panels, { ...content, ...sizeOf(content.kind) }),
});

export const AddDialog = (): VNode | null =>
  opened.value && (
    <Dialog title="Add to dashboard" class="draft panel-form" onClose={() => (opened.value = null)}>
      {close => <Adding {...opened.value!} close={close} />}
    </Dialog>
  );

/** Milliseconds between two readings of the list of dashboards. */
const LIST_PAUSE = 60e3;

function Adding({ first, span, close }: { first: Content; span: Span; close: () => void }): VNode {
  const [draft, setDraft] = useState(first);
  const [chosen, choose] = useState<string | null>(null);
  const [name, setName] = useState("");
  const frame = useMemo(() => frameOf(span, []), []);
  const { data, error } = usePolled(readAll, LIST_PAUSE, null);
  const editable = data?.filter(one => one.editable) ?? [];
  const latest = editable.reduce<Saved | null>(
    (a, b) => (a && Date.parse(a.saved) > Date.parse(b.saved) ? a : b),
    null,
  );
  const id = chosen ?? latest?.id ?? "";
  const submit = async (button: string) => {
    const base = id ? await readOne(id) : undefined;
    const empty = { name: name.trim(), since: "since" in span ? writeLength(span.since) : undefined, panels: [] };
    const saved = await save(withPanel(base?.dashboard ?? empty, finished(draft)), base);
    if (button === "open") openBoard({ id: saved.id });
    else say(`Added to ${cut(saved.name)}`);
  };
  const buttons = (
    <>
      <button type="submit" class="btn go" disabled={!data}>
        Add
      </button>
      <button type="submit" class="btn box" value="open" disabled={!data}>
        Add and open
      </button>
    </>
  );
  const options = [...editable.map(one => [one.id, cut(one.name)] as const), ["", "New dashboard"] as const];
  return (
    <Form {...{ submit, close, buttons }}>
      <PanelFields {...{ draft, setDraft, frame }}>
        <span>Add to</span>
        <div class="line">{data && <Select name="Dashboard" value={id} options={options} choose={choose} />}</div>
        {data && !id && (
          <Field
            name="Name"
            required
            maxLength={NAME_MAX}
            placeholder="Name of the new dashboard"
            value={name}
            change={setName}
          />
        )}
      </PanelFields>
      <OwnerWarning kind="dashboard" id={id} />
      <Problem text={error} />
    </Form>
  );
}
