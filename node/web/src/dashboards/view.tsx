// The view of dashboards: the list, an overview, or a saved dashboard with the means to change it.

import type { VNode } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Problem } from "../alerts/parts";
import { useAsked } from "../asked";
import { OwnerWarning } from "../owners";
import { place } from "../search";
import { hasStatus } from "../send";
import { mayTry } from "../session";
import { rangeOf, writeLength } from "../time";
import { say } from "../toast";
import { sentence } from "../translation";
import { HistoryDialog, Lost } from "../versions";
import { withPanel } from "./add";
import type { Board } from "./address";
import { canUndo, type Content, type Dashboard, readHistory, remove, save, type Saved, undo } from "./api";
import { BoardView } from "./board";
import { PanelDialog, SettingsDialog } from "./dialogs";
import { type Frame, spanOf } from "./frame";
import { compacted, sizeOf } from "./layout";
import { BoardLink, openBoard } from "./link";
import { create, List } from "./list";
import { generate } from "./overview";
import { Stored } from "./stored";

export function Dashboards(): VNode {
  const { board } = place.value;
  if (!board) return <List />;
  return board.overview ? (
    <Overview key={`${board.overview}`} board={board} />
  ) : (
    <SavedBoard key={board.id} board={board} />
  );
}

const Action = ({ run, children }: { run: () => unknown; children: string }): VNode => (
  <button type="button" class="btn" onClick={run}>
    {children}
  </button>
);

/** Is shown until there is a dashboard. */
const Absent = ({ error, retry }: { error?: string; retry: () => void }): VNode => (
  <main class="mesh" aria-busy={!error}>
    <h1 class="sr">Dashboard</h1>
    {error && (
      <div class="none-found absent" role="alert">
        <b>This dashboard cannot be shown</b>
        <p>{sentence(error)}</p>
        <span>
          <BoardLink class="btn box">All dashboards</BoardLink> <Action run={retry}>Try again</Action>
        </span>
      </div>
    )}
  </main>
);

function Overview({ board }: { board: Board }): VNode {
  const [attempt, setAttempt] = useState(0);
  const [isSaving, setSaving] = useState(false);
  const span = spanOf(board);
  const { data: dashboard, error } = useAsked(signal => generate(board.overview!, rangeOf(span), signal), attempt);
  if (!dashboard) return <Absent error={error} retry={() => setAttempt(attempt + 1)} />;
  const first = { ...dashboard, since: "since" in span ? writeLength(span.since) : undefined };
  const actions = mayTry("save") && <Action run={() => setSaving(true)}>Save as dashboard</Action>;
  return (
    <BoardView {...{ board, dashboard, actions }}>
      {() =>
        isSaving && (
          <SettingsDialog title="Save as dashboard" first={first} submit={create} onClose={() => setSaving(false)} />
        )
      }
    </BoardView>
  );
}

/** The open dialog. A number is the index of a panel. */
type Opened = "settings" | "copy" | "history" | "panel" | number | null;

function SavedBoard({ board }: { board: Board }): VNode {
  const stored = useMemo(() => new Stored(board.id), []);
  const [opened, open] = useState<Opened>(null);
  useEffect(() => {
    if (opened === null) stored.load();
    return () => stored.flush();
  }, [opened]);
  const saved = stored.saved.value;
  const dashboard = stored.draft.value ?? saved?.dashboard;
  if (!saved || !dashboard)
    return <Absent error={saved ? "it was removed" : stored.unread.value} retry={() => stored.load()} />;
  const takeBack = async () =>
    (await stored.attempt(undo)) && say(sentence(stored.saved.value!.change || "undone"), 4000);
  const actions = (
    <>
      {saved.editable ? (
        <>
          <Action run={() => open("panel")}>Add panel</Action>
          <Action run={() => (canUndo(saved) ? takeBack() : open("history"))}>Undo</Action>
          <Action run={() => open("history")}>History</Action>
          <Action run={() => open("settings")}>Settings</Action>
        </>
      ) : (
        <span class="btn still">Read only</span>
      )}
      {mayTry("save") && <Action run={() => open("copy")}>Copy</Action>}
    </>
  );
  const editing = {
    change: (panels: Dashboard["panels"], mayWait?: boolean) => stored.show({ ...dashboard, panels }, mayWait),
    setVariables: (variables: Dashboard["variables"]) => stored.show({ ...dashboard, variables }),
    edit: open,
  };
  return (
    <BoardView
      {...{ board, dashboard, actions }}
      editing={saved.editable ? editing : undefined}
      onRefresh={() => stored.load()}
    >
      {frame => (
        <>
          {saved.editable && <OwnerWarning kind="dashboard" id={saved.id} />}
          <Lost latest={saved} restore={to => stored.attempt(old => undo(old, to))} />
          <Problem text={stored.refused.value} />
          <Dialogs key={opened} {...{ opened, stored, saved, dashboard, frame }} onClose={() => open(null)} />
        </>
      )}
    </BoardView>
  );
}

interface DialogsProps {
  opened: Opened;
  stored: Stored;
  saved: Saved;
  dashboard: Dashboard;
  frame: Frame;
  onClose: () => void;
}

function Dialogs({ opened, stored, saved, dashboard: shown, frame, onClose }: DialogsProps): VNode | null {
  // A form changes the version with which it has opened.
  const [dashboard] = useState(shown);
  const [force, setForce] = useState(false);
  const submit = (changed: Dashboard) =>
    stored
      .change(old => save(changed, old, { base: dashboard, force }))
      .catch(error => {
        if (!hasStatus(error, 409) || !error.message.includes("meanwhile")) throw error;
        setForce(true);
        throw new Error("someone has changed this part meanwhile. Save again to replace that change; History keeps it");
      });
  const { panels } = dashboard;
  if (opened === null) return null;
  if (opened === "history")
    return <HistoryDialog read={signal => readHistory(saved.id, signal)} restore={(to, version) => stored.change(old => undo({ ...old, version }, to.version))} onClose={onClose} />;
  if (opened === "settings") {
    const discard = () => stored.change(remove).then(() => openBoard());
    return <SettingsDialog title="Settings" first={dashboard} remove={discard} {...{ submit, onClose }} />;
  }
  if (opened === "copy")
    return (
      <SettingsDialog
        title="Save a copy"
        first={{ ...dashboard, name: "", shared: false }}
        submit={create}
        onClose={onClose}
      />
    );
  if (opened === "panel")
    return (
      <PanelDialog
        title="Add panel"
        first={{ kind: "chart" }}
        submit={content => submit(withPanel(dashboard, content))}
        {...{ frame, onClose }}
      />
    );
  const replace = (content: Content) => {
    const { x, y, w, h, kind } = panels[opened];
    // A heading is too low for anything else.
    const height = [kind, content.kind].filter(one => one === "heading").length === 1 ? sizeOf(content.kind).h : h;
    return submit({ ...dashboard, panels: compacted(panels.with(opened, { ...content, x, y, w, h: height })) });
  };
  return <PanelDialog title="Edit panel" first={panels[opened]} submit={replace} {...{ frame, onClose }} />;
}
