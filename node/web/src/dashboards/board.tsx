// An open dashboard or overview: its range, its refresh, its variables and its panels.

import { useSignal } from "@preact/signals";
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Select } from "../alerts/parts";
import { Complete, NoNode, useDelay } from "../answer";
import { plural, visible } from "../format";
import { Icon } from "../icon";
import { members, silentSince } from "../members";
import type { Shared } from "../plot";
import { RangeButton } from "../range";
import { adjust, place } from "../search";
import { writeLength } from "../time";
import { sentence } from "../translation";
import type { Board } from "./address";
import type { Dashboard, Variable } from "./api";
import { type Outcome, outcomes } from "./asking";
import { Choices } from "./choices";
import { type Frame, frameOf, pauseOf, refreshesWith, spanOf, zoomedTo } from "./frame";
import { type Editing, Grid } from "./grid";
import { QUIET } from "./panel";
import { choicesOf } from "./variables";

interface BoardProps {
  board: Board;
  dashboard: Dashboard;
  /** The buttons beside the name. */
  actions: ComponentChildren;
  /** Returns the messages above the panels, and the open dialog. */
  children: (frame: Frame) => ComponentChildren;
  /** None for a reader. */
  editing?: Editing & { setVariables: (variables: Variable[]) => void };
  onRefresh?: () => void;
}

/** Changes the range, the refresh or the variables, as a step in the browser's history. */
const choose = (change: Partial<Board>): void => adjust({ board: { ...place.value.board!, ...change } });

export function BoardView({ board, dashboard, actions, children, editing, onRefresh }: BoardProps): VNode {
  const [round, setRound] = useState(0);
  const refresh = () => {
    setRound(before => before + 1);
    onRefresh?.();
  };
  const span = spanOf(board, dashboard.since);
  const choices = useMemo(() => choicesOf(dashboard, board.chosen), [dashboard, board.chosen]);
  const frame = useMemo(() => frameOf(span, choices), [JSON.stringify([span, choices]), round]);
  const pause = pauseOf(board.refresh ?? dashboard.refresh);
  useRefresh(frame, pause, refresh);
  const cursor = useSignal<number | null>(null);
  const shared = useMemo((): Shared => ({ cursor, zoom: range => choose({ span: zoomedTo(range) }) }), []);
  const name = visible(dashboard.name);
  useEffect(() => void (document.title = `${name} · Logmesh`), [name]);
  return (
    <main class="board">
      <div class="ask">
        <div class="heading">
          <h1 title={visible(dashboard.description ?? "")}>
            <bdi>{name}</bdi>
          </h1>
          {actions}
        </div>
        <RangeButton span={span} range={frame.range} choose={span => choose({ span })} />
        <Select
          name="Refresh"
          value={pause}
          options={refreshesWith(pause)}
          choose={next => choose({ refresh: next ? writeLength(next) : "off" })}
        />
        <button type="button" class="btn box" aria-label="Refresh now" title="Refresh now" onClick={refresh}>
          <Icon name="refresh" isLarge />
        </button>
      </div>
      <Choices
        frame={frame}
        given={board.chosen ?? []}
        choose={chosen => choose({ chosen })}
        dashboard={dashboard}
        setVariables={editing?.setVariables}
      />
      {dashboard.panels.some(({ kind }) => kind !== "heading") ? (
        <Completeness frame={frame} />
      ) : (
        <Bar kind="busy">
          There are no panels yet. Click “Add panel”, or search under Logs and click “Add to dashboard”.
        </Bar>
      )}
      {children(frame)}
      <div class="sheet">
        <Grid panels={dashboard.panels} {...{ frame, shared, editing }} />
      </div>
    </main>
  );
}

/** Refreshes after each pause, but only while the page is visible and no panel waits. Also when a node leaves or returns. */
function useRefresh(frame: Frame, pause: number, refresh: () => void): void {
  useEffect(() => {
    if (!pause) return;
    const timer = setInterval(() => {
      const isDue = Date.now() - frame.asked >= pause && !document.hidden;
      if (isDue && ![...outcomes.value.values()].includes(null)) refresh();
    }, CHECK_PAUSE);
    return () => clearInterval(timer);
  }, [frame, pause]);
  const states = members.value.length
    ? [silentSince.value > 0, members.value.map(({ node, state }) => node + state)].join()
    : "";
  const before = useRef(states);
  useEffect(() => {
    if (before.current && before.current !== states) refresh();
    before.current = states;
  }, [states]);
}

/** Milliseconds between two looks whether a refresh is due. */
const CHECK_PAUSE = 250;
/** Most reasons for missing lines that are listed. */
const GAPS_MAX = 3;

/** Says for all panels together what `Answer` says for a search. */
function Completeness({ frame }: { frame: Frame }): VNode | null {
  const all = [...outcomes.value.values()];
  const done = all.filter((outcome): outcome is Outcome => !!outcome);
  const isLoading = done.length < all.length;
  const isSlow = useDelay(
    useMemo(() => (isLoading ? performance.now() : 0), [isLoading]),
    QUIET,
  );
  const shown = useRef<VNode>(<Bar kind="busy" />);
  if (silentSince.value) return <NoNode />;
  if (!all.length || (isLoading && !isSlow)) return shown.current;
  const failed = done.filter(({ error }) => error).length;
  const lacking = done.filter(({ gaps }) => gaps.length).length;
  const among = (n: number) => `${n} of ${plural(all.length, "panel")}`;
  const isRecent = done.some(outcome => outcome.isRecent);
  return (shown.current = (
    <Bar kind={failed ? "bad" : lacking ? "warn" : isLoading ? "busy" : ""}>
      {isLoading && <b>Loading {among(all.length - done.length)}. </b>}
      {failed > 0 && <b>{among(failed)} failed. </b>}
      {lacking > 0 && <b>Lines may be missing in {among(lacking)}. </b>}
      {[...new Set(done.flatMap(({ gaps }) => gaps))].slice(0, GAPS_MAX).map(sentence).join(" ")}
      {!isLoading && !failed && !lacking && <Complete asked={frame.asked} isRecent={isRecent} />}
    </Bar>
  ));
}

const Bar = ({ kind, children }: { kind: string; children?: ComponentChildren }): VNode => (
  <div class={`answer ${kind}`} id="answer">
    <p>{children}</p>
  </div>
);
