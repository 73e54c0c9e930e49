// Views: the searches and charts that a team shares. The mesh stores them for each tenant.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Link } from "./dashboards/link";
import { moment, visible } from "./format";
import { isLogQuery } from "./logql";
import { change, getJson } from "./node";
import type * as api from "./openapi";
import { OwnerMark, OwnerWarning } from "./owners";
import { Confirm, Popover } from "./picker";
import { addressFor, go, type Place, place, placeOf, runTyped } from "./search";
import { caller, mayTry } from "./session";
import { describe } from "./time";
import { Changes, offerUndo } from "./versions";

type View = api.Answers["GET views"][number];

/** None until the node has answered. */
const views = signal<View[] | null>(null);
const problem = signal("");
/** The node's limit. */
const NAME_MAX = 100;

/** Runs a change, if there is one, and reads the views again. Returns whether both have worked. */
async function update(request?: Promise<unknown>): Promise<boolean> {
  const fail = (error: Error) => void (problem.value ||= error.message);
  problem.value = "";
  await request?.catch(fail);
  views.value = (await getJson<View[]>("logmesh/v1/views").catch(fail)) ?? views.value;
  return !problem.value;
}

const VIEWS = { kind: "view", update: () => update() } as const;

export function Views(): VNode {
  const [typed, setTyped] = useState("");
  const name = typed.trim();
  const canSave = mayTry("save") && place.value.view === "logs";
  const shown = views.value?.filter(view => view.name.toLowerCase().includes(name.toLowerCase()));
  const known = shown?.find(view => view.name === name && (view.selector ?? "") === (caller.value?.selector ?? ""));
  const save = async () => {
    if (!canSave || !name) return;
    await runTyped();
    // A selection has fixed times, and would soon be outside a range that moves.
    const { span, selection } = place.value;
    const address = addressFor({ ...place.value, selection: "since" in span ? null : selection });
    const params = new URL(address, location.href).searchParams;
    const question = params.get("question") ?? undefined;
    params.delete("question");
    if (!(await update(change("POST", "view", { name, parameters: params.toString(), question, version: known?.saved ?? "" })))) return;
    setTyped("");
    void offerUndo(VIEWS, name, "Saved. Your team finds it under Views, on every node.");
  };
  const label = canSave ? "Find a view, or name this one" : "Find a view";
  const panel = (close: () => void) => {
    // Enter opens a view that was found, and saves only a name that finds none.
    const submit = (event: Event) => {
      event.preventDefault();
      const found = name && (known ?? shown?.[0]);
      if (found) void (close(), go(targetOf(found)));
      else if (views.value) void save();
    };
    return (
      <div class="views">
        <form onSubmit={submit}>
          <input aria-label={label} placeholder={label} autofocus maxLength={NAME_MAX} value={typed} onInput={event => setTyped(event.currentTarget.value)} />
          {canSave && known && <Confirm label="Replace" answer="Replace it for all" run={save} />}
          {canSave && !known && (
            <button type="button" class="btn go" disabled={!name} onClick={save}>
              Save
            </button>
          )}
        </form>
        {canSave && <OwnerWarning kind="view" scope={caller.value?.selector} name={name} />}
        {problem.value && <p role="alert">{problem.value}</p>}
        <ul>
          {shown?.map(view => (
            <Entry key={view.id} view={view} close={close} />
          ))}
        </ul>
        {views.value?.length === 0 && <p class="note">No views yet. A view keeps a search or a chart for your team, on every node.</p>}
        {!mayTry("save") && <p class="note">Saving a view needs a token with the right “save”.</p>}
        {views.value && mayTry("save") && <Changes shelf={VIEWS} shown={views.value} />}
      </div>
    );
  };
  return (
    <Popover class="btn opens" label="Views" width={400} onOpen={() => (setTyped(""), update())}>
      {panel}
    </Popover>
  );
}

/** The page reads the parameters and writes its own address, so a view cannot lead anywhere else. */
function targetOf({ parameters, question }: View): Place {
  const params = new URLSearchParams(parameters);
  if (question) params.set("question", question);
  return placeOf(params);
}

function Entry({ view, close }: { view: View; close: () => void }): VNode {
  const [target, name] = [targetOf(view), visible(view.name)];
  const remove = async () =>
    (await update(change("DELETE", "view", { id: view.id, version: view.saved }))) && offerUndo(VIEWS, view.name, "The view is removed");
  const facts = [kindOf(target), describe(target.span)["since" in target.span ? 0 : 1], view.selector, view.author];
  return (
    <li>
      <Link to={target} title={`Saved ${moment(Date.parse(view.saved))}`} onOpen={close}>
        <bdi>{name}</bdi>
        <span class="dim">{visible(facts.filter(Boolean).join(" · "))}</span>
      </Link>
      <OwnerMark kind="view" id={view.id} />
      {mayTry("save") && (
        <Confirm label="✕" name={name} answer="Remove for all" run={remove}>
          <OwnerWarning kind="view" id={view.id} />
        </Confirm>
      )}
    </li>
  );
}

function kindOf({ query, tab }: Place): string {
  if (!isLogQuery(query)) return "Metric";
  return { lines: "Lines", patterns: "Patterns", chart: "Question" }[tab];
}
