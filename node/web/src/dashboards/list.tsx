// The list of dashboards, and of the services and hosts, each of which has an overview.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { act, changes, cut, failure, Problem, Rows } from "../alerts/parts";
import { usePolled } from "../asked";
import { FindBar } from "../findbar";
import { count, moment, plural, visible } from "../format";
import { OwnerMark } from "../owners";
import { HOSTS } from "../readable";
import { mayTry } from "../session";
import { nodeFlag } from "../shell";
import type { Range } from "../time";
import { Lost } from "../versions";
import { overviewOf } from "./address";
import { askLabels, type Dashboard, readAll, readRemoved, save, type Saved, undo } from "./api";
import { SettingsDialog } from "./dialogs";
import { BoardLink, openBoard } from "./link";
import { SERVICE } from "./overview";

/** Milliseconds between two readings of the dashboards, and of the services and hosts. */
const PAUSES = { dashboards: 5000, sources: 30e3 };
/** Milliseconds within which a service or a host must have had a line. */
const RECENT = 7 * 86400e3;
/** Most services, and most hosts, that are listed. Typing finds the others. */
const SOURCES_MAX = 60;

/** Saves a new dashboard, and opens it. */
export const create = async (dashboard: Dashboard): Promise<void> => openBoard({ id: (await save(dashboard)).id });

export function List(): VNode {
  const [typed, setTyped] = useState("");
  const [isNaming, setNaming] = useState(false);
  const saved = usePolled(
    signal => Promise.all([readAll(signal), readRemoved(signal)]),
    PAUSES.dashboards,
    changes.value,
  );
  const sources = usePolled(readSources, PAUSES.sources, null);
  useEffect(() => {
    document.title = "Dashboards · Logmesh";
    return () => void (failure.value = "");
  }, []);
  const isWanted = (name: string) => name.toLowerCase().includes(typed.trim().toLowerCase());
  const [present, removed] = saved.data?.map(all => all.filter(({ name }) => isWanted(name))) ?? [];
  return (
    <main class="mesh alerts boards">
      <h1 class="sr">Dashboards</h1>
      <FindBar name="Find a dashboard, service or host" value={typed} change={setTyped}>
        <span class="gap" />
        {mayTry("save") && (
          <button type="button" class="btn box" onClick={() => setNaming(true)}>
            New dashboard
          </button>
        )}
      </FindBar>
      {saved.data?.flat().map(one => (
        <Lost key={one.id} latest={one} restore={to => act(undo(one, to), "Done")} />
      ))}
      <Problem text={failure.value || saved.error || sources.error} />
      <section aria-label="Dashboards">
        <header>
          <h2>Dashboards</h2>
        </header>
        {present && <Rows items={present}>{entryOf}</Rows>}
        {present?.length === 0 && <p class="note">{typed ? "No dashboard matches." : <NoneYet />}</p>}
      </section>
      {sources.data && (
        <>
          <Sources title="Services" all={sources.data.services.filter(([, value]) => isWanted(value))} />
          <Sources title="Hosts" all={sources.data.hosts.filter(([, value]) => isWanted(value))} />
          {!sources.data.complete && (
            <p class="note lacking">Some services and hosts may be missing, because not all nodes have answered.</p>
          )}
        </>
      )}
      {!!removed?.length && (
        <section aria-label="Removed">
          <header>
            <h2>Removed</h2>
          </header>
          <Rows items={removed}>{entryOf}</Rows>
        </section>
      )}
      {isNaming && (
        <SettingsDialog
          title="New dashboard"
          first={{ name: "", panels: [] }}
          submit={create}
          onClose={() => setNaming(false)}
        />
      )}
    </main>
  );
}

const NoneYet = (): VNode => (
  <>
    None yet.{" "}
    {mayTry("save")
      ? "Save an overview, or search under Logs and click “Add to dashboard”."
      : "Saving one needs a token with the right “save”."}{" "}
    <code>logmesh dashboard import FILE{nodeFlag()}</code> takes one from Grafana.
  </>
);

function entryOf(saved: Saved): VNode {
  const { id, name, panels, shared, selector, author, removed, editable } = saved;
  const facts = [!removed && plural(panels, "panel"), shared && "shared", selector, author].filter(Boolean).join(" · ");
  const text = (
    <>
      <bdi class="name">{visible(name)}</bdi>
      <OwnerMark kind="dashboard" id={id} />
      <span class="dim">{visible(facts)}</span>
    </>
  );
  return (
    <li key={id}>
      {removed ? (
        <span class="what">{text}</span>
      ) : (
        <BoardLink class="what" board={{ id }}>
          {text}
        </BoardLink>
      )}
      {removed && editable && (
        <button
          type="button"
          class="btn box"
          aria-label={`Bring back ${visible(name)}`}
          onClick={() => act(undo(saved), "The dashboard is back")}
        >
          Bring back
        </button>
      )}
      <span class="when">{moment(Date.parse(saved.saved), 5)}</span>
    </li>
  );
}

type Source = [label: string, value: string];

async function readSources(signal: AbortSignal): Promise<{ services: Source[]; hosts: Source[]; complete: boolean }> {
  const range: Range = [Date.now() - RECENT, Date.now() + 60e3];
  const labels = await askLabels("", undefined, range, signal);
  // Pods come and go, and a service divides its lines by them.
  const wanted = [SERVICE, ...HOSTS.filter(name => !name.includes("pod") && labels.data.includes(name))];
  const replies = await Promise.all(wanted.map(label => askLabels(label, undefined, range, signal)));
  const [services, ...hosts] = replies.map(({ data }, at) => data.map((value): Source => [wanted[at], value]));
  return { services, hosts: hosts.flat(), complete: [labels, ...replies].every(({ complete }) => complete) };
}

function Sources({ title, all }: { title: string; all: Source[] }): VNode | null {
  if (!all.length) return null;
  return (
    <section aria-label={title}>
      <header>
        <h2>{title}</h2>
        <span class="dim">{count(all.length)} with lines in the last 7 days. Each has an overview.</span>
      </header>
      <ul class="overviews">
        {all.slice(0, SOURCES_MAX).map(([label, value]) => (
          <li key={label + value}>
            <BoardLink board={overviewOf(label, value)} title={`${label}=${cut(value)}`}>
              <bdi>{cut(value)}</bdi>
            </BoardLink>
          </li>
        ))}
      </ul>
      {all.length > SOURCES_MAX && <p class="note">{count(all.length - SOURCES_MAX)} more: type a part of a name.</p>}
    </section>
  );
}
