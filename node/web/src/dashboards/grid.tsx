// The panels of a dashboard on their grid. They are moved and resized with the pointer or the keyboard.

import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Icon } from "../icon";
import { Popover } from "../picker";
import type { Shared } from "../plot";
import type { Panel } from "./api";
import { identityOf } from "./asking";
import type { Frame } from "./frame";
import { appended, COLUMNS, compacted, moved, resized, stepped } from "./layout";
import { PanelView, titleOf } from "./panel";

export interface Editing {
  /** Saves the panels. With `mayWait`, further changes within a moment join this one. */
  change: (panels: Panel[], mayWait?: boolean) => void;
  /** Opens the dialog for the panel with this index. */
  edit: (at: number) => void;
}

interface GridProps {
  panels: Panel[];
  frame: Frame;
  shared: Shared;
  /** None for a reader. */
  editing?: Editing;
}

/** The pixels of a row and of the gap between panels, as in the style sheet. */
const [ROW, GAP] = [38, 8];

const ARROWS: Record<string, [right: number, down: number]> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

export function Grid({ panels: given, frame, shared, editing }: GridProps): VNode {
  const box = useRef<HTMLDivElement>(null);
  const settled = useMemo(() => compacted(given), [given]);
  const [dragged, setDragged] = useState<{ at: number; panels: Panel[] } | null>(null);
  const [spoken, speak] = useState("");
  const panels = dragged?.panels ?? settled;
  // An element loses the focus when it changes its place in the document.
  const focused = useRef<HTMLElement | null>(null);
  useLayoutEffect(() => {
    focused.current?.focus();
    focused.current?.closest("section")?.scrollIntoView({ block: "nearest" });
    focused.current = null;
  }, [settled]);
  const commit = (next: Panel[], mayWait?: boolean): boolean => {
    const isChanged = JSON.stringify(next) !== JSON.stringify(settled);
    if (isChanged) editing!.change(next, mayWait);
    return isChanged;
  };
  const drag = (at: number, apply: typeof moved) => (event: PointerEvent) => {
    if (event.button) return;
    const arrange = (right: number, down: number) => (right || down ? apply(settled, at, right, down) : settled);
    follow(event, box.current!, (...cells) => setDragged({ at, panels: arrange(...cells) })).then(cells => {
      if (cells) commit(arrange(...cells));
      setDragged(null);
    });
  };
  const press = (at: number) => (event: KeyboardEvent) => {
    if (!Object.hasOwn(ARROWS, event.key) || event.altKey) return;
    event.preventDefault();
    const next = (event.shiftKey ? resized : stepped)(settled, at, ...ARROWS[event.key]);
    const { x, y, w, h } = next[at];
    speak(`Column ${x + 1}, row ${y + 1}, ${w} wide, ${h} high`);
    if (commit(next, true)) focused.current = event.currentTarget as HTMLElement;
  };
  const keys = keysOf(settled);
  const tile = (at: number): VNode => {
    const { x, y, w, h, kind } = panels[at];
    const title = titleOf(panels[at], frame);
    const grip = editing && <Grip title={title} onPointerDown={drag(at, moved)} onKeyDown={press(at)} />;
    const menu = editing && <Menu {...{ title, at }} panels={settled} editing={editing} />;
    return (
      <section
        key={keys[at]}
        class={`tile${dragged?.at === at ? " moving" : ""}`}
        data-kind={kind}
        style={{ "--x": x + 1, "--y": y + 1, "--w": w, "--h": h }}
      >
        <PanelView content={settled[at]} {...{ frame, shared, grip, menu }} />
        {editing && kind !== "heading" && <span class="corner wide" title="Resize" onPointerDown={drag(at, resized)} />}
      </section>
    );
  };
  // The document has the order in which people read, for the keyboard and for narrow screens.
  const order = [...settled.keys()].sort((a, b) => settled[a].y - settled[b].y || settled[a].x - settled[b].x);
  return (
    <div ref={box} class="tiles">
      {order.map(tile)}
      <p class="sr" aria-live="polite">
        {spoken}
      </p>
    </div>
  );
}

/** Panels have no ids. With these keys, each keeps its answer while others move or go. */
function keysOf(panels: Panel[]): string[] {
  const identities = panels.map(identityOf);
  return identities.map(
    (identity, at) => identity + identities.slice(0, at).filter(other => other === identity).length,
  );
}

type Cells = [right: number, down: number];

/** Tells `show` by how many cells the pointer has moved, and returns the last number. Returns none after `esc`. */
function follow(start: PointerEvent, grid: HTMLElement, show: (...cells: Cells) => void): Promise<Cells | null> {
  const first = grid.getBoundingClientRect();
  const listening = new AbortController();
  const options = { signal: listening.signal };
  let cells: Cells = [0, 0];
  const move = ({ clientX, clientY }: PointerEvent) => {
    const scrolled = first.top - grid.getBoundingClientRect().top;
    const right = Math.round(((clientX - start.clientX) * COLUMNS) / (first.width + GAP));
    const down = Math.round((clientY - start.clientY + scrolled) / ROW);
    if (right !== cells[0] || down !== cells[1]) show(...(cells = [right, down]));
  };
  start.preventDefault();
  show(...cells);
  return new Promise<Cells | null>(end => {
    addEventListener("pointermove", move, options);
    addEventListener("pointerup", () => end(cells), options);
    addEventListener("pointercancel", () => end(null), options);
    addEventListener("keydown", ({ key }) => key === "Escape" && end(null), options);
  }).finally(() => listening.abort());
}

interface GripProps {
  title: string;
  onPointerDown: (event: PointerEvent) => void;
  onKeyDown: (event: KeyboardEvent) => void;
}

const Grip = ({ title, ...handlers }: GripProps): VNode => (
  <button
    type="button"
    class="grip wide"
    aria-label={`Move ${title}`}
    title="Drag to move. Arrow keys move, and with Shift they resize."
    {...handlers}
  >
    <Icon name="grip" isLarge />
  </button>
);

function Menu({ title, at, panels, editing }: { title: string; at: number; panels: Panel[]; editing: Editing }): VNode {
  const actions: [string, () => void][] = [
    ["Rename or edit", () => editing.edit(at)],
    ["Duplicate", () => editing.change(appended(panels, panels[at]))],
    ["Move up", () => editing.change(stepped(panels, at, 0, -1))],
    ["Move down", () => editing.change(stepped(panels, at, 0, 1))],
    ["Remove", () => editing.change(compacted(panels.filter((_, index) => index !== at)))],
  ];
  const choices = (close: () => void) =>
    actions.map(([name, run], index) => (
      <button
        key={name}
        type="button"
        class="choice"
        autofocus={!index}
        onClick={() => {
          close();
          run();
        }}
      >
        {name}
      </button>
    ));
  return (
    <Popover
      class="menu-button"
      label={<Icon name="more" isLarge />}
      name={`Change ${title}`}
      width={160}
      onOpen={() => undefined}
    >
      {choices}
    </Popover>
  );
}
